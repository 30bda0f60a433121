/**
 * Every call of a `Database` enters here, and this module chooses its route to the node.
 *
 * A migration step and a transaction's callback may run again, so the router first refuses or records the calls that they make.
 * With `maxWaitMs`, a call then passes the gate. Short reads join a batch. Atomic commits join a frame in the order of the handle's
 * key calls, and single writes, transactions and procedure calls join frames in any order. Any other call is sent at once, after the
 * waiting calls that it must not overtake.
 */

import { BATCHED_OPERATIONS } from '../api/arguments.ts'
import { HoldfastError } from '../api/holdfast-error.ts'
import type { Member } from '../api/operations/commit-operations.ts'
import type { BatchedRead } from '../api/operations/reads/read-batches.ts'
import type { Operations } from '../api/operations/table.ts'
import type { ByteString } from '../base/bytes.ts'
import type { ClientEnv } from '../client/client-env.ts'
import type { Reply } from '../state/keys/reply.ts'
import type { ProcedureCall } from '../state/tables/executor/procedure-calls.ts'
import { takeSignal } from './abortable.ts'
import { CallGate } from './call-gate.ts'
import { OrderedCalls } from './commits/ordered-calls.ts'
import { ProcedureFrames } from './commits/procedure-frames.ts'
import { UnorderedMembers } from './commits/unordered-members.ts'
import type { HandlePolicy, HandleTransport } from './handle-policy.ts'
import { currentStep } from './migrations/running-step.ts'
import type { Send } from './migrations/schema-calls.ts'
import { callInStep, refuseInStep } from './migrations/step-calls.ts'
import { AddBatches, type BatchingTransport } from './queues/add-batches.ts'
import { ReadBatches } from './read-batches.ts'
import { interceptInCallback } from './transactions/outside-calls.ts'
import type { Reader } from './transactions/outside-reads.ts'
import {
  CLOSED,
  type HandleCall,
  isUnordered,
  KEY_CALLS,
  type NodeTransport,
  type Origin,
  type Transport,
} from './transport.ts'

/** The frequent calls outside batches that need not follow the handle's earlier reads and writes. */
const CHANGES_NO_TABLE: ReadonlySet<string> = new Set(
  'scan countBy searchMany hybridSearch searchRelated explain readAt previewAfter closeRead health reportShed'.split(
    ' ',
  ),
)

/** The methods of `Transport` are own properties, so that a caller can copy the router and replace one of them. */
export class CallRouter implements BatchingTransport, HandleTransport {
  readonly env: ClientEnv
  readonly origin: Origin
  readonly policy: HandlePolicy
  readonly reads: ReadBatches
  readonly gate: CallGate | null
  readonly #node: NodeTransport
  readonly #reader: Reader
  readonly #adds: AddBatches
  readonly #ordered: OrderedCalls
  readonly #unordered: UnorderedMembers
  readonly #procedures: ProcedureFrames
  #isClosing = false

  constructor(node: NodeTransport, policy: HandlePolicy) {
    const { maxWaitMs } = policy
    this.env = node.env
    this.origin = node.origin ?? { clusterId: null, database: 'default', redisDatabase: 0 }
    this.policy = policy
    this.reads = new ReadBatches(node, (read) => this.#sendRead(read))
    this.gate =
      maxWaitMs === undefined ? null : new CallGate((call) => this.#route(call), node.env.clock, maxWaitMs)
    this.#node = node
    this.#reader = { origin: this.origin, send: (...call) => this.#admit(call) }
    this.#adds = new AddBatches((words) => this.#admit(['command', words]) as Promise<Reply>)
    this.#ordered = new OrderedCalls(node)
    this.#unordered = new UnorderedMembers(node)
    this.#procedures = new ProcedureFrames(node)
  }

  readonly call = ((...call: [keyof Operations, ...unknown[]]): Promise<unknown> => {
    const step = currentStep()
    if (step === undefined) return this.#intercept(call)
    return callInStep(step, (...inner) => this.#intercept(inner), call[0], call.slice(1))
  }) as Transport['call']

  readonly addJob = (command: readonly ByteString[]): Promise<Reply> =>
    interceptCommand(this.#reader, command) ?? this.#adds.add(command)

  readonly attempt = (words: ByteString[], keepsWaiting: () => boolean): Promise<Reply> => {
    const attempt = (): Promise<Reply> => this.#attemptInOrder(words, keepsWaiting)
    const send: Send = (...call) => (call[0] === 'command' ? attempt() : this.#admit(call))
    return interceptCommand({ origin: this.origin, send }, words) ?? attempt()
  }

  readonly wait: Transport['wait'] = (args, signal) => this.#node.wait(args, signal)

  readonly subscribe: Transport['subscribe'] = (request, signal) => this.#node.subscribe(request, signal)

  readonly close = (): Promise<void> => {
    this.#adds.flush()
    this.gate?.close()
    this.#isClosing = true
    const queues = [this.reads, this.#ordered, this.#unordered, this.#procedures]
    const drains = queues.map((queue) => queue.drain()).filter((drain) => drain !== null)
    return drains.length === 0 ? this.#node.close() : Promise.all(drains).then(() => this.#node.close())
  }

  #intercept(call: [keyof Operations, ...unknown[]]): Promise<unknown> {
    return interceptInCallback(this.#reader, call) ?? this.#admit(call)
  }

  /** Passes a call on, behind the jobs that were added before it. */
  #admit(call: HandleCall): Promise<unknown> {
    this.#adds.flush()
    return this.gate === null ? this.#route(call) : this.gate.run(call)
  }

  #route(call: HandleCall): Promise<unknown> {
    if (this.#isClosing) return Promise.reject(new HoldfastError(CLOSED))
    const operation = call[0]
    if (BATCHED_OPERATIONS.includes(operation)) return this.reads.add(call)
    // A transaction sends its earlier reads itself.
    if (operation === 'transact') return this.#write(call)
    if (operation === 'procedure') return this.#procedures.add(call[1] as ProcedureCall, takeSignal(call))
    // The arguments of a key call cannot change while it waits, because they are strings.
    if (KEY_CALLS.has(operation) && !isUnordered(operation, call.slice(1)))
      return this.#ordered.run(() => this.#send(call), call)
    if (KEY_CALLS.has(operation) || CHANGES_NO_TABLE.has(operation)) return this.#send(call)
    this.reads.sendReadsBefore(call)
    if (operation === 'change' || operation === 'commit') return this.#write(call)
    // A schema change must not overtake the writes that were called before it.
    this.#ordered.flush()
    this.#unordered.flush()
    this.#procedures.flush()
    return this.#send(call)
  }

  #write(call: HandleCall): Promise<unknown> {
    const signal = takeSignal(call)
    const member = call as unknown as Member
    if (member[0] === 'commit') {
      this.#unordered.flush()
      return this.#ordered.commit(member, signal)
    }
    if (member[0] === 'change') this.#ordered.flush()
    return this.#unordered.add(member, signal)
  }

  #attemptInOrder(words: ByteString[], keepsWaiting: () => boolean): Promise<Reply> {
    this.#adds.flush()
    return new Promise((resolve, reject) => {
      if (this.#isClosing) throw new HoldfastError(CLOSED)
      // Let later calls start once this attempt is overdue. Otherwise they would wait behind it, and never time out.
      void this.#ordered.run(() => {
        const ended = Promise.withResolvers<void>()
        const onOverdue = (): boolean => {
          ended.resolve()
          return !this.#isClosing && keepsWaiting()
        }
        const reply = this.#node.attempt?.(words, onOverdue) ?? this.#node.call('command', words)
        void reply.then(resolve, reject).then(ended.resolve)
        return ended.promise
      }, ['attempt', words])
    })
  }

  #sendRead(read: BatchedRead): Promise<unknown> {
    const reply = this.#send(read)
    let previews = Number(read[0] === 'preview')
    if (read[0] === 'readBatch')
      for (const one of read[1] as BatchedRead[]) previews += Number(one[0] === 'preview')
    if (previews > 0) this.#unordered.onPreviews(previews, reply)
    return reply
  }

  #send(call: Readonly<HandleCall>): Promise<unknown> {
    return (this.#node as { call(...call: readonly unknown[]): Promise<unknown> }).call(...call)
  }
}

/** A step must see a write first, so that it fails even if its transaction's callback catches the refusal. */
function interceptCommand(reader: Reader, words: readonly ByteString[]): Promise<never> | null {
  return refuseInStep(currentStep(), 'command', [words]) ?? interceptInCallback(reader, ['command', words])
}
