/**
 * Repairs a replica's log after the WAL has lost some of its records. After a restart, peers fill the gap, and the
 * replica does not vote until then (raft.ts, `isRepairing`). While the process is running, the missing records are
 * rewritten from memory.
 */
import type { StorageError } from '../../base/errors/errors.ts'
import type { GroupId } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import type { Raft } from '../../raft/raft.ts'
import {
  type LogCorruption,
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
  /** The WAL reports a loss for this group, and will until the `repaired` record is durable. */
  #isCorruptionKnown: boolean
  /** A loss that has yet to be rewritten. The rewrite waits during a snapshot install. */
  #loss: LogCorruption | null = null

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
    this.#isCorruptionKnown = raft.isRepairing
  }

  tick(): void {
    if (!this.isReturning) this.#reporter.tick()
  }

  /** Returns an error if the WAL has lost records that this replica wrote, and otherwise null. */
  lossIn(found: RecoveredGroup): StorageError | null {
    if (found.corruption === null) return null
    // Known corruption is harmless if everything written since is intact. A further loss may also have removed a vote
    // or exposed records from before the replica was reset, which only the WAL can detect.
    const isComplete =
      this.#isCorruptionKnown && this.#log.isAsWritten(found) && this.#holdsLastPersisted(found)
    return isComplete ? null : lostLog(found.corruption.detail)
  }

  /** Whether memory holds records that the WAL lacks. `found` is null if no record of the group is readable. */
  hasMoreThan(found: RecoveredGroup | null): boolean {
    if (found === null) return true
    // During a repair the log is always marked corrupt, so check whether it has lost more.
    return (this.#raft.isRepairing ? this.lossIn(found) : found.corruption) !== null
  }

  /** Rewrites a retired replica's log from memory, as one record. A running repair continues. Returns whether it is durable. */
  async rewriteRetired(found: RecoveredGroup | null): Promise<boolean> {
    const written = this.#raft.written()
    if (written === null) return false
    const { repair } = this.#raft.status()
    const corruption =
      repair === null ? null : (found?.corruption ?? { ...ALL_LOST, lastSyncedIndex: repair.goal })
    return this.#persister.rewriteStopped(written, corruption)
  }

  /** Compares index and term, since a loss may expose overwritten entries. A match implies equal prefixes (Raft §5.3). */
  #holdsLastPersisted({ base, entries }: RecoveredGroup): boolean {
    const { persistedIndex } = this.#raft.status()
    // The base is either a snapshot that was just written, and so is applied, or an exposed base from before a reset.
    if (persistedIndex < base.index) return base.index <= this.#raft.appliedIndex
    const shown = persistedIndex === base.index ? base : entries[persistedIndex - base.index - 1]
    // The terms of entries below an accepted snapshot are not in memory.
    const term = this.#raft.termAt(persistedIndex)
    return shown !== undefined && (term === null || term === shown.term)
  }

  /**
   * Call after the WAL was reopened, with this group's corruption. Rewrites the whole log even if corruption was
   * already known: a further loss may have exposed an older base, term or entry that the pending appends would not
   * follow.
   */
  resume(corruption: LogCorruption | null): void {
    this.#loss ??= corruption
    if (this.#loss !== null) this.#restoreOrWait(this.#loss)
    else if (this.#persister.hasFailed) this.#persister.resume()
  }

  /** Call after the Raft core has run: a snapshot install may have ended, or peers may have filled the gap. */
  afterRun(): void {
    if (this.#loss !== null) this.#restoreOrWait(this.#loss)
    // Never mark the log repaired while a rewrite is pending.
    if (this.#loss === null) this.#endIfFilled()
  }

  #restoreOrWait(loss: LogCorruption): void {
    const written = this.#raft.written()
    // The snapshot's record must not be written first. Alone in the WAL, it would look like an intact log without the vote.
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
      this.#isCorruptionKnown = false
    })
    if (this.isReturning) return
    this.#logger.warning('the corrupt log was repaired from peers', {
      group: this.#group,
      last: this.#raft.lastIndex,
    })
  }
}
