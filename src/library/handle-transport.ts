/**
 * Every call of a `Database` enters here. A migration step and a transaction's callback may run again, so the transport first
 * refuses or records the calls that they make. It then passes the call on, behind the jobs that were added before it.
 */

import type { ByteString } from '../base/bytes.ts'
import type { Reply } from '../state/keys/reply.ts'
import type { HandlePolicy, HandleTransport } from './handle-policy.ts'
import { currentStep } from './migrations/running-step.ts'
import type { Send } from './migrations/schema-calls.ts'
import { callInStep, refuseInStep } from './migrations/step-calls.ts'
import { AddBatches, type BatchingTransport } from './queues/add-batches.ts'
import { interceptInCallback } from './transactions/outside-calls.ts'
import type { Origin, Transport } from './transport.ts'

export function createHandleTransport(
  inner: Transport,
  origin: Origin,
  policy: HandlePolicy,
): BatchingTransport & HandleTransport {
  const adds = new AddBatches(inner)
  const send: Send = (operation, ...args) => {
    adds.flush()
    return (inner.call as Send)(operation, ...args)
  }
  const reader = { origin, send }
  const checked: Send = (operation, ...args) =>
    interceptInCallback(reader, operation, args) ?? send(operation, ...args)
  const call: Send = (operation, ...args) => {
    const step = currentStep()
    return step === undefined ? checked(operation, ...args) : callInStep(step, checked, operation, args)
  }
  // A step must see a write first, so that it fails even if its transaction's callback catches the refusal.
  const interceptCommand = (words: readonly ByteString[], through: Send): Promise<never> | null =>
    refuseInStep(currentStep(), 'command', [words]) ??
    interceptInCallback({ origin, send: through }, 'command', [words])
  return {
    env: inner.env,
    policy,
    call: call as Transport['call'],
    addJob: (command) => interceptCommand(command, send) ?? adds.add(command),
    attempt(words, keepsWaiting) {
      const attempt = (): Promise<Reply> => {
        adds.flush()
        return inner.attempt?.(words, keepsWaiting) ?? inner.call('command', words)
      }
      const through: Send = (operation, ...args) =>
        operation === 'command' ? attempt() : send(operation, ...args)
      return interceptCommand(words, through) ?? attempt()
    },
    wait: (args, signal) => inner.wait(args, signal),
    subscribe: (request, signal) => inner.subscribe(request, signal),
    close() {
      adds.flush()
      return inner.close()
    },
  }
}
