/**
 * Reports what a replica with a corrupt log is waiting for, and whether it needs an operator. The report is logged
 * every ten seconds and appears in the node's status. A replica that cannot vote looks idle from outside, and an
 * operator should not have to guess which node is missing.
 */
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import { allVoters } from '../../raft/membership.ts'
import { majorityOf } from '../../raft/quorum.ts'
import type { Raft, RaftStatus } from '../../raft/raft.ts'

const REPORT_MS = 10_000

export type RepairReport = {
  /** One line, without the group's number. */
  readonly text: string
  /** Fewer than a quorum of replicas are intact, so waiting will not help. */
  readonly needsOperator: boolean
}

/** Returns null if the log is intact. */
export function reportRepair(status: RaftStatus): RepairReport | null {
  const { repair } = status
  if (repair === null) return null
  const { goal, isGoalKnown, waitsFor, corruptPeers } = repair
  const voters = allVoters(status.membership)
  const whole = voters.filter((id) => id !== status.id && !corruptPeers.includes(id)).length
  const needsOperator = voters.length > 0 && whole < majorityOf(voters.length)
  const parts = ['the WAL is corrupt and this replica cannot vote']
  if (!isGoalKnown) parts.push('no leader has sent a repair target')
  else if (status.persistedIndex < goal) parts.push(`it holds ${status.persistedIndex} of ${goal} entries`)
  const silent = waitsFor.filter((id) => !corruptPeers.includes(id))
  if (silent.length > 0) parts.push(`waiting for the term of every voter; no response from ${list(silent)}`)
  if (corruptPeers.length > 0) parts.push(`${list(corruptPeers)} also lost its vote`)
  if (needsOperator) {
    parts.push(
      `at most ${whole} of ${voters.length} replicas are intact and ${majorityOf(voters.length)} are required: recover the data directory of a corrupt one, or restore a backup`,
    )
  }
  return { text: parts.join('; '), needsOperator }
}

/**
 * The error for clients of a replica whose WAL is corrupt and that has no peer to repair it from.
 * `knownReplicas` is checked too, because the WAL may have lost the entries that added the peers.
 */
export function unrepairableWal(
  { id, raft }: { readonly id: GroupId; readonly raft: Raft },
  knownReplicas: readonly ReplicaId[],
): StorageError | null {
  if (!raft.isRepairing) return null
  const replicas = new Set([...knownReplicas, ...allVoters(raft.membershipAt(raft.lastIndex))])
  if (replicas.size !== 1 || !replicas.has(raft.id)) return null
  return storageError('logDamaged', {
    message: `the WAL of group ${id} is corrupt, and this node knows no other replica to repair it from`,
    healsByItself: false,
    hint: 'Restore a backup into an empty data directory with holdfast backup restore. The node log names the corrupt file.',
  })
}

function list(replicas: readonly number[]): string {
  return `replica${replicas.length > 1 ? 's' : ''} ${replicas.join(', ')}`
}

export class RepairReporter {
  readonly #group: GroupId
  readonly #raft: Raft
  readonly #world: { readonly clock: Clock; readonly logger: Logger }
  #lastMs: number

  constructor(group: GroupId, raft: Raft, world: { readonly clock: Clock; readonly logger: Logger }) {
    this.#group = group
    this.#raft = raft
    this.#world = world
    this.#lastMs = world.clock.monotonicMs()
  }

  /** Called with every tick. */
  tick(): void {
    if (!this.#raft.isRepairing) return
    const nowMs = this.#world.clock.monotonicMs()
    if (nowMs - this.#lastMs < REPORT_MS) return
    this.#lastMs = nowMs
    const report = reportRepair(this.#raft.status())
    if (report === null) return
    const level = report.needsOperator ? 'error' : 'warning'
    this.#world.logger[level](report.text, { group: this.#group, needsOperator: report.needsOperator })
  }
}
