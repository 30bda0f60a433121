/**
 * A warm standby: a restore that keeps replaying the archive, and is finished only at its promotion.
 *
 * Failure model: a failed `catchUp` can be repeated. If it left an object partly applied, the next one starts from a backup.
 */

import { StorageError, storageError } from '../../../base/errors/errors.ts'
import { Archive } from '../format/archive.ts'
import { type StoredHeader, sequenceOf } from '../format/archive-object.ts'
import { listBackups, manifestObject, readManifest } from '../format/backup-objects.ts'
import { newestBackup } from '../format/backup-order.ts'
import type { Manifest } from '../format/manifest.ts'
import { checkKey } from '../format/manifest.ts'
import { type Damage, damageByBackup, damageOf, NO_PROOF } from '../format/proof-record.ts'
import { manifestsOf } from '../format/retention-rules.ts'
import { refuseNewerBackup } from '../format/saved-state.ts'
import { type RunSource, verifyRuns } from '../objects/run-reader.ts'
import { findEndAfter, POLLS_PER_LISTING } from './follow-archive.ts'
import { firstPlan } from './plan-restores.ts'
import { firstNeeded, isBaseOf, lacksCut, type RestorePlan, replayTo } from './replay-plan.ts'
import { hasFailedCut } from './require-cut.ts'
import { listPeriods } from './restorable-periods.ts'
import type { RestoredState } from './restored-state.ts'

const NOW = Number.POSITIVE_INFINITY

export class Standby {
  readonly #source: RunSource
  #archive: Archive
  readonly #state: RestoredState
  /** The restore point that the state has reached, or has since moved past. */
  #point: StoredHeader | null = null
  /** The loaded backup, if the state is that backup alone. */
  #backup: Manifest | null = null
  /** The error of a damaged object that no backup lets the standby skip yet. */
  #damage: StorageError | null = null
  /** The errors of the backups that could not be loaded. Each rules out every backup that needs the same object. */
  #backupDamage: readonly (Damage & { readonly error: StorageError })[] = []
  #idlePolls = 0

  constructor(source: RunSource, clusterId: string, state: RestoredState) {
    this.#source = source
    this.#archive = new Archive(source, clusterId)
    this.#state = state
  }

  get clusterId(): string {
    return this.#archive.clusterId
  }

  /** Moves to another history. Keeps the current state if that history's backup is unusable. */
  async follow(clusterId: string): Promise<void> {
    if (clusterId === this.clusterId) return
    const archive = new Archive(this.#source, clusterId)
    const plan = await this.#withSoundBackup(async () => {
      const found = await this.#plan(clusterId)
      if (found === null) throw storageError('backupNotFound', { message: 'it has no intact backup' })
      await this.#load(found.manifest)
      return found
    })
    this.#archive = archive
    this.#damage = null
    if (plan.replay === null) this.#backup = plan.manifest
    else await this.#replay(plan.replay.first, await archive.header(plan.replay.point))
  }

  /** The time that a promotion would restore. Null while the state is not at a restore point. */
  get reachedMs(): number | null {
    if (this.#backup !== null) return this.#backup.madeMs
    const point = this.#point
    const sequence = this.#state.replayed?.sequence ?? point?.sequence
    return point !== null && this.#state.isIntact && sequence === point.sequence ? point.timeMs : null
  }

  /** Whether a promotion would restore a state that is not a consistent cut. */
  get lacksCut(): boolean {
    const saved = this.#backup ?? this.#point
    return saved !== null && lacksCut(saved)
  }

  /** Whether that is because a cut has failed. A promotion then needs the operator's consent. */
  get hasFailedCut(): boolean {
    const saved = this.#backup ?? this.#point
    return saved !== null && hasFailedCut(saved)
  }

  /**
   * Advances to the latest restorable state. Fails with `backupDamaged` if that is before the end of the archive. The
   * `isFinal` call before a promotion skips no check.
   */
  async catchUp(isFinal = false): Promise<void> {
    const lists = ++this.#idlePolls % POLLS_PER_LISTING === 0 || isFinal
    // The operator may have put a damaged object back, which matters only while it keeps the standby behind.
    if (lists && (await this.#findSkippedBackup()) !== null) this.#backupDamage = []
    await this.#withSoundBackup(() => this.#catchUp(lists, isFinal))
    const skipped = await this.#findSkippedBackup()
    if (skipped !== null) throw skipped
  }

  async #catchUp(lists: boolean, isFinal: boolean): Promise<void> {
    if (this.#damage !== null && !lists) throw this.#damage
    try {
      if (this.#damage === null) await this.#advance(lists)
      if (this.#damage !== null && !(await this.#skipDamage(this.#damage))) throw this.#damage
    } catch (error) {
      if (!(error instanceof StorageError) || error.name !== 'backupDamaged') throw error
      if (error === this.#damage || error === this.#backupDamage.at(-1)?.error) throw error
      this.#damage = error
      if (!(await this.#skipDamage(error))) throw error
    }
    this.#damage = null
    if (isFinal) await this.#loadNewerBackup()
  }

  async #advance(lists: boolean): Promise<void> {
    const known = this.#state.isIntact ? this.#point : null
    if (known === null) return this.#reload(null)
    const last = await findEndAfter(this.#archive, known, lists)
    if (last === null) return this.#reload(null)
    if (last <= known.sequence) return
    const since = { first: known.sequence + 1, last }
    const end = await this.#archive.findLast(since, ({ chain }) => chain.sequence === known.chain.sequence)
    if (end !== null && end.restorePoint > known.sequence)
      await this.#replay(since.first, await this.#archive.header(end.restorePoint))
    if (end?.sequence === last) return
    // Throws if the chain ends because its next object is damaged.
    await this.#archive.header((end ?? known).sequence + 1)
    await this.#reload(known.chain.sequence)
  }

  /**
   * Loads the newest restorable chain, unless that is still the chain `current`. After a gap, the next chain is not
   * restorable until it has a backup.
   */
  async #reload(current: number | null): Promise<void> {
    const plan = await this.#plan(this.clusterId, 'always')
    if (!plan?.replay) return
    const point = await this.#archive.header(plan.replay.point)
    if (point.chain.sequence === current || this.#isAhead(point)) return
    // Keep the current state unless its replacement can be restored.
    const [damaged] =
      this.reachedMs === null ? [] : await this.#archive.findDamaged(plan.replay, Number.POSITIVE_INFINITY)
    if (damaged !== undefined) throw this.#archive.corrupt(damaged, 'it is missing or truncated')
    await this.#load(plan.manifest)
    await this.#replay(plan.replay.first, point)
  }

  /** Moves to the end of the newest undamaged period. Returns whether that leaves all damage behind. */
  async #skipDamage(damage: StorageError): Promise<boolean> {
    const bounds = await this.#archive.bounds()
    const damaged = bounds === null ? [] : [...(await this.#archive.findDamaged(bounds))]
    // `findDamaged` reads no contents, so read the object that failed again: it may have been repaired.
    const { object } = damage.context
    const failed = typeof object === 'string' ? sequenceOf(object) : 0
    if (failed > 0 && !(await this.#isReadable(failed))) damaged.push(failed)
    damaged.sort((left, right) => left - right)
    const backups = await this.#backups()
    const period = (await listPeriods(this.#archive, backups, damaged)).at(-1)
    const point = period && (await this.#archive.header(period.objects.last))
    if (
      period &&
      point &&
      !this.#isAhead(point) &&
      (this.reachedMs === null || point.hash !== this.#point?.hash)
    ) {
      const base =
        backups.findLast((one) => one.madeMs <= period.untilMs && isBaseOf(one, point)) ?? period.base
      const first = await firstNeeded(this.#archive, period.objects, base)
      await this.#load(first === null ? period.base : base)
      await this.#replay(first ?? period.objects.first + 1, point)
    }
    if (point !== undefined && damaged.every((sequence) => sequence < point.sequence)) return true
    await this.#loadNewerBackup()
    return false
  }

  async #isReadable(sequence: number): Promise<boolean> {
    try {
      await this.#archive.fetch(sequence)
      return true
    } catch (error) {
      if (error instanceof StorageError && error.name === 'backupDamaged') return false
      throw error
    }
  }

  /** Loads the newest backup if it has writes that the archive could not supply. */
  async #loadNewerBackup(): Promise<void> {
    const newest = newestBackup(await this.#backups(), NOW)
    if (newest === undefined || !this.#lacksWritesOf(newest)) return
    await this.#load(newest)
    this.#backup = newest
  }

  /** The standby may have replayed objects that the store has since lost. */
  #isAhead(point: StoredHeader): boolean {
    const followsClockJump = this.#point !== null && (point.clockJump ?? 0) > this.#point.sequence
    return !followsClockJump && (this.reachedMs ?? 0) > point.timeMs
  }

  /** A standby follows as far as it can, and `catchUp` reports the writes that it then lacks. */
  async #plan(history: string, replays?: 'always'): Promise<RestorePlan | null> {
    const goal = { history, acceptedLoss: 'ofFailedPlans', replays, found: this.#backupDamage } as const
    // Only the state at the promotion needs a cut.
    return firstPlan(this.#source, await listBackups(this.#source.store), {
      ...goal,
      allowsInconsistent: true,
    })
  }

  /** Omits the backups that are known to be damaged. */
  async #backups(): Promise<readonly Manifest[]> {
    const stored = await listBackups(this.#source.store)
    const damaged = damageByBackup(stored, { ...NO_PROOF, damage: this.#backupDamage })
    return manifestsOf(stored, this.clusterId).filter(({ name }) => !damaged.has(name))
  }

  /** Repeats `work` for as long as it finds a further damaged backup, which its next run then omits. */
  async #withSoundBackup<Result>(work: () => Promise<Result>): Promise<Result> {
    for (;;) {
      const known = this.#backupDamage.length
      try {
        return await work()
      } catch (error) {
        if (this.#backupDamage.length === known) throw error
      }
    }
  }

  /** The error of a damaged backup that has writes which the standby lacks. If there is none, forgets all damage. */
  async #findSkippedBackup(): Promise<StorageError | null> {
    if (this.#backupDamage.length === 0) return null
    const stored = await listBackups(this.#source.store)
    const damaged = damageByBackup(stored, { ...NO_PROOF, damage: this.#backupDamage })
    const skipped = manifestsOf(stored, this.clusterId).findLast(
      (one) => damaged.has(one.name) && this.#lacksWritesOf(one),
    )
    const error = this.#backupDamage.find((one) => one === damaged.get(skipped?.name ?? ''))?.error ?? null
    if (error === null) this.#backupDamage = []
    return error
  }

  #lacksWritesOf(backup: Manifest): boolean {
    if (backup.madeMs <= (this.reachedMs ?? 0)) return false
    return this.reachedMs === null || this.#point === null || !isBaseOf(backup, this.#point)
  }

  async #load(backup: Manifest): Promise<void> {
    try {
      await this.#replaceState(backup)
    } catch (error) {
      const damage = damageOf(error, manifestObject(backup.name), 0)
      // Damage that is already known did not rule this backup out, so another run would fail in the same way.
      if (!this.#backupDamage.some(({ object }) => object === damage.object))
        this.#backupDamage = [...this.#backupDamage, { ...damage, error: error as StorageError }]
      throw error
    }
  }

  async #replaceState({ name }: Manifest): Promise<void> {
    const { manifest, bytes } = await readManifest(this.#source.store, name)
    checkKey(manifest, bytes, this.#source.codec.key)
    refuseNewerBackup(manifest)
    // Do not give up a usable state for a corrupt backup.
    if (this.reachedMs !== null)
      await verifyRuns(
        this.#source,
        manifest.groups.flatMap(({ runs }) => runs),
        async () => undefined,
      )
    this.#point = null
    this.#backup = null
    await this.#state.load(manifest)
  }

  async #replay(first: number, point: StoredHeader): Promise<void> {
    await this.#state.replay(replayTo(point, first))
    this.#point = point
    this.#idlePolls = 0
  }
}
