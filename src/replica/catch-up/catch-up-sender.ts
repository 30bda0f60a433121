/**
 * Answers a leader's requests for compacted entries (raft/catch-up.ts) from the log history. It declines, and so causes a
 * snapshot, if the history lacks the entries or a snapshot serves the peer better.
 */
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { type LogIndex, payloadBytes } from '../../base/log-entry.ts'
import type { Clock } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import type { HistoryBatch, HistoryRequest, Raft } from '../../raft/raft.ts'
import type { SpaceGate } from '../common/space-gate.ts'
import type { GroupLogHistory } from '../log/group-log-history.ts'
import { untilSendable } from '../transport/bulk-data.ts'
import type { Transport } from '../transport/transport.ts'

/** The history is no longer held for a peer that has acknowledged nothing new for this long. */
const STALL_MS_MAX = 60_000

/** `sinceMs` is when the peer's log reached `match`. */
type CatchUp = { readBytes: number; match: LogIndex; sinceMs: number }

export type CatchUpSenderWorld = {
  readonly clock: Clock
  readonly logger: Logger
  readonly transport: Transport
  readonly space?: SpaceGate
}

export type CatchUpSenderCallbacks = {
  readonly isRunning: () => boolean
  /** The peer has just received a snapshot, and needs the entries that follow it. */
  readonly followsSnapshot: (peer: ReplicaId) => boolean
  /** Schedules a run of the Raft core. */
  readonly schedule: () => void
  readonly onError: (what: string, error: unknown, hasStopped: boolean) => void
}

export class CatchUpSender {
  readonly #group: GroupId
  readonly #raft: Raft
  readonly #history: GroupLogHistory
  readonly #world: CatchUpSenderWorld
  readonly #callbacks: CatchUpSenderCallbacks
  readonly #catchUps = new Map<ReplicaId, CatchUp>()

  constructor(
    group: GroupId,
    raft: Raft,
    history: GroupLogHistory,
    world: CatchUpSenderWorld,
    callbacks: CatchUpSenderCallbacks,
  ) {
    this.#group = group
    this.#raft = raft
    this.#history = history
    this.#world = world
    this.#callbacks = callbacks
  }

  /** The connected peers that are catching up from the history, with the size of the entries that were read for each. */
  catchingUp(): readonly (Readonly<CatchUp> & { readonly peer: ReplicaId })[] {
    if (this.#catchUps.size === 0) return []
    const { progress, firstIndex } = this.#raft.status()
    return [...this.#catchUps].flatMap(([peer, catchUp]) => {
      const found = progress?.get(peer)
      if (found === undefined || found.state === 'snapshot' || found.match >= firstIndex - 1) {
        this.#catchUps.delete(peer)
        return []
      }
      const match = (found.state === 'probe' ? found.next - 1 : found.match) as LogIndex
      if (match !== catchUp.match) Object.assign(catchUp, { match, sinceMs: this.#world.clock.monotonicMs() })
      return this.#world.transport.isConnected(peer) ? [{ peer, ...catchUp }] : []
    })
  }

  /** The peers that are making progress need the entries after this index. Null if there is no such peer. */
  get neededAfter(): LogIndex | null {
    const nowMs = this.#world.clock.monotonicMs()
    const active = this.catchingUp().filter(({ sinceMs }) => nowMs - sinceMs < STALL_MS_MAX)
    return active.length === 0 ? null : (Math.min(...active.map(({ match }) => match)) as LogIndex)
  }

  answer(request: HistoryRequest): void {
    const { isRunning, schedule, onError } = this.#callbacks
    this.#read(request).then(
      (batch) => {
        if (!isRunning()) return
        this.#raft.supplyHistory(request, batch)
        schedule()
      },
      (error: unknown) => onError('reading the log history failed', error, false),
    )
  }

  async #read({ to, after }: HistoryRequest): Promise<HistoryBatch | null> {
    const { clock, logger } = this.#world
    // A new replica gets the state, which is cheaper than all the entries that produced it.
    const batch = after > 0 && this.#hasSpaceForEntries(to) ? await this.#history.read(after) : null
    if (batch === null) {
      this.#catchUps.delete(to)
      return null
    }
    const catchUp = this.#catchUps.get(to) ?? { readBytes: 0, match: after, sinceMs: clock.monotonicMs() }
    if (!this.#catchUps.has(to))
      logger.info('sending entries from the log history', { group: this.#group, to, after })
    this.#catchUps.set(to, catchUp)
    catchUp.readBytes += payloadBytes(batch.entries)
    await untilSendable(this.#world, to, () => !this.#callbacks.isRunning())
    return batch
  }

  /** On a full disk, the current state may fit although the data that old entries add and later delete does not. */
  #hasSpaceForEntries(peer: ReplicaId): boolean {
    const { space } = this.#world
    if (space?.isPeerFull(peer) !== true) return true
    if (space.isPeerPaused(this.#group, peer)) return false
    return this.#callbacks.followsSnapshot(peer) || !space.peerAcceptsSnapshot(this.#group, peer)
  }
}
