/**
 * Runs a query or search on a shard's view, locally if it is loaded here and otherwise on another replica.
 *
 * A strong read first gets the shard's next sequence number through ReadIndex, then waits for the
 * view to reach it. It therefore sees every previously acknowledged write on any node.
 */

import type { ByteString } from '../../../base/bytes.ts'
import type { CancelSignal } from '../../../base/cancellation.ts'
import { StorageError, storageError } from '../../../base/errors/errors.ts'
import { hasReason } from '../../../base/errors/reasons.ts'
import type { ReplicaId } from '../../../base/ids.ts'
import { clockOffsetOf, sleep } from '../../../env/clock.ts'
import { expiredBefore } from '../../../state/tables/catalog/row-life.ts'
import type { TableLayout } from '../../../state/tables/executor/table.ts'
import { textOf } from '../../../state/tables/filter/expression.ts'
import { explain } from '../../../state/tables/refusals/explain.ts'
import { parseHeadReply, ShardStep } from '../../../state/tables/shard/execute-shard.ts'
import type { TableViews } from '../../views/table-views.ts'
import type { ForwardedRequest, SnapshotUse } from '../../views/view-messages.ts'
import {
  DECLINED,
  type ExecutorRequest,
  type ViewReply,
  type ViewRequest,
} from '../../views/view-messages.ts'
import type { ShardFeed } from '../feeds/shard-feed.ts'
import type { ShardFeeds } from '../feeds/shard-feeds.ts'
import type { ShardRouter } from '../shards/shard-router.ts'
import { isHeldBy, openOnAny, snapshotId, snapshotRequest } from './open-snapshot.ts'
import { NO_HOLDER, type ReadSnapshots } from './read-snapshots.ts'
import { type RemoteReadSources, RemoteReads, type ShardRead } from './remote-reads.ts'
import { SlowScanLog } from './slow-scan-log.ts'
import type { StoredCounts, StoredQuestion } from './stored-counts.ts'

/** How long a read waits for a shard to load. Clients have their own deadlines. */
const LOAD_TIMEOUT_MS = 10_000
const PAUSE_MS = 20
/** How long to wait for a lagging or loading replica before trying the others. */
const WAIT_MS = 500
/** How long a lagging replica waits before it declines another node's read, whose client must get a result within 0.5 s. */
const PEER_WAIT_MS = 250
/** How long the first deletes during a load wait for their counts. A small table loads in this time after a start. */
const COUNT_WAIT_MS = 2_000
/** How long a read looks for the node that holds its snapshot. A peer reconnects in this time. */
const HOLDER_TIMEOUT_MS = 2_000

const LOADING_HINT = 'Retry; GetLoadingProgress reports the progress.'

export type ShardReaderSources = RemoteReadSources & {
  readonly self: () => ReplicaId | null
  readonly views: TableViews
  readonly feeds: ShardFeeds
  readonly router: ShardRouter
  readonly readSnapshots: Pick<ReadSnapshots, 'serve'>
  readonly storedCounts: Pick<StoredCounts, 'ask'>
  /** Whether the shard's table exists and is marked as loaded. */
  readonly isLoaded: (shard: ByteString) => boolean
  readonly tableNameOf: (shard: ByteString) => string
  /** The reachable nodes that have a replica of the shard's group. */
  readonly holdersOf: (shard: ByteString) => readonly ReplicaId[]
}

/** A shard of a program, the version of its table that was planned for, and the sequence that its view must have reached. */
export type ProgramTarget = {
  readonly shard: ByteString
  readonly layout: TableLayout
  readonly sequence: number | null
  /** Set in a read-only transaction. */
  readonly snapshot?: SnapshotUse | undefined
}

export class ShardReader {
  readonly #sources: ShardReaderSources
  readonly #remote: RemoteReads
  readonly #slowScans: SlowScanLog
  #isStopped = false

  constructor(sources: ShardReaderSources) {
    this.#sources = sources
    this.#slowScans = new SlowScanLog(sources.clock, sources.logger)
    // A node that knows that it lags declines a remote read at once, because the gateway can ask other replicas.
    this.#remote = new RemoteReads(sources, async (read) =>
      this.#isHere(read) ? this.#askHere(read, PEER_WAIT_MS) : null,
    )
  }

  /** Stops the reader. Reads that are waiting for a view fail soon afterwards. */
  stop(): void {
    this.#isStopped = true
  }

  /**
   * A strong read sees every write acknowledged before it, or before `early` was requested from `nextSequence`. Another read sees
   * only the latter, and has no bound without `early`. Rejects with the reason of `signal` once that aborts.
   */
  async ask(
    shard: ByteString,
    request: ViewRequest,
    isStrong: boolean,
    signal?: CancelSignal,
    early?: Promise<number>,
  ): Promise<ViewReply> {
    const next = isStrong ? await (early ?? this.nextSequence(shard)) : early === undefined ? 1 : await early
    return await this.askAt(shard, request, next, signal)
  }

  /** Reads the sequence number of the shard's next record batch. The read is linearizable. */
  async nextSequence(shard: ByteString): Promise<number> {
    return parseHeadReply(await this.#sources.router.ask(shard, [ShardStep.head], false))?.next ?? 1
  }

  /** Reads a view that has applied at least every record batch below `next`. */
  askAt(shard: ByteString, request: ViewRequest, next: number, signal?: CancelSignal): Promise<ViewReply> {
    if (request.snapshot !== undefined) return this.#askHolder({ shard, request, next, signal })
    const feed = this.#isStopped || isStored(request) ? null : this.#sources.feeds.feedOf(shard)
    if (feed?.hasReached(next) === true && !isColdFor(feed, request))
      return this.#askView(feed, shard, request, signal).then(
        (reply) => reply ?? this.#askUntilServed(shard, request, next, signal),
      )
    return this.#askUntilServed(shard, request, next, signal)
  }

  /** Opens a snapshot of the shard's group, on this node if possible. Resolves with its ID, which begins with a result of `newId`. */
  openSnapshot(shard: ByteString, newId: () => string, signal?: CancelSignal): Promise<string> {
    const { clock, logger, self, holdersOf } = this.#sources
    const readOf = (request: ViewRequest): ShardRead => ({ shard, request, next: 1, signal })
    const ask = (holder: ReplicaId, request: ViewRequest): Promise<ViewReply | null> =>
      this.#remote.ask(holder, readOf(request))
    const id = snapshotId(newId(), self())
    const local = readOf(snapshotRequest(id, 'open'))
    return this.#untilServed(local, async () =>
      (await this.#askHere(local)) === null ? openOnAny({ clock, logger, newId, ask }, holdersOf(shard)) : id,
    )
  }

  /** Runs a program beside this node's views. Null unless all of them are ready, and have the planned tables throughout. */
  async run(
    request: ExecutorRequest,
    targets: readonly ProgramTarget[],
    signal?: CancelSignal,
  ): Promise<ViewReply | null> {
    const { feeds, views, tableNameOf } = this.#sources
    const isRelated = request.kind === 'forwarded' && request.related !== undefined
    const canRun = (target: ProgramTarget): boolean => {
      const feed = feeds.feedOf(target.shard)
      // A view that still follows its shard's former group is not at the log position of the other views.
      return isReady(feed, target) && !(isRelated && feed?.successor !== null)
    }
    if (this.#isStopped || !targets.every(canRun)) return null
    const reply = await (request.kind === 'forwarded' && request.snapshot !== undefined
      ? this.#runInSnapshot(request, targets, signal)
      : views.ask('', request, 0, signal))
    if (reply?.kind === 'answered' && reply.related !== undefined)
      for (const { shard, plan } of reply.related.slowScans) this.#slowScans.record(tableNameOf(shard), plan)
    if (reply?.kind === 'executed' || reply?.kind === 'written')
      for (const { shard, plan } of reply.slowScans) this.#slowScans.record(tableNameOf(shard), plan)
    else if (request.kind === 'forwarded' && reply?.plan !== undefined)
      this.#slowScans.record(tableNameOf(request.shard), reply.plan)
    return targets.every(canRun) ? reply : null
  }

  /** Checks that this node's snapshot has each target, and then runs the read on it. */
  #runInSnapshot(
    request: ForwardedRequest,
    [target, ...rest]: readonly ProgramTarget[],
    signal?: CancelSignal,
  ): Promise<ViewReply | null> {
    const { views, readSnapshots } = this.#sources
    const { shard, snapshot } = target as ProgramTarget
    return readSnapshots.serve(shard, snapshot as SnapshotUse, (_, nowMs) =>
      rest.length > 0
        ? this.#runInSnapshot(request, rest, signal)
        : views.ask(request.shard, { ...request, nowMs }, 0, signal),
    )
  }

  /**
   * Counts the rows that the deletion batches in [first, next) removed. Null if no replica had the shard in memory. Never rejects,
   * because the delete has been applied.
   */
  async countDeleted(shard: ByteString, first: number, next: number): Promise<number | null> {
    const { clock, feeds, logger } = this.#sources
    const timeout = new AbortController()
    const timer = clock.setTimer(LOAD_TIMEOUT_MS, () => timeout.abort())
    const read = { shard, request: { kind: 'deleted', first, next }, next, signal: timeout.signal } as const
    try {
      const isLoadSlow = feeds.feedOf(shard)?.isLoadSlow === true
      const reply = await (isLoadSlow ? this.#askOthers(read) : this.#askAnyReplica(read))
      return reply?.kind === 'count' ? reply.count : null
    } catch (error) {
      logger.warning('deleted rows could not be counted', { error })
      return null
    } finally {
      timer.cancel()
    }
  }

  /** Whether another node has the shard in memory. Rejects with the reason of `signal` once that aborts. */
  async isLoadedOn(holder: ReplicaId, shard: ByteString, signal: CancelSignal): Promise<boolean> {
    const request = {
      kind: 'count',
      choice: { expression: '', values: new Map(), partitions: null },
    } as const
    return (await this.#remote.ask(holder, { shard, request, next: 1, signal })) !== null
  }

  async #askUntilServed(
    shard: ByteString,
    request: ViewRequest,
    next: number,
    signal?: CancelSignal,
  ): Promise<ViewReply> {
    const read = { shard, request, next, signal }
    return request.isBrief ? DECLINED : await this.#untilServed(read, () => this.#askAnyReplica(read))
  }

  /** Repeats `askOnce` until it has a reply, and explains a timeout that a load has caused. */
  async #untilServed<Reply>(read: ShardRead, askOnce: () => Promise<Reply | null>): Promise<Reply> {
    const { shard } = read
    const { awaited } = this.#sources.feeds
    try {
      return await awaited.during(shard, this.#askRepeatedly(read, askOnce))
    } catch (error) {
      const isTimeout =
        error instanceof StorageError && (error.name === 'readTimeout' || hasReason(error, 'notYetLoaded'))
      const load = isTimeout ? awaited.describe(shard) : null
      if (!isTimeout || load === null) throw error
      const problem =
        error.name === 'readTimeout'
          ? `${error.message}: ${load}`
          : ({ kind: 'notYetLoaded', progress: load } as const)
      throw storageError(error.name, { ...explain(problem), hint: LOADING_HINT })
    }
  }

  async #askRepeatedly<Reply>(
    { shard, request, signal }: ShardRead,
    askOnce: () => Promise<Reply | null>,
  ): Promise<Reply> {
    const { clock, feeds } = this.#sources
    const untilMs = clock.monotonicMs() + LOAD_TIMEOUT_MS
    while (clock.monotonicMs() < untilMs && !this.#isStopped) {
      const reply = await askOnce()
      signal?.throwIfAborted()
      if (reply !== null) return reply
      const shortage = feeds.feedOf(shard)?.shortage ?? null
      if (shortage !== null) throw shortage
      if (feeds.crashes.fault !== null && feeds.feedOf(shard)?.isLoaded === false) throw feeds.crashes.fault
      // Return a retryable error. The client's retry then reports whether the table was released or dropped.
      if (!isStored(request) && !this.#sources.isLoaded(shard))
        throw storageError('groupUnavailable', {
          message: 'the table was released or dropped while it was read',
          hint: 'Try again.',
        })
      await sleep(clock, PAUSE_MS)
    }
    throw storageError('groupUnavailable', { ...explain({ kind: 'notYetLoaded' }), hint: LOADING_HINT })
  }

  async #askHolder(read: ShardRead): Promise<ViewReply> {
    if (read.request.isBrief) return (await this.#askHere(read)) ?? DECLINED
    const { clock } = this.#sources
    const untilMs = clock.monotonicMs() + (read.request.snapshot?.step === 'read' ? HOLDER_TIMEOUT_MS : 0)
    for (; !this.#isStopped; await sleep(clock, PAUSE_MS)) {
      const reply = await this.#askAnyReplica(read)
      if (reply !== null || clock.monotonicMs() >= untilMs) return reply ?? NO_HOLDER
    }
    throw storageError('nodeDraining')
  }

  /** Prefers other replicas while the local view is loading, lagging or building an index that the read needs. */
  async #askAnyReplica(read: ShardRead): Promise<ViewReply | null> {
    const warmRead = { ...read, needsWarmView: true }
    const reply =
      mayUseIndex(read.request) && !this.#isHere(warmRead) ? await this.#askOthers(warmRead) : null
    if (reply !== null) return reply
    if (this.#isHere(read)) return (await this.#askHere(read)) ?? this.#askOthers(read)
    return (await this.#askOthers(read)) ?? this.#askHere(read)
  }

  #isHere({ shard, request, next, needsWarmView }: ShardRead): boolean {
    if (isStored(request) || request.snapshot !== undefined) return true
    const feed = this.#sources.feeds.feedOf(shard)
    return feed?.isCloseTo(next) === true && !(needsWarmView ? isColdFor : awaitsIndex)(feed, request)
  }

  /** Null if the local view is absent or has not reached `next`. */
  async #askHere({ shard, request, next, signal }: ShardRead, lagMsMax = WAIT_MS): Promise<ViewReply | null> {
    const { feeds, storedCounts, readSnapshots } = this.#sources
    if (request.snapshot !== undefined)
      return readSnapshots.serve(shard, request.snapshot, (feed, wallMs) =>
        this.#askView(feed, shard, request, signal, wallMs),
      )
    if (isStored(request)) return storedCounts.ask({ shard, question: request, next, signal })
    const feed = feeds.feedOf(shard)
    // A gateway asks for a count only once, so a replica waits longer for it.
    const countWaitMs = feed?.isLoaded === false ? COUNT_WAIT_MS : WAIT_MS
    const waitMs = request.kind === 'deleted' ? countWaitMs : lagMsMax
    if (feed === null || !(await feed.reached(next, waitMs))) return null
    // The feed may have been closed or restarted during the wait.
    if (feeds.feedOf(shard) !== feed || !feed.isLoaded) return null
    if (request.kind === 'deleted' && request.first < feed.countsFrom) return null
    return this.#askView(feed, shard, request, signal)
  }

  /** Returns null if the view's schema is behind the gateway's, or if the view found a corrupt spill file and is being reloaded. */
  async #askView(
    feed: ShardFeed,
    shard: ByteString,
    request: ViewRequest,
    signal?: CancelSignal,
    nowMs = this.#sources.clock.wallMs(),
  ): Promise<ViewReply | null> {
    const { views } = this.#sources
    const { lifeSeconds, expiryField, schema } = feed.definition
    if ((request.schemaRevision ?? 0) > (schema.revision ?? 0)) return null
    const asked =
      expiryField === undefined || request.expiredBy !== undefined
        ? request
        : { ...request, expiry: { field: expiryField.id, nowMs } }
    const sinceSeconds = expiredBefore(lifeSeconds, nowMs + clockOffsetOf(this.#sources.clock))
    const reply = await views.ask(shard, asked, sinceSeconds, signal)
    if (reply.plan !== undefined && request.explain === undefined) {
      // The caller has not asked for the plan.
      const { plan, ...result } = reply
      this.#slowScans.record(this.#sources.tableNameOf(shard), plan)
      return result
    }
    if (reply.kind === 'refused' && hasReason(reply, 'textIndexShortage'))
      throw storageError('memoryExhausted', {
        message: reply.message,
        hint: 'Other reads continue. Delete rows, release a table or add memory, and retry.',
      })
    if (reply.kind !== 'failed') return reply
    if (feed.isLoaded) feed.begin()
    return null
  }

  async #askOthers(read: ShardRead): Promise<ViewReply | null> {
    const { snapshot } = read.request
    const rankOf = (holder: ReplicaId): number =>
      snapshot !== undefined && isHeldBy(snapshot.id, holder) ? 0 : 1
    for (const holder of this.#sources
      .holdersOf(read.shard)
      .toSorted((left, right) => rankOf(left) - rankOf(right))) {
      const answer = await this.#remote.ask(holder, read)
      if (answer !== null) return answer
    }
    return null
  }
}

/** Whether the local view has the planned table, its indexes and the writes that the target needs. */
export function isReady(feed: ShardFeed | null, { layout, sequence }: ProgramTarget): boolean {
  return feed?.definition.layout === layout && feed.hasReached(sequence ?? 1) && !feed.isIndexing
}

function isStored(request: ViewRequest): request is StoredQuestion & { readonly isStored: true } {
  return (request.kind === 'count' || request.kind === 'query') && request.isStored === true
}

/** Whether a warm replica may answer much sooner. */
function isColdFor(feed: ShardFeed, request: ViewRequest): boolean {
  if (request.kind === 'search') return feed.isCold
  if (!feed.isIndexing) return false
  return (
    awaitsIndex(feed, request) || (mayUseIndex(request) && (feed.definition.scalarIndexes ?? []).length > 0)
  )
}

function mayUseIndex(request: ViewRequest): boolean {
  return 'choice' in request
}

/** It only chooses among replicas, so a guess from the filter's text suffices. */
function awaitsIndex({ isIndexing }: ShardFeed, request: ViewRequest): boolean {
  if (!isIndexing) return false
  if (request.kind === 'search' || request.kind === 'termStatistics') return true
  return 'choice' in request && /(text|phrase)_match\s*\(/i.test(textOf(request.choice.expression))
}
