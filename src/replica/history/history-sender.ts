/**
 * Answers a leader's requests for compacted entries (raft/catch-up.ts) from the log history. It declines, and so causes a
 * snapshot, if the history lacks the entries or a snapshot serves the peer better.
 */
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { type LogIndex, payloadBytes } from '../../base/log-entry.ts'
import type { Clock } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import type { HistoryBatch, HistoryRequest, Raft } from '../../raft/raft.ts'
import type { SpaceGate } from '../space-gate.ts'
import { untilSendable } from '../transport/bulk-data.ts'
import type { Transport } from '../transport/transport.ts'
import type { ReplicaHistory } from './replica-history.ts'

export type HistorySenderWorld = {
  readonly clock: Clock
  readonly logger: Logger
  readonly transport: Transport
  readonly space?: SpaceGate
}

export type HistorySenderCallbacks = {
  readonly isRunning: () => boolean
  /** Schedules a run of the Raft core. */
  readonly schedule: () => void
  readonly onError: (what: string, error: unknown, hasStopped: boolean) => void
}

export class HistorySender {
  readonly #group: GroupId
  readonly #raft: Raft
  readonly #history: ReplicaHistory
  readonly #world: HistorySenderWorld
  readonly #callbacks: HistorySenderCallbacks
  /** The peers that are catching up, and the size of the entries that were read for each. */
  readonly #readBytes = new Map<ReplicaId, number>()

  constructor(
    group: GroupId,
    raft: Raft,
    history: ReplicaHistory,
    world: HistorySenderWorld,
    callbacks: HistorySenderCallbacks,
  ) {
    this.#group = group
    this.#raft = raft
    this.#history = history
    this.#world = world
    this.#callbacks = callbacks
  }

  /** The peers that are catching up from the history, with the index that each has acknowledged. */
  catchingUp(): readonly {
    readonly peer: ReplicaId
    readonly match: LogIndex
    readonly readBytes: number
  }[] {
    if (this.#readBytes.size === 0) return []
    const { progress, firstIndex } = this.#raft.status()
    return [...this.#readBytes].flatMap(([peer, readBytes]) => {
      const found = progress?.get(peer)
      if (found === undefined || found.state === 'snapshot' || found.match >= firstIndex - 1) {
        this.#readBytes.delete(peer)
        return []
      }
      const match = (found.state === 'probe' ? found.next - 1 : found.match) as LogIndex
      // A peer that is down must not keep the history from being trimmed. A busy one may miss a few heartbeats.
      return this.#world.transport.isConnected(peer) ? [{ peer, match, readBytes }] : []
    })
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
    const { space, logger } = this.#world
    const group = this.#group
    // A new replica gets the state, which is cheaper than all the entries that produced it. So does a peer with a full disk: the
    // state may fit although the data that the entries add and later delete does not.
    const isUseful = after > 0 && space?.peerNeedsSnapshot(group, to) !== true
    const batch = isUseful ? await this.#history.read(after) : null
    if (batch === null) {
      this.#readBytes.delete(to)
      return null
    }
    const known = this.#readBytes.get(to)
    if (known === undefined) logger.info('sending entries from the log history', { group, to, after })
    this.#readBytes.set(to, (known ?? 0) + payloadBytes(batch.entries))
    await untilSendable(this.#world, to, () => !this.#callbacks.isRunning())
    return batch
  }
}
