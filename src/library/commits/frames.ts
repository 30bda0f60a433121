/**
 * The layer of a handle that turns its row writes into frames: atomic commits in the order of the handle's key calls, and single
 * writes and transactions in any order. Other calls pass through.
 */

import { HoldfastError } from '../../api/holdfast-error.ts'
import type { Member } from '../../api/operations/commit-operations.ts'
import type { BatchedRead } from '../../api/operations/reads/read-batches.ts'
import type { ProcedureCall } from '../../state/tables/executor/procedure-calls.ts'
import { DropSignal, takeDropSignal } from '../abortable.ts'
import { CHANGES_NO_TABLE } from '../read-batches.ts'
import { CLOSED, isUnordered, type NodeTransport, type Transport } from '../transport.ts'
import { OrderedCalls } from './ordered-calls.ts'
import { ProcedureFrames } from './procedure-frames.ts'
import { UnorderedMembers } from './unordered-members.ts'

const KEY_OPERATIONS: ReadonlySet<string> = new Set(['command', 'transaction', 'wait', 'revision'])

export function sendInFrames(transport: NodeTransport): Transport {
  const ordered = new OrderedCalls(transport)
  const unordered = new UnorderedMembers(transport)
  const procedures = new ProcedureFrames(transport)
  const send = transport.call.bind(transport) as (operation: string, ...args: unknown[]) => Promise<unknown>
  let isClosing = false
  // The arguments of an ordered call cannot change while it waits: key calls have only strings, and the builder copies a commit.
  const call = (...request: [operation: string, ...args: unknown[]]): Promise<unknown> => {
    if (isClosing) return Promise.reject(new HoldfastError(CLOSED))
    const operation = request[0]
    if (operation === 'procedure') return procedures.add(request[1] as ProcedureCall, takeDropSignal(request))
    if (operation === 'revision' && isUnordered(operation, request.slice(1))) return send(...request)
    if (KEY_OPERATIONS.has(operation)) return ordered.run(() => send(...request), request)
    if (operation !== 'change' && operation !== 'commit' && operation !== 'transact') {
      // A schema change must not overtake the writes that were called before it.
      if (!CHANGES_NO_TABLE.has(operation)) {
        ordered.flush()
        unordered.flush()
        procedures.flush()
      }
      const reply = send(...request)
      const previews = countPreviews(operation, request[1])
      if (previews > 0) unordered.onPreviews(previews, reply)
      return reply
    }
    const signal = request.at(-1) instanceof DropSignal ? (request.pop() as DropSignal) : undefined
    const member = request as unknown as Member
    if (member[0] === 'commit') {
      unordered.flush()
      return ordered.commit(member, signal)
    }
    if (member[0] === 'change') ordered.flush()
    return unordered.add(member, signal)
  }
  const attempt: Transport['attempt'] = (args, keepsWaiting) =>
    new Promise((resolve, reject) => {
      if (isClosing) throw new HoldfastError(CLOSED)
      // Let later calls start once this attempt is overdue. Otherwise they would wait behind it, and never time out.
      void ordered.run(() => {
        const ended = Promise.withResolvers<void>()
        const onOverdue = (): boolean => {
          ended.resolve()
          return !isClosing && keepsWaiting()
        }
        const reply = transport.attempt?.(args, onOverdue) ?? transport.call('command', args)
        void reply.then(resolve, reject).then(ended.resolve)
        return ended.promise
      }, ['attempt', args])
    })
  return {
    attempt,
    env: transport.env,
    call: call as Transport['call'],
    wait: (args, signal) => transport.wait(args, signal),
    subscribe: (request, signal) => transport.subscribe(request, signal),
    close: () => {
      isClosing = true
      const drains = [ordered.drain(), unordered.drain(), procedures.drain()].filter(
        (drain) => drain !== null,
      )
      return drains.length === 0 ? transport.close() : Promise.all(drains).then(() => transport.close())
    },
  }
}

function countPreviews(operation: string, argument: unknown): number {
  if (operation !== 'readBatch') return Number(operation === 'preview')
  return (argument as readonly BatchedRead[]).filter(([name]) => name === 'preview').length
}
