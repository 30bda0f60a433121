/**
 * A warm standby: a restore that keeps replaying the archive, and is finished only at its promotion.
 *
 * Failure model: a failed `catchUp` can be repeated. If it left an object partly applied, the next one starts from a backup.
 */
import { Archive } from '../../storage/archive/archive.ts'
import type { StoredHeader } from '../../storage/archive/archive-object.ts'
import { listBackups, readManifest } from '../../storage/backup/backup-objects.ts'
import { checkKey } from '../../storage/backup/manifest.ts'
import { manifestsOf } from '../../storage/backup/retention.ts'
import type { RunSource } from '../../storage/objects/run-reader.ts'
import type { RestoredState } from '../backup/restored-state.ts'
import { refuseNewerBackup } from '../backup/saved-state.ts'
import { planReplay } from './replay-plan.ts'

/**
 * The number of existence checks for new objects before the standby lists the archive instead. Object stores charge about
 * ten times more for a listing than for such a check.
 */
const PROBES_MAX = 4
const NOW = Number.POSITIVE_INFINITY

export class Standby {
  readonly #source: RunSource
  readonly #archive: Archive
  readonly #state: RestoredState
  /** The restore point that the state has reached, or has since moved past. */
  #point: StoredHeader | null = null

  constructor(source: RunSource, clusterId: string, state: RestoredState) {
    this.#source = source
    this.#archive = new Archive(source, clusterId)
    this.#state = state
  }

  /** The time that a promotion would restore. Null while the state is not at a restore point. */
  get reachedMs(): number | null {
    const point = this.#point
    const sequence = this.#state.replayed?.sequence ?? point?.sequence
    return point !== null && this.#state.isIntact && sequence === point.sequence ? point.timeMs : null
  }

  /** Advances to the archive's latest restore point. */
  async catchUp(): Promise<void> {
    const known = this.#state.isIntact ? this.#point : null
    if (known === null) return this.#reload(null)
    // Reload unless the last replayed object is still in the store, unchanged. If it is, no later object has expired, because
    // retention deletes the oldest objects first. If the store lost it, the archiver may have reused its sequence number.
    if ((await this.#archive.intactHeader(known.sequence))?.hash !== known.hash) return this.#reload(null)
    let last = known.sequence
    while (last - known.sequence < PROBES_MAX && (await this.#archive.has(last + 1))) last += 1
    if (last === known.sequence) return
    if (last - known.sequence === PROBES_MAX) last = (await this.#archive.bounds(last - 1))?.last ?? last
    const since = { first: known.sequence + 1, last }
    const end = await this.#archive.findLast(since, ({ chain }) => chain.sequence === known.chain.sequence)
    if (end !== null && end.restorePoint > known.sequence) {
      const point = await this.#archive.header(end.restorePoint)
      const groups = point.groups.map(({ group }) => group)
      await this.#state.replay({
        first: since.first,
        point: point.sequence,
        last: point.sequence,
        untilMs: NOW,
        groups,
      })
      this.#point = point
    }
    if (end?.sequence !== last) await this.#reload(known.chain.sequence)
  }

  /**
   * Loads the newest restorable chain, unless that is still the chain `current`. After a gap, the next chain is not
   * restorable until it has a backup.
   */
  async #reload(current: number | null): Promise<void> {
    const { store, codec } = this.#source
    const backups = manifestsOf(await listBackups(store), this.#archive.clusterId)
    const plan = await planReplay(this.#archive, backups, NOW)
    if (plan === null) return
    const point = await this.#archive.header(plan.replay.point)
    if (point.chain.sequence === current) return
    const { manifest, bytes } = await readManifest(store, plan.manifest.name)
    checkKey(manifest, bytes, codec.key)
    refuseNewerBackup(manifest)
    this.#point = null
    await this.#state.load(manifest)
    await this.#state.replay(plan.replay)
    this.#point = point
  }
}
