/**
 * What a replica does about a log that lost some of what it had written. After a start its peers fill the gap,
 * and it has no vote until then (raft.ts, `isRepairing`). While its process lives it has forgotten nothing:
 * what is missing is written again from memory.
 */
import type { StorageError } from '../../base/errors/errors.ts'
import type { GroupId } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import type { Raft } from '../../raft/raft.ts'
import {
  type LogDamage,
  type RecoveredGroup,
  type SharedLog,
  UNKNOWN_PLACE,
} from '../../storage/log/shared-log.ts'
import type { Persister } from '../persister.ts'
import { lostLog } from './lost-groups.ts'
import { RepairReporter } from './repair-report.ts'

const ALL_LOST = { ...UNKNOWN_PLACE, isVoteLost: true, detail: 'no record of the group is left' }

export class LogRepair {
  /** The repair only fills a replica that moved back to this node, so it is not reported as corruption. */
  readonly isReturning: boolean
  readonly #group: GroupId
  readonly #raft: Raft
  readonly #persister: Persister
  readonly #log: SharedLog
  readonly #logger: Logger
  readonly #reporter: RepairReporter
  #isRepairing: boolean
  /** The log says that it lost something of this group, and will until `repaired` is durable. */
  #isDamageKnown: boolean
  /** What is still to be written again: that waits while a snapshot is on its way into the engine. */
  #loss: LogDamage | null = null

  constructor(
    group: GroupId,
    raft: Raft,
    persister: Persister,
    world: { readonly clock: Clock; readonly logger: Logger; readonly log: SharedLog },
    isReturning = false,
  ) {
    this.isReturning = isReturning
    this.#group = group
    this.#raft = raft
    this.#persister = persister
    this.#log = world.log
    this.#logger = world.logger
    this.#reporter = new RepairReporter(group, raft, world)
    this.#isRepairing = raft.isRepairing
    this.#isDamageKnown = raft.isRepairing
  }

  tick(): void {
    if (!this.isReturning) this.#reporter.tick()
  }

  /** What the log does not have any more, although this replica wrote it; null: all is there. */
  lossIn(found: RecoveredGroup): StorageError | null {
    if (found.damage === null) return null
    // Of damage that was known before, what was written since is still there, or this is more of it. That may also have
    // taken a vote, or uncovered an earlier life of the replica, of which only the log knows.
    const isAllThere = this.#isDamageKnown && this.#log.isAsWritten(found) && this.#holdsLastPersisted(found)
    return isAllThere ? null : lostLog(found.damage.detail)
  }

  /** Memory has something that the log has not. `found` is null where not one record of the group can be read. */
  hasMoreThan(found: RecoveredGroup | null): boolean {
    if (found === null) return true
    // Amid a repair the log is damaged anyway, and stays so: what matters is whether it has lost more.
    return (this.#raft.isRepairing ? this.lossIn(found) : found.damage) !== null
  }

  /** Of a retired replica: writes all that memory has, in one piece. A repair under way goes on. False: it is not durable. */
  async rewriteRetired(found: RecoveredGroup | null): Promise<boolean> {
    const written = this.#raft.written()
    if (written === null) return false
    const { repair } = this.#raft.status()
    const damage = repair === null ? null : (found?.damage ?? { ...ALL_LOST, lastSyncedIndex: repair.goal })
    return this.#persister.rewriteStopped(written, damage)
  }

  /** By index and term, since a loss may uncover entries that were replaced; equal there is equal before (Raft §5.3). */
  #holdsLastPersisted({ base, entries }: RecoveredGroup): boolean {
    const { persistedIndex } = this.#raft.status()
    // A snapshot whose record was written last, and so is applied; or the base of an earlier life of the replica, uncovered.
    if (persistedIndex < base.index) return base.index <= this.#raft.appliedIndex
    const shown = persistedIndex === base.index ? base : entries[persistedIndex - base.index - 1]
    // Memory knows no term below a snapshot that it has accepted.
    const term = this.#raft.termAt(persistedIndex)
    return shown !== undefined && (term === null || term === shown.term)
  }

  /**
   * The log was reopened, and shows this damage of the group. All is written again even if damage was known before:
   * a further loss may have uncovered an older base, term or entry, and what waits to be appended would not follow it.
   */
  resume(damage: LogDamage | null): void {
    this.#loss ??= damage
    if (this.#loss !== null) this.#restoreOrWait(this.#loss)
    else if (this.#persister.hasFailed) this.#persister.resume()
  }

  /** Called after the core ran: a snapshot may be in the engine now, or its peers may have filled the gap. */
  afterRun(): void {
    if (this.#loss !== null) this.#restoreOrWait(this.#loss)
    // A log must not be called repaired while it lacks anything.
    if (this.#loss === null) this.#endIfFilled()
  }

  #restoreOrWait(loss: LogDamage): void {
    const written = this.#raft.written()
    // The snapshot's record must not come first: in a log that has nothing else of the group, it would look whole, without the vote.
    if (written === null) return this.#persister.hold(lostLog(loss.detail))
    this.#loss = null
    this.#persister.restore(written, this.#isRepairing ? loss : null)
    this.#logger.warning('rewriting lost WAL records from memory', {
      group: this.#group,
      detail: loss.detail,
    })
  }

  #endIfFilled(): void {
    if (!this.#isRepairing || this.#raft.isRepairing) return
    this.#isRepairing = false
    this.#persister.markRepaired(() => {
      this.#isDamageKnown = false
    })
    if (this.isReturning) return
    this.#logger.warning('the corrupt log was repaired from peers', {
      group: this.#group,
      last: this.#raft.lastIndex,
    })
  }
}
