/** The progress of the replicas that are catching up or being copied, as one node sees it. */
import type { ReplicaId } from '../../base/ids.ts'
import type { Raft } from '../../raft/raft.ts'
import type { CatchUpSender } from '../catch-up/catch-up-sender.ts'
import type { GroupLogHistory } from '../log/group-log-history.ts'
import type { IncomingSnapshot } from '../snapshot/incoming-snapshot.ts'
import type { SnapshotObstacle } from '../snapshot/snapshot-dispatch.ts'

/**
 * A group's leader reports the peers that lack compacted entries (`catch-up` and `waiting`). A replica reports its own `copy`
 * and `replay`, because the sender of a snapshot need not be the leader.
 */
export type ReplicaRecovery = {
  readonly replica: ReplicaId
  /** The replica that sends the data; null if there is none at present. */
  readonly source: ReplicaId | null
  /**
   * - `catch-up`: the leader sends entries from its log history.
   * - `waiting`: the replica needs a snapshot, and the leader knows of an obstacle.
   * - `copy`: the replica receives a snapshot.
   * - `replay`: a replica under repair applies the entries that were committed during its copy.
   */
  readonly phase: 'catch-up' | 'waiting' | 'copy' | 'replay'
  /** Set while a copy is sent as the engine's files, and not as records. */
  readonly isFileCopy?: true
  /** Grows within a phase. A copy counts the records that the replica already had, and starts at 0 with a new sender. */
  readonly doneBytes: number
  /** In a copy, grows while a large value is on its way, which `doneBytes` counts only once it is complete. */
  readonly signsOfProgress?: number
  /** An estimate; null if it is unknown. In a catch-up or a replay, it grows with the group's writes. */
  readonly remainingBytes: number | null
  readonly obstacle: SnapshotObstacle | null
}

export function describeCopy(replica: ReplicaId, incoming: IncomingSnapshot | null): ReplicaRecovery {
  const { doneBytes = 0, totalBytes = 0 } = incoming ?? {}
  return {
    replica,
    source: incoming === null || incoming.isIdle ? null : incoming.from,
    phase: 'copy',
    ...(incoming?.isFileCopy && { isFileCopy: true }),
    doneBytes,
    ...(incoming !== null && { signsOfProgress: incoming.signsOfProgress }),
    remainingBytes: totalBytes === 0 ? null : Math.max(0, totalBytes - doneBytes),
    obstacle: null,
  }
}

/** Leader only. */
export function describePeers(
  raft: Raft,
  history: GroupLogHistory,
  sender: CatchUpSender,
  snapshots: { obstacleOf(peer: ReplicaId): ReplicaRecovery['obstacle'] },
): readonly ReplicaRecovery[] {
  const recoveries: ReplicaRecovery[] = sender.catchingUp().map(({ peer, match, readBytes }) => ({
    replica: peer,
    source: raft.id,
    phase: 'catch-up',
    doneBytes: readBytes,
    remainingBytes: history.bytesAfter(match),
    obstacle: null,
  }))
  const { progress, firstIndex } = raft.status()
  for (const [replica, { next, recentlyActive }] of progress ?? []) {
    if (next >= firstIndex || !recentlyActive || recoveries.some((one) => one.replica === replica)) continue
    const obstacle = snapshots.obstacleOf(replica)
    if (obstacle !== null)
      recoveries.push({
        replica,
        source: null,
        phase: 'waiting',
        doneBytes: 0,
        remainingBytes: null,
        obstacle,
      })
  }
  return recoveries
}
