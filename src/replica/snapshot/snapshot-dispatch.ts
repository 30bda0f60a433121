/**
 * Tracks the snapshots that a replica is sending: one at a time per peer, each cancelled if the replica stops
 * being leader of the term that requested it.
 *
 * Failure model: a failed transfer is reported to Raft, which requests another. An unreadable engine is a
 * failure of this replica, so another replica must lead and send the snapshot.
 */

import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { LogIndex } from '../../base/log-entry.ts'
import { type OperationLatencies, type OperationStatus, statusOf } from '../../base/operation-latencies.ts'
import type { Clock } from '../../env/clock.ts'
import { EngineFault } from '../../env/engine.ts'
import type { Logger } from '../../env/logger.ts'
import type { Random } from '../../env/random.ts'
import type { Raft } from '../../raft/raft.ts'
import type { SpaceGate } from '../space-gate.ts'
import type { StateStore } from '../state/state-store.ts'
import type { Transport } from '../transport/transport.ts'
import { sendRaftSnapshot } from './snapshot-sender.ts'
import type { LogTail } from './snapshot-updates.ts'

export type SnapshotDispatchWorld = {
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly transport: Transport
  readonly space?: SpaceGate
  readonly latencies?: OperationLatencies
}

/** `isReported` means that Raft requested the snapshot and is waiting for the outcome. */
type Transfer = { isReported: boolean; sentBytes: number; from: LogIndex }
/**
 * A peer that has received a snapshot and still needs the entries after index `from`. `sinceMs` is when its log reached that
 * index.
 */
type Served = { readonly from: LogIndex; readonly sinceMs: number }

/** How long entries are retained for a peer that has received a snapshot but acknowledges no entries. */
const SILENT_MS_MAX = 5_000
/** How long entries are retained if that peer still answers heartbeats, because it may still be installing the snapshot. */
const INSTALL_MS_MAX = 60_000
/** With a longer log tail, the writes during the installation of a snapshot could exceed the retention limit. */
const TAIL_BYTES_MAX = 8 * 1024 * 1024

export class RaftSnapshotDispatch {
  readonly #group: GroupId
  readonly #raft: Raft
  readonly #store: StateStore
  readonly #world: SnapshotDispatchWorld
  readonly #maySend: () => boolean
  readonly #onEnd: (to: ReplicaId, index: LogIndex | null) => void
  readonly #onEngineFault: (error: EngineFault) => void
  readonly #transfers = new Map<ReplicaId, Transfer>()
  readonly #served = new Map<ReplicaId, Served>()

  /** `onEnd` receives the index of the state that the peer accepted, or null on failure. */
  constructor(
    group: GroupId,
    raft: Raft,
    store: StateStore,
    world: SnapshotDispatchWorld,
    callbacks: {
      /** This replica is the leader, and its state is not known to be corrupt. */
      readonly maySend: () => boolean
      readonly onEnd: (to: ReplicaId, index: LogIndex | null) => void
      readonly onEngineFault: (error: EngineFault) => void
    },
  ) {
    this.#group = group
    this.#raft = raft
    this.#store = store
    this.#world = world
    this.#maySend = callbacks.maySend
    this.#onEnd = callbacks.onEnd
    this.#onEngineFault = callbacks.onEngineFault
  }

  /**
   * The log must keep the entries after this index for peers that are receiving a snapshot or catching up after one.
   * Otherwise they would need another snapshot. Null if there is no such peer.
   */
  get neededAfter(): LogIndex | null {
    if (this.#transfers.size + this.#served.size === 0) return null
    this.#trackServed()
    const from = [...this.#transfers.values(), ...this.#served.values()].map((one) => one.from)
    return from.length === 0 ? null : (Math.min(...from) as LogIndex)
  }

  /** Tracks each peer that has received a snapshot, until it has been sent the whole log or stops making progress. */
  #trackServed(): void {
    const { progress, lastIndex } = this.#raft.status()
    const nowMs = this.#world.clock.monotonicMs()
    for (const [to, { from, sinceMs }] of this.#served) {
      const peer = progress?.get(to)
      const isReplicating = peer?.state === 'replicate'
      const timeoutMs = peer?.recentlyActive === true && !isReplicating ? INSTALL_MS_MAX : SILENT_MS_MAX
      if (peer === undefined || (isReplicating && peer.next > lastIndex)) this.#served.delete(to)
      else if (peer.match > from) this.#served.set(to, { from: peer.match, sinceMs: nowMs })
      else if (nowMs - sinceMs >= timeoutMs) this.#served.delete(to)
    }
  }

  /** Acknowledged bytes of the snapshot in transfer to a peer; null if there is none. */
  bytesSentTo(peer: ReplicaId): number | null {
    return this.#transfers.get(peer)?.sentBytes ?? null
  }

  /** Sends a snapshot to a peer that needs compacted entries. */
  send(to: ReplicaId): void {
    if (this.#maySend() && !this.#isFull(to)) this.#send(to, true)
    else this.#onEnd(to, null)
  }

  /** Sends a snapshot to a member whose log is intact but whose state is not. Raft is not notified. */
  sendState(to: ReplicaId): void {
    this.#send(to, false)
  }

  #isFull(peer: ReplicaId): boolean {
    return this.#world.space?.peerAcceptsSnapshot(this.#group, peer) === false
  }

  #logTailFor(transfer: Transfer): LogTail | undefined {
    if (!transfer.isReported || this.#store.applied.machineVersion < FEATURE_VERSIONS.snapshotUpdates)
      return undefined
    return {
      reaches: (index) => this.#raft.termAt(index) !== null && this.#raft.bytesAfter(index) <= TAIL_BYTES_MAX,
      retainAfter: (index) => {
        transfer.from = index
      },
    }
  }

  #send(to: ReplicaId, isReported: boolean): void {
    const known = this.#transfers.get(to)
    if (known !== undefined) {
      known.isReported ||= isReported
      return
    }
    // The snapshot will be at least as recent as the flushed state.
    const sending = { isReported, sentBytes: 0, from: this.#store.flushed.position.index }
    this.#transfers.set(to, sending)
    const end = (index: LogIndex | null): void => {
      this.#transfers.delete(to)
      if (index !== null) this.#served.set(to, { from: index, sinceMs: this.#world.clock.monotonicMs() })
      if (sending.isReported) this.#onEnd(to, index)
    }
    const group = this.#group
    const { transport, clock, logger, random, latencies } = this.#world
    const startedMs = clock.monotonicMs()
    const time = (status: OperationStatus): void =>
      latencies?.histogram('snapshot-send', status).add(clock.monotonicMs() - startedMs)
    const { term } = this.#raft
    const target = { to, group, number: random.u32(), term }
    const isCancelled = (): boolean => !this.#maySend() || this.#raft.term !== term
    const onChunkSent = (bytes: number): void => {
      sending.sentBytes += bytes
    }
    logger.info('sending a snapshot', { group, to })
    const isReceiverFull = (): boolean => this.#isFull(to)
    const dependencies = { store: this.#store, transport, clock, isCancelled, isReceiverFull, onChunkSent }
    sendRaftSnapshot({ ...dependencies, log: this.#logTailFor(sending) }, target).then(
      (index) => {
        // A null index means that the transfer was abandoned or the snapshot was no longer wanted.
        if (index !== null) time('success')
        end(index)
      },
      (error: unknown) => {
        time(statusOf(error))
        logger.error('sending a snapshot failed', { group, to, error })
        end(null)
        if (error instanceof EngineFault && error.kind !== 'closed') this.#onEngineFault(error)
      },
    )
  }
}
