/**
 * The `proof` object of a backup location records when stored objects were last read, and which were found missing or corrupt
 * (docs/internals/formats/backup.md, "Proof"). The control leader, a backup, `backup verify` and `backup delete` write it, by compare-and-swap.
 *
 * Failure model: no restore depends on the record. A missing or corrupt one counts as empty, so objects look older than they are,
 * and the next reading finds their damage again.
 */
import type { Buffer } from 'node:buffer'
import { StorageError } from '../../../base/errors/errors.ts'
import { FORMAT_VERSIONS } from '../../../base/format-versions.ts'
import { isCount, isString, listOf, objectWith, optional, recordOf } from '../../../base/json/json-shape.ts'
import type { ObjectStore, PutCondition } from '../../../env/object-store.ts'
import { frameManifest, unframeManifest } from '../objects/manifest-frame.ts'
import type { Run } from '../objects/run-records.ts'
import { listBackups, manifestObject } from './backup-objects.ts'
import { type Manifest, referencedRuns } from './manifest.ts'
import type { ManifestCache } from './manifest-cache.ts'
import type { StoredBackup } from './retention-rules.ts'

export const PROOF_OBJECT = 'proof'
/** A writer gives up after this many conflicts with other writers. */
const ATTEMPTS_MAX = 5
/** The record keeps the most recently found damage. */
const DAMAGE_MAX = 1_000
/** The record keeps the names of the most recently deleted backups. */
const DELETED_MAX = 10_000
/** A reading that is dated further ahead than this was made under a wrong clock, and proves nothing about the present. */
const CLOCK_SKEW_MS_MAX = 60_000

export type Damage = { readonly object: string; readonly message: string; readonly foundMs: number }

export type Reading = {
  /** When the last complete reading began. */
  readonly readMs?: number
  /** A reading that began at `startMs`, and has checked the first `objects`. */
  readonly partial?: { readonly startMs: number; readonly objects: number }
}

export type ProofRecord = {
  /** Keyed by `runs/RUN` for a run, and by `backups/NAME` for the archive objects that follow that backup. */
  readonly readings: Readonly<Record<string, Reading>>
  /** Oldest first. */
  readonly damage: readonly Damage[]
  /** The backups that `backup delete` has removed, so that the cluster does not report them as lost. */
  readonly deleted?: readonly string[]
}

/** What a reader of the store has learned. */
export type Findings = Partial<ProofRecord> & {
  /** The subjects (see `subjectOf`) that were read completely. Their recorded damage has been repaired. */
  readonly intact?: readonly string[]
}

export const NO_PROOF: ProofRecord = { readings: {}, damage: [] }

export function runSubject({ id }: Run): string {
  return `runs/${id}`
}

export function archiveSubject(clusterId: string): string {
  return `log/${clusterId}`
}

/** The run, manifest or archive to which an object belongs. */
export function subjectOf(object: string): string {
  return object
    .replace(/^log-overflow\//, 'log/')
    .split('/', 2)
    .join('/')
}

/** Converts a `backupDamaged` error, and rethrows any other. `object` stands in if the error names none. */
export function damageOf(error: unknown, object: string, foundMs: number): Damage {
  if (!(error instanceof StorageError) || error.name !== 'backupDamaged') throw error
  const named = error.context['object']
  return { object: typeof named === 'string' ? named : object, message: error.message, foundMs }
}

/**
 * Returns the damage that prevents a restore of each backup, by name. A damaged index file prevents none. If the runs of a backup do not
 * add up to its state hash, its manifest is recorded as damaged, and the later backups of its chain inherit the fault.
 */
export function damageByBackup(
  backups: readonly StoredBackup[],
  { damage }: ProofRecord,
): ReadonlyMap<string, Damage> {
  const bySubject = new Map(damage.map((one) => [subjectOf(one.object), one]))
  const byChain = new Map<string, Damage>()
  const found = new Map<string, Damage>()
  for (const { name, manifest } of damage.length === 0 ? [] : backups) {
    const chain = `${manifest?.clusterId} ${manifest?.fullMs}`
    const own = bySubject.get(manifestObject(name))
    if (own !== undefined && manifest !== null) byChain.set(chain, own)
    const runs = (manifest?.groups ?? []).flatMap((group) => group.runs)
    const cause =
      own ?? byChain.get(chain) ?? runs.map((run) => bySubject.get(runSubject(run))).find((one) => one)
    if (cause !== undefined) found.set(name, cause)
  }
  return found
}

/** Sets `isDamaged`, which the retention rules need. */
export function markDamaged(backups: readonly StoredBackup[], record: ProofRecord): readonly StoredBackup[] {
  const damaged = damageByBackup(backups, record)
  return backups.map((backup) => ({ ...backup, isDamaged: damaged.has(backup.name) }))
}

export function isRunDamaged({ damage }: ProofRecord, run: Run): boolean {
  return damage.some(({ object }) => subjectOf(object) === runSubject(run))
}

/** The latest of `timesMs` that is not in the future; 0 if there is none. */
export function latestReadMs(nowMs: number, ...timesMs: readonly (number | undefined)[]): number {
  return Math.max(0, ...timesMs.map((timeMs = 0) => (timeMs <= nowMs + CLOCK_SKEW_MS_MAX ? timeMs : 0)))
}

/** When a run of this backup was last read completely; 0 if never. */
export function readMsOf(run: Run, manifest: Manifest, record: ProofRecord, nowMs: number): number {
  // Releases before 0.11 date no run. They read each one back when they wrote it, which was after their full backup began.
  const writtenMs = manifest.verified === 'none' ? 0 : manifest.fullMs
  return latestReadMs(nowMs, run.readMs ?? writtenMs, record.readings[runSubject(run)]?.readMs)
}

/** The time since which every object with records of the backup has been read; 0 if one has never been. */
export function provenMsOf(manifest: Manifest, record: ProofRecord, nowMs: number): number {
  const runs = manifest.groups.flatMap((group) => group.runs)
  return runs.reduce((oldestMs, run) => Math.min(oldestMs, readMsOf(run, manifest, record, nowMs)), nowMs)
}

export async function readProof(store: ObjectStore): Promise<ProofRecord> {
  return (await readVersioned(store)).record
}

/** Adds the findings to the record, drops what concerns deleted backups, and returns the result. */
export async function recordFindings(
  store: ObjectStore,
  findings: Findings,
  cache?: ManifestCache,
): Promise<ProofRecord> {
  for (let attempt = 1; ; attempt++) {
    const { record, condition } = await readVersioned(store)
    // List after the read, so that every backup which the record mentions is listed unless it was deleted.
    const next = withoutDeleted(withFindings(record, findings), await listBackups(store, cache))
    const bytes = frameManifest(JSON.stringify({ format: FORMAT_VERSIONS.backupProof, ...next }), null)
    try {
      await store.put(PROOF_OBJECT, bytes, condition)
      return next
    } catch (error) {
      // Adding the same findings twice changes nothing, so a write with an unknown outcome is repeated too.
      const isConflict = ['objectExists', 'objectChanged', 'outcomeUnknown'].includes((error as Error).name)
      if (!isConflict || attempt === ATTEMPTS_MAX) throw error
    }
  }
}

export function withFindings(record: ProofRecord, findings: Findings): ProofRecord {
  const { readings, damage = [], intact } = findings
  const deleted = [...(record.deleted ?? []), ...(findings.deleted ?? [])].slice(-DELETED_MAX)
  const repaired = new Set(intact)
  const known = record.damage.filter(({ object }) => !repaired.has(subjectOf(object)))
  const added = damage.filter(({ object }) => !known.some((one) => one.object === object))
  return {
    readings: { ...record.readings, ...readings },
    damage: [...known, ...added].slice(-DAMAGE_MAX),
    ...(deleted.length > 0 && { deleted }),
  }
}

function withoutDeleted(record: ProofRecord, backups: readonly StoredBackup[]): ProofRecord {
  const { readings, damage } = record
  const subjects = new Set<string>()
  for (const { name, manifest } of backups) {
    subjects.add(manifestObject(name))
    if (manifest === null) continue
    subjects.add(archiveSubject(manifest.clusterId))
    for (const run of referencedRuns(manifest)) subjects.add(runSubject(run))
  }
  return {
    ...record,
    readings: Object.fromEntries(Object.entries(readings).filter(([subject]) => subjects.has(subject))),
    damage: damage.filter(({ object }) => subjects.has(subjectOf(object))),
  }
}

/** `condition` holds while the record is unchanged. */
async function readVersioned(
  store: ObjectStore,
): Promise<{ readonly record: ProofRecord; readonly condition: PutCondition }> {
  const found = await store.head(PROOF_OBJECT)
  if (found === null) return { record: NO_PROOF, condition: { kind: 'ifAbsent' } }
  const bytes = await store.get(PROOF_OBJECT)
  return { record: decodeProof(bytes), condition: { kind: 'ifVersion', version: found.version } }
}

class CorruptProof extends Error {}

function decodeProof(bytes: Buffer): ProofRecord {
  try {
    const stored = unframeManifest(bytes, JSON.parse, (detail) => new CorruptProof(detail))
    if (!isProof(stored)) return NO_PROOF
    const { readings, damage, deleted } = stored as ProofRecord
    return { readings, damage, ...(deleted && { deleted }) }
  } catch (error) {
    if (error instanceof CorruptProof) return NO_PROOF
    throw error
  }
}

const isProof = objectWith({
  format: (format) => format === FORMAT_VERSIONS.backupProof,
  readings: recordOf(
    objectWith({
      readMs: optional(isCount),
      partial: optional(objectWith({ startMs: isCount, objects: isCount })),
    }),
  ),
  damage: listOf(objectWith({ object: isString, message: isString, foundMs: isCount })),
  deleted: optional(listOf(isString)),
})
