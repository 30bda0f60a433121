/** Keeps a standby on its primary's history while that history branches (docs/internals/design/backups.md#succession). */
import { toStorageError } from '../../base/errors/errors.ts'
import { listBackups } from '../../server/backup/format/backup-objects.ts'
import { describeChoices, successorWarnings } from '../../server/backup/format/lineage.ts'
import { headsOf, primaryOf, readFamily } from '../../server/backup/format/succession.ts'
import type { RunSource } from '../../server/backup/objects/run-reader.ts'
import type { Standby } from '../../server/backup/restore/standby.ts'
import type { Followed } from './standby-record.ts'

export class PrimaryTracker {
  readonly #source: RunSource
  readonly #standby: Standby
  readonly #followed: Followed
  /** Why the standby may lack the primary's writes, as of the last listing. It outlasts an outage of the store. */
  #doubt: string | null = null
  #warnings = ''

  constructor(source: RunSource, standby: Standby, followed: Followed) {
    this.#source = source
    this.#standby = standby
    this.#followed = followed
  }

  get warnings(): string {
    return this.#warnings
  }

  /** Moves the standby to the history `wanted`, or else to the primary's. */
  async update(wanted?: string): Promise<void> {
    const { dismissed = [], isExplicit = false } = this.#followed
    const { clusterId } = this.#standby
    const backups = await listBackups(this.#source.store)
    const family = (await readFamily(this.#source, backups, clusterId)).filter(
      ({ id }) => !dismissed.includes(id),
    )
    const { id, isAmbiguous } = primaryOf(family, clusterId)
    const heads = headsOf(family).map((one) => one.id)
    this.#doubt =
      isAmbiguous && !isExplicit
        ? `the primary's history has branched; choose ${describeChoices(backups, heads)}`
        : null
    try {
      await this.#standby.follow(wanted ?? id)
    } catch (error) {
      // The move succeeded, and `catchUp` repeats the replay.
      if (this.#standby.clusterId !== clusterId) throw error
      // A test copy with another key or release must not stop the standby.
      this.#doubt = `cannot follow cluster ${wanted ?? id}: ${toStorageError(error).message}; --cluster ${clusterId} promotes what the standby has`
    }
    this.#warnings = successorWarnings(backups, this.#standby.clusterId)
  }

  /** Why the standby must not be promoted, or null. */
  refusal(wanted?: string): string | null {
    if (wanted === this.#standby.clusterId) return null
    return this.#doubt ?? (wanted === undefined ? null : `cannot read cluster ${wanted} from the store`)
  }
}
