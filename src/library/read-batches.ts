/**
 * Sends the short reads of one tick as one call (docs/internals/design/collections/transactions.md#batches-of-reads).
 *
 * Failure model: a read that the node does not answer in the batch is sent again alone, and similar reads then stay out of batches.
 */

import { BATCHED_OPERATIONS, BATCHED_READS_MAX } from '../api/arguments.ts'
import { HoldfastError } from '../api/holdfast-error.ts'
import type { BatchedRead } from '../api/operations/reads/read-batches.ts'
import type { Statement } from '../api/operations/transaction-statements.ts'
import { sizeOf } from '../api/operations/value-size.ts'
import type { RowChange } from '../api/operations/write-operations.ts'
import type { Matching } from '../api/where-types.ts'
import { partsOf } from '../api/write-arguments.ts'
import { InFlight } from '../base/in-flight.ts'
import type { Timer } from '../env/clock.ts'
import { unlessAllAborted } from './abortable.ts'
import { afterTick } from './after-tick.ts'
import { GroupBackoff } from './commit-groups.ts'
import { copyIfPlain } from './copy-values.ts'
import { DeclinableReads, type PendingRead } from './declinable-reads.ts'
import { CLOSED, type Transport } from './transport.ts'
import { whenSettled } from './when-settled.ts'

const READ_BYTES_MAX = 16 * 1024

const HOLD_MS = { min: 2, max: 25 }
/** A hold also ends after this many replies, because its timer may be fake. */
const HOLD_REPLIES_MAX = 4
/** The weight of the latest round trip in their moving average. */
const ROUND_TRIP_WEIGHT = 1 / 8
const BACKOFFS_MAX = 1_024
/** Single reads may succeed after these: one preview is not plain data, or the batch is too large for the node's free memory. */
const BATCH_ERRORS: readonly string[] = ['parameterInvalid', 'memoryExhausted']
const COMMITS: ReadonlySet<string> = new Set(['transact', 'transactGroup'])
/**
 * Any other call is sent after the earlier reads of its handle. It may overtake previews, which their commits validate.
 * A transaction orders its own commit, with `sendEarlierReads`.
 */
const UNORDERED: ReadonlySet<string> = new Set([
  ...COMMITS,
  ...BATCHED_OPERATIONS,
  ...'page scan aggregate countBy hybridSearch explain readAt'.split(' '),
  'command',
  'unorderedCommand',
])

export class ReadBatches {
  /** The previews that wait for a batch, or are in one. */
  previewCount = 0
  /** The number of reads that have waited for a batch so far. */
  readCount = 0
  readonly #declinable = new DeclinableReads()
  readonly #transport: Transport
  readonly #node: Transport
  readonly #send: (...read: BatchedRead) => Promise<unknown>
  /** By operation and collection. */
  readonly #backoffs = new Map<string, GroupBackoff>()
  readonly #inFlight = new InFlight<Promise<void>>()
  #waiting: PendingRead[] = []
  #listeners: (() => void)[] = []
  readonly #closeListeners: (() => void)[] = []
  #isClosing = false
  #unanswered = 0
  #hold: Timer | null = null
  #repliesInHold = 0
  #leastRoundTripMs = Number.POSITIVE_INFINITY
  /** The average excess of a round trip over the least one. It is near zero unless the node or this process is saturated. */
  #queueingMs = 0

  /** `transport` leads to `node`. */
  constructor(transport: Transport, node: Transport) {
    this.#transport = transport
    this.#node = node
    this.#send = transport.call.bind(transport) as never
  }

  readonly call = (...call: [string, ...unknown[]]): Promise<unknown> => {
    if (this.#isClosing) return Promise.reject(new HoldfastError(CLOSED))
    const last = call.at(-1)
    const signal = last instanceof AbortSignal ? last : undefined
    const read = this.#copyIfShort(signal === undefined ? call : (call.slice(0, -1) as typeof call))
    if (read === null) {
      if (!UNORDERED.has(call[0])) this.#sendReadsBefore(call)
      const result = this.#send(...call)
      return this.#queueingMs > HOLD_MS.min && COMMITS.has(call[0]) ? this.#holdUntil(result) : result
    }
    if (read[0] === 'preview') this.previewCount += 1
    return new Promise((resolve, reject) => {
      const pending = { read, signal, number: this.readCount++, isFinal: false, resolve, reject }
      if (read[0] !== 'preview') this.#declinable.add(pending)
      const count = this.#waiting.push(pending)
      if (count === 1) afterTick(this.#flushOrHold)
      else if (count === BATCHED_READS_MAX) this.#flush()
    })
  }

  /** Call before a write. `end` is the `readCount` when its caller began it. A read that is also in a batch takes the first reply. */
  sendEarlierReads(end: number, isWritten: (table: unknown) => boolean): void {
    const earlier = this.#declinable.take(end, isWritten)
    if (earlier.length === 0) return
    this.#waiting = this.#waiting.filter(({ isFinal }) => !isFinal)
    for (const one of earlier) this.#sendAlone(one).then(one.resolve, one.reject)
  }

  /** Calls `listener` once, after `previewCount` has fallen and the callers of those previews have continued. */
  onAnswer(listener: () => void): void {
    this.#listeners.push(listener)
  }

  /** Calls `listener` when the handle closes, while it still accepts calls. */
  beforeClose(listener: () => void): void {
    this.#closeListeners.push(listener)
  }

  readonly close = (): Promise<void> => {
    for (const listener of this.#closeListeners.splice(0)) listener()
    this.#isClosing = true
    this.#flush()
    return this.#inFlight.size === 0
      ? this.#transport.close()
      : Promise.all(this.#inFlight.keys()).then(() => this.#transport.close())
  }

  #copyIfShort(call: BatchedRead): BatchedRead | null {
    const operation = call[0]
    if (!BATCHED_OPERATIONS.includes(operation) || this.#node.acceptsReadBatches === false) return null
    // The views spread vector searches without a filter over several threads.
    if (
      operation === 'search' &&
      typeof call[2] !== 'string' &&
      (call[3] as Matching | undefined)?.where === undefined
    )
      return null
    if (this.#backoffs.size > 0 && this.#backoffs.get(kindOfRead(call))?.skips()) return null
    if (sizeOf(call) > READ_BYTES_MAX) return null
    // A transaction has copied its statement already.
    return operation === 'preview' ? call : ((copyIfPlain(call) as BatchedRead | undefined) ?? null)
  }

  /**
   * Reads wait for the replies to earlier calls, so that callers who are out of step share batches too. A call costs more CPU time
   * than a read in it, so they wait longer under load, when they would only queue on the node.
   */
  readonly #flushOrHold = (): void => {
    if (this.#unanswered === 0 || this.#repliesInHold >= HOLD_REPLIES_MAX) this.#flush()
    else if (this.#waiting.length > 0)
      this.#hold ??= this.#transport.env.clock.setTimer(
        Math.ceil(Math.min(HOLD_MS.max, Math.max(HOLD_MS.min, 2 * this.#queueingMs))),
        () => this.#flush(),
      )
  }

  /** Use the result in place of `reply`. V8 ends an async stack trace at a promise with two handlers. */
  #holdUntil(reply: Promise<unknown>, batchSize = 0): Promise<unknown> {
    const { clock } = this.#transport.env
    const sentMs = clock.monotonicMs()
    const onReply = (): void => {
      if (batchSize > 0) this.#observe(clock.monotonicMs() - sentMs, batchSize)
      this.#unanswered -= 1
      if (this.#hold !== null) this.#repliesInHold += 1
      if (this.#waiting.length > 0) afterTick(this.#flushOrHold)
    }
    this.#unanswered += 1
    return whenSettled(reply, onReply)
  }

  /** A single read may be a long scan, so only a batch can raise the average. */
  #observe(roundTripMs: number, batchSize: number): void {
    this.#leastRoundTripMs = Math.min(this.#leastRoundTripMs, roundTripMs)
    const excessMs = Math.min(
      roundTripMs - this.#leastRoundTripMs,
      batchSize > 1 ? HOLD_MS.max : this.#queueingMs,
    )
    this.#queueingMs += ROUND_TRIP_WEIGHT * (excessMs - this.#queueingMs)
  }

  /** Each goes alone, because a batch may decline a read, which would then follow the caller's write. */
  #sendReadsBefore(call: readonly unknown[]): void {
    this.sendEarlierReads(this.readCount, (table) => namesTable(call, table))
    // A read that still waits costs no second call, so it goes first whatever its table.
    for (const one of this.#waiting.splice(0))
      if (one.read[0] === 'preview') this.#waiting.push(one)
      else {
        this.#declinable.finish(one)
        one.resolve(this.#sendAlone(one))
      }
  }

  #sendAlone({ read, signal }: PendingRead): Promise<unknown> {
    if (signal === undefined) return this.#send(...read)
    return signal.aborted ? Promise.reject(signal.reason as Error) : this.#send(...read, signal)
  }

  /** The batch is cancelled once all its callers have aborted. Each caller is rejected sooner, by `abortable`. */
  #sendBatch(batch: readonly PendingRead[]): Promise<unknown[]> {
    const reads = batch.map(({ read }) => read)
    const signals = batch.map(({ signal }) => signal)
    if (!signals.every((signal) => signal !== undefined)) return this.#transport.call('readBatch', reads)
    return unlessAllAborted(signals, (signal) => this.#send('readBatch', reads, signal) as Promise<unknown[]>)
  }

  #flush(): void {
    let batch = this.#waiting
    if (batch.some(isAborted)) {
      this.#settle(batch.filter(isAborted), [])
      batch = batch.filter((one) => !isAborted(one))
    }
    this.#waiting = []
    this.#hold?.cancel()
    this.#hold = null
    this.#repliesInHold = 0
    if (batch.length === 0) return
    if (batch.length === 1)
      return this.#settle(batch, [this.#holdUntil(this.#sendAlone(batch[0] as PendingRead), 1)])
    const sent = this.#sendBatch(batch).then(
      (results) => {
        this.#inFlight.delete(sent)
        for (const [at, { read }] of batch.entries()) this.#record(read, results[at] !== null)
        this.#settle(batch, results)
      },
      (error: unknown) => {
        this.#inFlight.delete(sent)
        if (error instanceof HoldfastError && BATCH_ERRORS.includes(error.code))
          return this.#settle(batch, [])
        for (const { reject } of batch) reject(error)
        this.#answered(batch)
      },
    )
    this.#inFlight.set(sent)
    void this.#holdUntil(sent, batch.length)
  }

  #settle(batch: readonly PendingRead[], results: readonly unknown[]): void {
    for (const [at, one] of batch.entries()) {
      const result = results[at] ?? null
      if (result !== null) one.resolve(result)
      else if (!one.isFinal) one.resolve(this.#sendAlone(one))
    }
    this.#answered(batch)
  }

  #answered(batch: readonly PendingRead[]): void {
    for (const one of batch)
      if (one.read[0] === 'preview') this.previewCount -= 1
      else this.#declinable.finish(one)
    for (const listener of this.#listeners.splice(0)) afterTick(listener)
  }

  #record(read: BatchedRead, isAnswered: boolean): void {
    if (isAnswered && this.#backoffs.size === 0) return
    const kind = kindOfRead(read)
    if (this.#backoffs.size >= BACKOFFS_MAX) this.#backoffs.clear()
    if (!isAnswered && !this.#backoffs.has(kind)) this.#backoffs.set(kind, new GroupBackoff())
    this.#backoffs.get(kind)?.record(isAnswered)
  }
}

function isAborted({ signal }: PendingRead): boolean {
  return signal?.aborted === true
}

function namesTable(call: readonly unknown[], table: unknown): boolean {
  if (call[0] !== 'commit' && call[0] !== 'change') return call.includes(table, 1)
  const changes = (call[0] === 'commit' ? call[3] : [call[1]]) as readonly RowChange[]
  return changes.some((change) => partsOf(change).collection === table)
}

function kindOfRead([operation, first]: BatchedRead): string {
  const name = operation === 'preview' ? (first as Statement)[1] : first
  return `${operation} ${typeof name === 'string' ? name : ''}`
}
