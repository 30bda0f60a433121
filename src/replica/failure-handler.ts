/**
 * What the failure of one part of a replica means for the others, and for those who wait.
 *
 * The log fails: nothing more is acknowledged, what is under way is answered as unknown, leadership is given up (a sole
 * voter keeps it, for its reads), and after the log was reopened the same records are appended again.
 *
 * The engine fails or the state diverges: the replica is `unfit`, offers its leadership, takes no writes and serves what
 * reads it can, until its host lets it begin anew.
 *
 * An entry can't be applied whatever the engine does: it stops for good and says why (`health`); the rest of the group
 * goes on without it.
 */
import type { GroupId } from '../base/ids.ts'
import type { Logger } from '../env/logger.ts'
import type { Raft } from '../raft/raft.ts'
import type { Fitness } from './fitness.ts'
import { errorOf, type GroupCallbacks } from './group-contract.ts'
import type { GroupParts } from './group-parts.ts'
import { divergence, engineTrouble, type Trouble } from './trouble.ts'

/** An unfit replica can't cut its log: when that grew by so many times what it may hold, it leaves. */
const UNFIT_LOG_FACTOR = 8

/** The replica whose failures these are. */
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
  readonly fitness: Fitness
  readonly parts: GroupParts<Command, Reply>
  readonly callbacks: GroupCallbacks
  readonly logger: Logger
  /** What the log of a healthy replica may hold. */
  readonly logBytesMax: number
}

/** What its `on…` methods are told, `GroupHooks` says. */
export class FailureHandler<Command, Reply> {
  readonly #replica: Replica
  readonly #context: Context<Command, Reply>
  /** Of its log, when it became unfit. */
  #unfitSinceBytes: number

  constructor(replica: Replica, context: Context<Command, Reply>) {
    this.#replica = replica
    this.#context = context
    this.#unfitSinceBytes = replica.raft.logBytes
  }

  onLogFailure(error: Error): void {
    const { id, raft, isSoleVoter } = this.#replica
    const { parts, callbacks, logger } = this.#context
    logger.error('the WAL failed; this replica acknowledges nothing until it recovers', {
      group: id,
      error,
    })
    parts.proposer.failPending(parts.admission.unhealthy())
    // When the log writes again they may still commit, here or under another leader.
    parts.proposer.failInflight({ kind: 'unknown' })
    if (!isSoleVoter) {
      raft.resign()
      parts.reader.failAll({ kind: 'notLeader', leader: null })
    }
    this.#replica.schedule()
    callbacks.onLogFailure(error)
  }

  onError(what: string, error: unknown, hasStopped: boolean): void {
    const trouble = engineTrouble(what, error)
    if (trouble === null) this.#fail(`${what}: ${String(error)}`, error)
    else this.#becomeUnfit(trouble, hasStopped)
  }

  onDivergence(reason: string, isOurs: boolean): void {
    if (isOurs) this.#becomeUnfit(divergence(reason), true)
    else this.#fail(reason, divergence(reason).error)
  }

  /** Of an unfit replica. True: its log has grown too long, and it was stopped. */
  stopIfLogOutgrown(): boolean {
    const { fitness, logBytesMax } = this.#context
    if (this.#replica.raft.logBytes - this.#unfitSinceBytes <= UNFIT_LOG_FACTOR * logBytesMax) return false
    this.#fail(`the unapplied log exceeds its limit: ${fitness.reason}`)
    return true
  }

  #becomeUnfit(trouble: Trouble, hasStopped: boolean): void {
    const { id, raft, isRunning } = this.#replica
    const { fitness, parts, callbacks, logger } = this.#context
    if (!isRunning) return
    const wasWhole = fitness.isWhole
    const news = fitness.suffer(trouble, hasStopped)
    if (news === null) return
    if (wasWhole) this.#unfitSinceBytes = raft.logBytes
    logger.error('the engine is unavailable; the replica rejects writes', {
      group: id,
      error: errorOf(fitness.health),
    })
    parts.proposer.failPending(parts.admission.unhealthy())
    if (news.stopsApplying) this.#stopApplying()
    callbacks.onHealth(fitness.health)
    callbacks.onChange()
    this.#replica.handOver()
  }

  #stopApplying(): void {
    const { applier, proposer, sent, reader } = this.#context.parts
    applier.stop()
    // What is in the log will take effect, and nobody here will hear of it.
    proposer.failInflight({ kind: 'unknown' })
    sent.failAll({ kind: 'unknown' })
    if (this.#replica.servesReads) reader.freeze()
    else reader.failAll({ kind: 'notLeader', leader: null })
  }

  #fail(reason: string, error?: unknown): void {
    const { fitness, parts, callbacks, logger } = this.#context
    if (!this.#replica.isRunning) return
    fitness.fail(reason, null)
    logger.error('a replica stopped', { group: this.#replica.id, reason, error })
    parts.applier.stop()
    parts.admission.failAll({ kind: 'unhealthy', reason })
    callbacks.onHealth(fitness.health)
    callbacks.onChange()
  }
}
