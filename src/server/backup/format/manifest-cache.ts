/**
 * The manifests that a node has read, so that listing a location again reads only the new ones. A week of backups at an interval of
 * five minutes has 2,016 manifests, and every backup lists them several times.
 *
 * A manifest is never rewritten, and an entry counts only while the listing shows the same object version. Corruption at rest does not
 * change the version, so a caller that must know the stored bytes calls `forget` first.
 */
import { isDeepStrictEqual } from 'node:util'
import { indexFilesOf, type Manifest } from './manifest.ts'
import type { StoredBackup } from './retention-rules.ts'

export class ManifestCache {
  readonly #entries = new Map<string, { readonly version: string; readonly backup: StoredBackup }>()
  #latest: Manifest | null = null

  /** Splits a listing into the cached backups and the names of the others. Drops the entries that it lacks. */
  select(versions: ReadonlyMap<string, string>): { backups: StoredBackup[]; unknown: string[] } {
    for (const [name, { version }] of this.#entries) if (versions.get(name) !== version) this.forget(name)
    return {
      backups: [...this.#entries.values()].map(({ backup }) => backup),
      unknown: [...versions.keys()].filter((name) => !this.#entries.has(name)),
    }
  }

  /** Returns an equal backup. An unreadable manifest is not cached, because the operator may repair it. */
  add(backup: StoredBackup, version: string): StoredBackup {
    if (backup.manifest === null) return backup
    this.#latest = shareRuns(backup.manifest, this.#latest)
    const shared = { ...backup, manifest: this.#latest }
    this.#entries.set(backup.name, { version, backup: shared })
    return shared
  }

  forget(name: string): void {
    this.#entries.delete(name)
  }
}

/** Consecutive backups list nearly the same runs and index files. Reusing those objects keeps an entry small. */
function shareRuns(manifest: Manifest, previous: Manifest | null): Manifest {
  if (previous === null) return manifest
  const runs = new Map(previous.groups.flatMap((group) => group.runs).map((run) => [run.id, run]))
  const files = new Map(indexFilesOf(previous).map((file) => [file.run.id, file]))
  const share = <Item>(item: Item, known: Item | undefined): Item =>
    isDeepStrictEqual(item, known) ? (known as Item) : item
  return {
    ...manifest,
    groups: manifest.groups.map((group) => ({
      ...group,
      runs: group.runs.map((run) => share(run, runs.get(run.id))),
    })),
    ...(manifest.indexFiles !== undefined && {
      indexFiles: indexFilesOf(manifest).map((file) => share(file, files.get(file.run.id))),
    }),
  }
}
