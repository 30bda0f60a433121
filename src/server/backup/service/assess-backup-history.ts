/** Derives the state of one history's proof from the store. The control leader and `backup list` report the same result. */
import { Archive, type Bounds } from '../format/archive.ts'
import { sequenceOf } from '../format/archive-object.ts'
import { manifestObject } from '../format/backup-objects.ts'
import { newestBackup } from '../format/backup-order.ts'
import { indexFilesOf, type Manifest } from '../format/manifest.ts'
import {
  archiveSubject,
  type Damage,
  damageByBackup,
  latestReadMs,
  type ProofRecord,
  provenMsOf,
  runSubject,
  subjectOf,
} from '../format/proof-record.ts'
import { manifestsOf, type StoredBackup } from '../format/retention-rules.ts'
import type { RunSource } from '../objects/run-reader.ts'
import { firstNeeded, isInChain } from '../restore/replay-plan.ts'

export type Assessment = {
  readonly newest: Manifest
  /** The archive objects that a restore replays on the newest backup; null if there are none. */
  readonly tail: Bounds | null
  /** Since this time, every object of the newest backup has been read, and every one of `tail` read or written. 0 if one never was. */
  readonly provenMs: number
  /** Whether a restore of the present would fail, or would have to fall back to an earlier backup. */
  readonly isDamaged: boolean
  /** The number of retained backups that cannot be restored. */
  readonly damagedBackups: number
  /** The latest damage that was found in a retained backup, index file or archive object. */
  readonly damage: Damage | null
  /** Corrupt manifests that the proof record lacks. */
  readonly unrecorded: readonly Damage[]
}

/** Null if the history has no readable backup. */
export async function assessHistory(
  source: RunSource,
  { backups, record }: { readonly backups: readonly StoredBackup[]; readonly record: ProofRecord },
  id: string,
  nowMs: number,
): Promise<Assessment | null> {
  const newest = newestBackup(manifestsOf(backups, id), Number.POSITIVE_INFINITY)
  if (newest === undefined) return null
  // A corrupt manifest does not say whose it is, so every history counts it.
  const own = backups.filter(({ manifest }) => (manifest?.clusterId ?? id) === id)
  const recorded = damageByBackup(own, record)
  const unreadable = own.filter(({ manifest }) => manifest === null)
  const unrecorded = unreadable
    .filter(({ name }) => !recorded.has(name))
    .map(({ name }) => manifestObject(name))
    .map((object) => ({
      object,
      message: `${object} in ${source.store.location} is corrupt`,
      foundMs: nowMs,
    }))
  const archive = new Archive(source, id)
  const bounds = await archive.bounds()
  const tail = bounds && (await tailOf(archive, bounds, newest))
  const inArchive = (range: Bounds | null): readonly Damage[] =>
    record.damage.filter(
      ({ object }) => subjectOf(object) === archiveSubject(id) && range && sequenceOf(object) >= range.first,
    )
  const found = [...inIndexFiles(own, record), ...recorded.values(), ...unrecorded, ...inArchive(bounds)]
  return {
    newest,
    tail,
    provenMs: Math.min(provenMsOf(newest, record, nowMs), tail ? tailReadMs(newest, record, nowMs) : nowMs),
    isDamaged:
      recorded.has(newest.name) ||
      inArchive(tail).length > 0 ||
      unreadable.some(({ madeMs }) => madeMs > newest.madeMs && madeMs <= nowMs),
    damagedBackups: recorded.size + unrecorded.length,
    damage: found.toSorted((left, right) => left.foundMs - right.foundMs).at(-1) ?? null,
    unrecorded,
  }
}

/** This damage prevents no restore, but shows that the store loses objects. */
function inIndexFiles(backups: readonly StoredBackup[], { damage }: ProofRecord): readonly Damage[] {
  if (damage.length === 0) return []
  const files = backups.flatMap(({ manifest }) => indexFilesOf(manifest ?? {}))
  const subjects = new Set(files.map(({ run }) => runSubject(run)))
  return damage.filter(({ object }) => subjects.has(subjectOf(object)))
}

/** The archive objects after a backup were all written after it, or have been read since. */
export function tailReadMs({ name, madeMs }: Manifest, record: ProofRecord, nowMs: number): number {
  return latestReadMs(nowMs, madeMs, record.readings[manifestObject(name)]?.readMs)
}

async function tailOf(archive: Archive, bounds: Bounds, newest: Manifest): Promise<Bounds | null> {
  // The archiver itself replaces a chain whose last header is corrupt, or that has no backup.
  const head = await archive.intactHeader(bounds.last)
  const first = head !== null && isInChain(newest, head) ? await firstNeeded(archive, bounds, newest) : null
  return first === null || first > bounds.last ? null : { first, last: bounds.last }
}
