/**
 * Handles the failure of one component of a replica, and fails the affected callers.
 *
 * WAL failure: the replica acknowledges nothing more, fails in-flight proposals as unknown and steps down (a sole voter
 * stays leader, to serve reads). Once the WAL is reopened, the same records are appended again.
 *
 * Engine failure or divergence: the replica becomes `unfit`. It transfers leadership, rejects writes and serves the
 * reads that it can, until its host recovers it.
 *
 * An entry cannot be applied for any other reason: the replica stops permanently and reports why in `health`. The rest
 * of the group continues without it.
 */
import type { GroupId } from '../../base/ids.ts'
import type { Logger } from '../../env/logger.ts'
import type { Raft } from '../../raft/raft.ts'
import { divergence, type ReplicaFault, toReplicaFault } from '../common/replica-fault.ts'
import type { ReplicaHealth } from '../health/replica-health.ts'
import { errorOf } from '../health/replica-health.ts'
import { type GroupCallbacks } from './group-contract.ts'
import type { GroupParts } from './group-parts.ts'

/**
 * An unfit replica stops once its log in memory has grown by this multiple of its size limit. That happens only if the entries
 * cannot move to the log history: the engine is waiting to be reopened, or the disk is full.
 */
const DEGRADED_LOG_FACTOR = 8

/** The part of the replica that the handler uses. */
type Replica = {
  readonly id: GroupId
  readonly raft: Raft
  readonly isRunning: boolean
  readonly servesReads: boolean
  readonly isSoleVoter: boolean
  schedule(): void
  handOver(): boolean
}

type Context<Command, Reply> = {
  readonly replicaHealth: ReplicaHealth
  readonly parts: GroupParts<Command, Reply>
  readonly callbacks: GroupCallbacks
  readonly logger: Logger
  /** The log size limit of a healthy replica. */
  readonly logBytesMax: number
}

/** The `on…` methods are documented in `GroupHooks`. */
export class FailureHandler<Command, Reply> {
  readonly #replica: Replica
  readonly #context: Context<Command, Reply>
  /** The size of the log when the replica became unfit. */
  #degradedSinceBytes: number

  constructor(replica: Replica, context: Context<Command, Reply>) {
    this.#replica = replica
    this.#context = context
    this.#degradedSinceBytes = replica.raft.logBytes
  }

  onLogFailure(error: Error): void {
    const { id, raft, isSoleVoter } = this.#replica
    const { parts, callbacks, logger } = this.#context
    logger.error('the WAL failed; this replica acknowledges nothing until it recovers', {
      group: id,
      error,
    })
    parts.proposer.failPending(parts.admission.unhealthy())
    // The outcome of in-flight proposals is unknown: they may still commit, on this replica once the WAL recovers, or under
    // another leader.
    parts.proposer.failInflight({ kind: 'unknown' })
    if (!isSoleVoter) {
      raft.resign()
      parts.reader.failAll({ kind: 'notLeader', leader: null })
    }
    this.#replica.schedule()
    callbacks.onLogFailure(error)
  }

  onError(what: string, error: unknown, hasStopped: boolean): void {
    const fault = toReplicaFault(what, error)
    if (fault === null) this.#fail(`${what}: ${String(error)}`, error)
    else this.#becomeDegraded(fault, hasStopped)
  }

  onDivergence(reason: string, isOurs: boolean): void {
    if (isOurs) this.#becomeDegraded(divergence(reason), true)
    else this.#fail(reason, divergence(reason).error)
  }

  /**
   * Stops apply on a replica that needs a new engine, once its log has grown by its size limit. Returns whether the log may now
   * move on without the engine. The growth shows that a healthy peer accepts writes, so this engine is not the last copy.
   */
  abandonEngineIfBehind(): boolean {
    const { replicaHealth, logBytesMax, callbacks } = this.#context
    const { fault } = replicaHealth
    if (fault === null || this.#replica.raft.logBytes - this.#degradedSinceBytes <= logBytesMax) return false
    if (replicaHealth.recordFault(fault, true)?.stopsApplying === true) {
      this.#stopApplying()
      callbacks.onChange()
    }
    return true
  }

  /** Pins the log history of a replica whose engine must be replaced. A failure is logged, and a spill tries again. */
  pinHistory(): void {
    const { replicaHealth, parts } = this.#context
    if (replicaHealth.needsNewEngine && !this.#replica.isSoleVoter) void parts.history.pin()
  }

  /** Whether the log of an unfit replica has grown too large to take more entries. */
  get isLogOutgrown(): boolean {
    const grownBytes = this.#replica.raft.logBytes - this.#degradedSinceBytes
    return grownBytes > DEGRADED_LOG_FACTOR * this.#context.logBytesMax
  }

  /**
   * Stops an unfit replica whose log has grown too large. Returns whether it did. A replica under repair keeps running while the
   * group depends on its entries, because a stopped one could not pass them on if the leader were lost.
   */
  stopIfLogOutgrown(): boolean {
    if (!this.isLogOutgrown) return false
    const { replicaHealth, parts } = this.#context
    const { history } = parts
    const isUnderRepair = replicaHealth.needsNewEngine && history.isEnabled && !this.#replica.isSoleVoter
    if (isUnderRepair && history.redundantUpTo < this.#replica.raft.lastIndex) return false
    this.#fail(`the unapplied log exceeds its limit: ${replicaHealth.reason}`)
    return true
  }

  #becomeDegraded(fault: ReplicaFault, hasStopped: boolean): void {
    const { id, raft, isRunning } = this.#replica
    const { replicaHealth, parts, callbacks, logger } = this.#context
    if (!isRunning) return
    const wasWhole = replicaHealth.isWhole
    const news = replicaHealth.recordFault(fault, hasStopped)
    if (news === null) return
    if (wasWhole) this.#degradedSinceBytes = raft.logBytes
    logger.error('the engine is unavailable; the replica rejects writes', {
      group: id,
      error: errorOf(replicaHealth.health),
    })
    parts.proposer.failPending(parts.admission.unhealthy())
    if (news.stopsApplying) this.#stopApplying()
    this.pinHistory()
    callbacks.onHealth(replicaHealth.health)
    callbacks.onChange()
    this.#replica.handOver()
  }

  #stopApplying(): void {
    const { applier, proposer, sent, reader } = this.#context.parts
    applier.stop()
    // Logged commands will take effect, but this replica will not learn their results.
    proposer.failInflight({ kind: 'unknown' })
    sent.failAll({ kind: 'unknown' })
    if (this.#replica.servesReads) reader.freeze()
    else reader.failAll({ kind: 'notLeader', leader: null })
  }

  #fail(reason: string, error?: unknown): void {
    const { replicaHealth, parts, callbacks, logger } = this.#context
    if (!this.#replica.isRunning) return
    replicaHealth.fail(reason, null)
    logger.error('a replica stopped', { group: this.#replica.id, reason, error })
    parts.applier.stop()
    parts.admission.failAll({ kind: 'unhealthy', reason })
    callbacks.onHealth(replicaHealth.health)
    callbacks.onChange()
  }
}
