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
import { lostLog } from '../lifecycle/lost-groups.ts'
import type { Persister } from './persister.ts'
import { RepairReporter } from './repair-report.ts'

const ALL_LOST = { ...UNKNOWN_PLACE, isVoteLost: true, detail: 'no record of the group is left' }

export class LogRepair {
  /** True if the replica is only catching up after it moved back to this node, so the repair is not reported as corruption. */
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
  /** A WAL loss whose records have yet to be rewritten from memory. The rewrite waits while a snapshot is being installed. */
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
    // During a repair the log is always marked corrupt, so check whether it has lost further records.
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

  /**
   * Whether the WAL still holds the last persisted entry. Compares both index and term, because a loss may expose
   * overwritten entries. If that entry matches, all earlier ones do (Raft §5.3).
   */
  #holdsLastPersisted({ base, entries }: RecoveredGroup): boolean {
    const { persistedIndex } = this.#raft.status()
    // A base beyond the persisted index is valid only if it is applied, which means that it belongs to a snapshot that was just
    // written. Otherwise the loss has exposed a base from before the replica was reset.
    if (persistedIndex < base.index) return base.index <= this.#raft.appliedIndex
    const shown = persistedIndex === base.index ? base : entries[persistedIndex - base.index - 1]
    // The terms of entries below an accepted snapshot are not in memory.
    const term = this.#raft.termAt(persistedIndex)
    return shown !== undefined && (term === null || term === shown.term)
  }

  /**
   * Call after the WAL was reopened, with this group's corruption. Rewrites the whole log even if corruption was already
   * known, because a further loss may have exposed an older base, term or entry that is inconsistent with the pending
   * appends.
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
    // A snapshot is being installed, so suspend appends until the log can be rewritten. If the snapshot's base record were
    // written first, the WAL would appear to hold an intact log that has no vote.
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
