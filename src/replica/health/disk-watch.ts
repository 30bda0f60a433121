/**
 * Detects that this node's disk is slow or hung. A replica applies only the entries that it has synced, so a leader with such a
 * disk delays every call of its group, although its followers could commit without it.
 *
 * A disk is slow only by comparison: if all disks are slow, another leader would not help. So a node whose WAL writes keep taking
 * long asks the other voters how long theirs take, and counts as slow if most of them are much faster. The request also tells them
 * the result, so that they offer this node no leadership.
 *
 * The same request lets a leader whose apply has stalled compare itself with the other voters (stall.ts).
 *
 * Failure model: a peer that does not answer is left out of the comparison. Safety never depends on the result.
 */
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { readGroupId } from '../../base/read-group-id.ts'
import type { Clock } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import type { Raft } from '../../raft/raft.ts'
import type { SharedLog } from '../../storage/log/shared-log.ts'
import { otherVoters } from '../common/leadership.ts'
import { RequestKind } from '../transport/request-kinds.ts'
import { timedRequest } from '../transport/timed-request.ts'
import type { Transport } from '../transport/transport.ts'
import { type ApplyAnswer, ApplyHistory, type ApplyPeers } from './stall.ts'

/** A WAL write is slow if it takes this long, after an allowance for its size. */
const SLOW_WRITE_MS = 100
const ALLOWANCE_MS_PER_BYTE = 100 / (1024 * 1024)
/** The node compares its disk once consecutive slow writes have taken this long in total. Healthy disks have shorter spikes. */
const SUSPECT_MS = 700
/** A peer is faster if this node's write takes this many times as long as the peer's longest recent write. */
const FASTER_FACTOR = 4
const RECENT_MS = 1_000
/** The interval between comparisons, and the timeout of their requests. */
const COMPARE_MS = 250
/** A peer's report of its slow disk expires after this time, unless the peer repeats it. */
const REPORT_MS = 4 * COMPARE_MS
/** A slow disk counts as recovered once no comparison has found it slow for this long. The delay prevents flapping. */
const RECOVERY_MS = 5_000

export type DiskWatchWorld = {
  readonly clock: Clock
  readonly logger: Logger
  readonly log: Pick<SharedLog, 'append' | 'pendingWrite'>
  readonly transport: Pick<Transport, 'handle' | 'request' | 'isConnected'>
}

export type SlowDisks = Pick<
  DiskWatch,
  'isSlow' | 'hasSlowWrite' | 'isSlowOn' | 'areAllSlow' | 'applyPeersOf'
>

type Write = {
  readonly number: number
  readonly seenMs: number
  /**
   * The time that the write has taken beyond its allowance. It is counted in ticks, so that a paused process or a busy event loop
   * is not mistaken for a slow disk.
   */
  excessMs: number
}

export class DiskWatch {
  readonly #world: DiskWatchWorld
  readonly #tickMs: number
  readonly #otherVoters: () => readonly (readonly ReplicaId[])[]
  /** When each peer last reported that its disk is slow. */
  readonly #reportedMs = new Map<ReplicaId, number>()
  readonly #histories = new Map<GroupId, ApplyHistory>()
  #pending: Write | null = null
  #lastNumber = 0
  /** The excess of the last completed write, and the sum over the consecutive slow writes that end with it. */
  #lastExcessMs = 0
  #streakMs = 0
  /** The writes that completed within `RECENT_MS` of the last one. */
  #recent: { readonly endedMs: number; readonly tookMs: number }[] = []
  #comparedMs = Number.NEGATIVE_INFINITY
  /** When a comparison last found the disk slow. Null while the disk is healthy. */
  #foundSlowMs: number | null = null
  /** When a comparison last found no peer much faster. A comparison that finds one resets it. */
  #foundAlikeMs = Number.NEGATIVE_INFINITY

  /** `votersByGroup` lists the other voters of each group that has a replica on this node. */
  constructor(world: DiskWatchWorld, tickMs: number, votersByGroup: () => readonly (readonly ReplicaId[])[]) {
    this.#world = world
    this.#tickMs = tickMs
    this.#otherVoters = votersByGroup
    world.transport.handle(RequestKind.diskLatency, (from, body, respond) => {
      if (from !== null && body.u8() === 1) this.#reportedMs.set(from, world.clock.monotonicMs())
      const group = from !== null && body.remaining > 0 ? readGroupId(body) : null
      respond((writer) => {
        writer.varint(Math.ceil(this.#longestRecentMs()))
        if (group === null) return
        const history = this.#histories.get(group)
        writer.varint(history?.appliedIndex ?? 0)
        writer.varint(Math.ceil(history?.longestRecentMs ?? 0))
      })
    })
  }

  get isSlow(): boolean {
    return this.#foundSlowMs !== null
  }

  /** Whether the WAL write in progress is slow, or follows a slow one. Unlike `isSlow`, this also holds during a latency spike. */
  get hasSlowWrite(): boolean {
    return this.#pending !== null && this.#streakMs + this.#pending.excessMs >= SLOW_WRITE_MS
  }

  /** Whether this disk is slow, but a recent comparison found no peer much faster. */
  get areAllSlow(): boolean {
    return this.#world.clock.monotonicMs() - this.#foundAlikeMs < REPORT_MS
  }

  isSlowOn(peer: ReplicaId): boolean {
    const reportedMs = this.#reportedMs.get(peer)
    return reportedMs !== undefined && this.#world.clock.monotonicMs() - reportedMs < REPORT_MS
  }

  /** Call when a replica of the group opens. The peers' requests are then answered from the returned history. */
  applyPeersOf(group: GroupId, raft: Raft): ApplyPeers {
    const history = new ApplyHistory(this.#world.clock)
    this.#histories.set(group, history)
    return {
      history,
      appliedIndex: () => raft.appliedIndex,
      ask: () => otherVoters(raft).map((peer) => this.#askApply(peer, group)),
    }
  }

  #askApply(peer: ReplicaId, group: GroupId): Promise<ApplyAnswer> {
    return timedRequest<ApplyAnswer>(this.#world, peer, {
      kind: RequestKind.diskLatency,
      write: (writer) => {
        writer.u8(Number(this.isSlow))
        writer.varint(group)
      },
      read: (body) => {
        if (body === null) return this.#world.transport.isConnected(peer) ? 'unknown' : null
        // Skip the WAL latency.
        body.varint()
        return body.remaining === 0
          ? 'unknown'
          : { appliedIndex: body.varint(), longestRecentMs: body.varint() }
      },
      timeoutMs: COMPARE_MS,
      timeoutResult: null,
    })
  }

  /** Call once per timer, without catching up on missed ticks. */
  tick(nowMs: number): void {
    this.#sample(nowMs)
    const pendingMs = this.#pending?.excessMs ?? 0
    const isSuspect = pendingMs >= SLOW_WRITE_MS && this.#streakMs + pendingMs >= SUSPECT_MS
    if (!(isSuspect || this.isSlow) || nowMs - this.#comparedMs < COMPARE_MS) return
    this.#comparedMs = nowMs
    void this.#compare(Math.max(pendingMs, this.#lastExcessMs))
    // An idle node needs a write to notice that its disk has recovered. The WAL itself reports a failed write.
    if (this.#pending === null) this.#world.log.append([], () => {})
  }

  #sample(nowMs: number): void {
    const { number, bytes } = this.#world.log.pendingWrite
    if (bytes !== null && this.#pending?.number === number) {
      this.#pending.excessMs += this.#tickMs
      return
    }
    if (number !== this.#lastNumber) {
      // A write that no tick saw was fast.
      const { excessMs = 0, seenMs = nowMs } = this.#pending ?? {}
      this.#lastExcessMs = excessMs
      this.#streakMs = excessMs >= SLOW_WRITE_MS ? this.#streakMs + excessMs : 0
      this.#recent = this.#recent.filter(({ endedMs }) => nowMs - endedMs < RECENT_MS)
      this.#recent.push({ endedMs: nowMs, tookMs: nowMs - seenMs })
    }
    this.#lastNumber = number
    this.#pending =
      bytes === null ? null : { number, seenMs: nowMs, excessMs: -bytes * ALLOWANCE_MS_PER_BYTE }
  }

  /** Uses elapsed time instead of ticks, because a node with a busy event loop is no better as a leader. */
  #longestRecentMs(): number {
    const pendingMs = this.#pending === null ? 0 : this.#world.clock.monotonicMs() - this.#pending.seenMs
    return Math.max(pendingMs, ...this.#recent.map(({ tookMs }) => tookMs))
  }

  async #compare(writeMs: number): Promise<void> {
    const { clock, logger } = this.#world
    const groups = await this.#askVoters()
    const isFaster = (peerMs: number): boolean => peerMs * FASTER_FACTOR <= writeMs
    const areMostFaster = (peersMs: readonly number[]): boolean =>
      peersMs.filter(isFaster).length > peersMs.length / 2
    const areAlike = writeMs >= SLOW_WRITE_MS && groups.length > 0 && !groups.flat().some(isFaster)
    this.#foundAlikeMs = areAlike ? clock.monotonicMs() : Number.NEGATIVE_INFINITY
    // Every group must agree, because the voters of an idle group have no recent writes to compare with.
    if (writeMs >= SLOW_WRITE_MS && groups.length > 0 && groups.every(areMostFaster)) {
      if (!this.isSlow) {
        logger.warning('the disk is slow or hung, unlike those of the peers; giving up all leadership', {
          walWriteMs: Math.round(writeMs),
        })
        // Tell the peers at the next tick.
        this.#comparedMs = Number.NEGATIVE_INFINITY
      }
      this.#foundSlowMs = clock.monotonicMs()
    } else if (this.#foundSlowMs !== null && clock.monotonicMs() - this.#foundSlowMs >= RECOVERY_MS) {
      this.#foundSlowMs = null
      logger.warning('the disk is no longer slower than those of the peers; accepting leadership again')
    }
  }

  /** Returns the write latencies of the other voters, for each group in which any of them answered. */
  async #askVoters(): Promise<number[][]> {
    const groups = this.#otherVoters()
    const peers = [...new Set(groups.flat())]
    const answers = await Promise.all(
      peers.map((peer) =>
        timedRequest(this.#world, peer, {
          kind: RequestKind.diskLatency,
          write: (writer) => writer.u8(Number(this.isSlow)),
          read: (body) => body?.varint() ?? null,
          timeoutMs: COMPARE_MS,
          timeoutResult: null,
        }),
      ),
    )
    return groups
      .map((voters) => voters.flatMap((voter) => answers[peers.indexOf(voter)] ?? []))
      .filter((peersMs) => peersMs.length > 0)
  }
}
