/**
 * The commit queue of one Raft group, through which every row write passes (docs/internals/design/tables/commit-queue.md).
 * A shard's state machine cannot read rows, so a write must be computed from a view and then proposed. Two writers that did so
 * at once would invalidate each other's reads. The queue therefore takes the waiting frames in rounds: it executes them in turn,
 * and proposes their rows on the condition that no other writer has changed the shards that they have read.
 *
 * This module decides which frames form a round. round.ts executes and proposes one.
 *
 * Failure model: safety does not depend on which node runs a queue, or on how many do. A shard refuses a command that was computed
 * from another state, and the queue repeats its frames. No outcome is reported before the group has confirmed it.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { ReadContext } from '../call/call.ts'
import {
  type Frame,
  type FrameMember,
  type FrameReply,
  type FrameShard,
  isPlannedFor,
  type Sending,
} from '../frames/frame.ts'
import { Holds } from './holds.ts'
import { QueuedFrame } from './queued-frame.ts'
import { Round } from './round.ts'
import type { QueueSources, RoundOwner } from './round-owner.ts'
import { ShardStates } from './shard-states.ts'

/**
 * The rounds in flight on one shard of a cluster. With one, a write that arrives during a quorum round would wait for two.
 * A single node with a volume has one, because its rounds take only a WAL sync, and waiting makes them larger.
 */
const PIPELINED_ROUNDS_MAX = 8

export class CommitQueue implements RoundOwner {
  readonly sources: QueueSources
  readonly states: ShardStates = new ShardStates()
  readonly holds: Holds
  readonly #group: GroupId | null
  /** In the order of arrival. */
  #waiting: QueuedFrame[] = []
  /** The frames that wait for a hold to end. They delay no other frame. */
  #held: QueuedFrame[] = []
  #lastSerial = 0
  #isScheduled = false

  /** `group` is null for the frames whose group this node does not know yet. */
  constructor(sources: QueueSources, group: GroupId | null) {
    this.sources = sources
    this.#group = group
    this.holds = new Holds(sources.clock, () => this.repeat(this.#held.splice(0)))
  }

  get isLeader(): boolean {
    return this.#group !== null && this.sources.router.leaderTerm(this.#group) !== null
  }

  get hasRemoteLeader(): boolean {
    return this.#group !== null && this.sources.remoteLeaderOf(this.#group) !== null
  }

  /** Whether a commit takes a round trip, so that several rounds should be in flight on a shard. */
  get isPipelined(): boolean {
    return this.sources.router.hasPeers || this.sources.awaitsUploads === true
  }

  /** Rejects with a `StorageError` or a `RequestError`. Nothing was written unless it is `outcomeUnknown`. */
  add(frame: Frame, context: ReadContext, sending: Sending): Promise<FrameReply> {
    const queued = new QueuedFrame(frame, context, sending, ++this.#lastSerial)
    this.#waiting.push(queued)
    context.lease.markQueued(queued.reply.promise)
    this.advance()
    return queued.reply.promise
  }

  repeat(frames: readonly QueuedFrame[]): void {
    if (frames.length === 0) return
    this.#waiting = this.#waiting.concat(frames).sort((left, right) => left.serial - right.serial)
    this.advance()
  }

  repeatAfterHold(frame: QueuedFrame): void {
    this.#held.push(frame)
  }

  /** Starts rounds at the end of this event loop iteration, so that its frames share them. */
  advance(): void {
    if (this.#isScheduled || this.#waiting.length === 0) return
    this.#isScheduled = true
    this.sources.clock.endOfTurn(this.#startRounds)
  }

  stop(): void {
    this.holds.clear()
    for (const { reply } of this.#waiting.splice(0)) reply.reject(storageError('nodeDraining'))
  }

  /** Rounds on different shards run concurrently, so that a slow statement delays only the writers of its own tables. */
  readonly #startRounds = (): void => {
    this.#isScheduled = false
    const { states, isPipelined } = this
    const started: Round[] = []
    let awaited: Set<ByteString> | undefined
    this.#waiting = this.#waiting.filter((queued) => {
      const { frame, context, reply } = queued
      // The client of a closed connection is about to retry through another node.
      if (context.signal?.aborted === true) return void reply.reject(context.signal.reason)
      const kind = this.#kindOf(frame)
      const open = queued.isAlone ? undefined : started.findLast((one) => one.kind === kind)
      const round = open?.hasSpaceFor(queued) === true ? open : undefined
      const busy = frame.shards.filter(
        (one) =>
          awaited?.has(one.shard) === true ||
          !states.admits(
            one,
            round,
            isPipelined && !queued.isStrict && !queued.isUnchained ? this.#roundsMaxOn(one) : 1,
          ),
      )
      if (busy.length === 0) {
        if (!isPlannedFor(this.sources.catalog.known, frame)) return void reply.resolve({ kind: 'outdated' })
        const joined = round ?? new Round(this, queued, kind)
        if (round === undefined) started.push(joined)
        return void joined.add(queued)
      }
      if (this.#mustSplit(frame)) return void reply.resolve({ kind: 'split' })
      // While it waits for a slow round, it lets other frames use its other shards, so that the delay does not spread to them.
      const slow = busy.filter(this.#isSlowOn)
      if (queued.awaited === null || slow.length > 0) queued.awaited = new Set()
      for (const { shard } of slow.length > 0 ? slow : busy) queued.awaited.add(shard)
      awaited ??= new Set()
      for (const shard of queued.awaited) awaited.add(shard)
      return true
    })
    for (const round of started) round.start()
  }

  /**
   * A round that follows others needs a view with every write before theirs. It must not wait for that view, because a write that
   * they have assumed may never be applied.
   */
  #roundsMaxOn({ shard }: FrameShard): number {
    const sequence = this.states.pendingOn(shard).find((write) => write.sequence !== null)?.sequence ?? 1
    return this.sources.feeds.feedOf(shard)?.hasReached(sequence) === true ? PIPELINED_ROUNDS_MAX : 1
  }

  readonly #isSlowOn = ({ shard }: FrameShard): boolean =>
    (this.states.executingOn(shard) as Round | null)?.checkSlow() === true

  /** The frames whose views are ready on this node share rounds. Any other may wait for a peer, and shares them only within its table. */
  #kindOf({ kind, keys, shards }: Frame): ByteString {
    // Procedures need another way of running the round, and those with jobs may have to wait for the group of a queue.
    if (kind === 'calls') return keys === null ? 'calls' : 'calls with jobs'
    const { feeds } = this.sources
    const cold = shards.find(({ shard }) => {
      const feed = feeds.feedOf(shard)
      return feed === null || !feed.isLoaded || feed.isIndexing
    })
    return cold?.shard ?? ''
  }

  /** Whether a slow round delays only some of the frame's members. Its client then sends them separately. */
  #mustSplit({ kind, members, shards }: Frame): boolean {
    if (members.length === 1) return false
    if (kind === 'unordered') return shards.length > 1 && shards.some(this.#isSlowOn)
    const isSlow = shards.map(this.#isSlowOn)
    const isDelayed = ({ statements, encoded }: FrameMember): boolean =>
      encoded?.drafts.some((draft) => isSlow[draft]) ??
      statements.some(({ operations }) => operations.some(({ draft }) => isSlow[draft]))
    return isSlow.includes(true) && !members.every(isDelayed)
  }
}
