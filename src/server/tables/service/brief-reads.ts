/**
 * The reads of a batch share one reply, so a slow read would delay all the others
 * (docs/internals/design/tables/transactions.md#batches-of-reads). This module gives them a call context that never
 * waits for a load, a peer's view, memory or a long scan. They run the same code as single reads, and share one ReadIndex
 * for the catalog and one for each shard. The read that opens a snapshot has the same limits, because it cannot be cancelled.
 *
 * Failure model: a read that would have to wait rejects, as does one that fails or is denied. Its client then sends it
 * alone, so a batch neither reports nor audits an error.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { UNLEASED_BYTES_MAX } from '../../../base/memory-plan.ts'
import type { Timer } from '../../../env/clock.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import type { ExecutorRequest, ViewReply, ViewRequest } from '../../views/view-messages.ts'
import type { Activity } from '../activity/activity.ts'
import { TrackedCall } from '../activity/tracked-call.ts'
import { isAuthorized } from '../call/authorize.ts'
import { type Call, findTable, type OfTable } from '../call/call.ts'
import type { ProgramTarget } from '../reader/shard-reader.ts'

export type BriefRead = {
  /** The context that the reads of the batch share. */
  readonly call: Call
  /**
   * Resolves the table of the read at `position` in the batch, and starts its accounting. Throws unless the caller has the privileges
   * of `methods`.
   */
  readonly authorize: (
    position: number,
    methods: readonly string[],
    target: OfTable,
  ) => { table: Table; tracked: TrackedCall }
}

export type BriefResult = { readonly result: unknown } | null

export const NOT_BRIEF: Error = new Error('the read must be sent alone')
/** Bounds the time for which a group without a quorum delays the reads of other groups. */
export const BATCH_TIMEOUT_MS = 500

/**
 * Runs `work`, and accounts for each read that has a result. Names are resolved in the local catalog while ReadIndex
 * confirms it. Resolves with null if that catalog was stale, or after a timeout. With `timeoutMs`, even a wait for the views times out.
 */
export function runBriefReads(
  outer: Call,
  reader: Call['reader'],
  work: (read: BriefRead) => Promise<BriefResult[]>,
  activity: Activity | null,
  timeoutMs?: number,
): Promise<BriefResult[] | null> {
  const { promise, resolve, reject } = Promise.withResolvers<BriefResult[] | null>()
  const reads: TrackedCall[] = []
  // Otherwise only ReadIndex has a timeout, so a sole voter usually needs no timer.
  let timer: Timer | undefined
  let hasEnded = false
  const end = (results: BriefResult[] | null = null): void => {
    if (hasEnded) return
    hasEnded = true
    timer?.cancel()
    const nowMs = outer.clock.monotonicMs()
    // A read without a result is counted when its client sends it alone.
    reads.forEach((read, at) => results?.[at] && activity?.record(read, nowMs))
    resolve(results)
  }
  const startTimer = (): Timer => (timer ??= outer.clock.setTimer(timeoutMs ?? BATCH_TIMEOUT_MS, end))
  const confirmed = outer.catalog.readNow()
  if (confirmed === null || timeoutMs !== undefined) startTimer()
  const known = confirmed ?? outer.catalog.known
  const call: Call = {
    ...outer,
    reader: new BriefReader(reader, startTimer),
    signal: undefined,
    detectsNewFields: true,
  }
  const caller = { principal: call.principal, origin: call.origin }
  const authorize: BriefRead['authorize'] = (position, methods, target) => {
    for (const method of methods) if (!isAuthorized(call, method, target, known)) throw NOT_BRIEF
    const table = findTable(known, call, target)
    const tracked = new TrackedCall(0, methods[0] as string, caller, table, call.startedMs)
    reads[position] = tracked
    return { table, tracked }
  }
  const read = { call, authorize }
  const outcome =
    confirmed !== null
      ? work(read)
      : Promise.all([outer.catalog.read(), work(read)]).then(([current, results]) =>
          current.version === known.version ? results : null,
        )
  outcome.then(end, (error: unknown) => {
    reject(error)
    end()
  })
  return promise
}

type Reader = Call['reader']

/** Rejects with `NOT_BRIEF` if a read would wait, take long or return many rows. */
export class BriefReader implements Reader {
  readonly #reader: Reader
  readonly #beforeReadIndex: () => unknown
  #sequences: Map<ByteString, Promise<number>> | undefined

  constructor(reader: Reader, beforeReadIndex: () => unknown = () => {}) {
    this.#beforeReadIndex = beforeReadIndex
    this.#reader = reader
  }

  nextSequence(shard: ByteString): Promise<number> {
    this.#beforeReadIndex()
    this.#sequences ??= new Map()
    const sequence = this.#sequences.get(shard) ?? this.#reader.nextSequence(shard)
    this.#sequences.set(shard, sequence)
    return sequence
  }

  async ask(shard: ByteString, request: ViewRequest): Promise<ViewReply> {
    return served(await this.#reader.askAt(shard, brief(request), await this.nextSequence(shard)))
  }

  run(request: ExecutorRequest, targets: readonly ProgramTarget[]): Promise<ViewReply | null> {
    return this.#reader.run(brief(request), targets).then((reply) => reply && served(reply))
  }

  /** The gateway calls this when the local views cannot run a program, and it may then wait for a peer. */
  askAt(): never {
    throw NOT_BRIEF
  }

  countDeleted(): never {
    return assert.fail('a read deletes no rows')
  }
}

/** Limits the steps and the result of a request. It changes the request in place, because no other read shares it. */
function brief<Request extends ViewRequest>(request: Request): Request {
  const limits: { isBrief?: true; resultBytesMax?: number } = request
  limits.isBrief = true
  limits.resultBytesMax = UNLEASED_BYTES_MAX
  return request
}

function served(reply: ViewReply): ViewReply {
  if (reply.kind === 'declined' || reply.kind === 'needsMemory') throw NOT_BRIEF
  return reply
}
