/** Read-only verification of stored backups. */

import type { ByteString } from '../../../base/bytes.ts'
import { StateHash } from '../../../base/hash64.ts'
import { backupError } from '../objects/backup-error.ts'
import { chunkObject, fetchChunk } from '../objects/chunk.ts'
import { type RunSource, readList, readState } from '../objects/run-reader.ts'
import type { Run } from '../objects/run-records.ts'
import { objectsUnder } from '../objects/store-prefix.ts'
import { manifestObject } from './backup-objects.ts'
import type { GroupBackup, Manifest } from './manifest.ts'

/** Checks that every object of the run exists and has its size. For an intact run, that normally takes only a listing. */
export async function checkStored(source: RunSource, run: Run): Promise<void> {
  const { store } = source
  const prefix = chunkObject(run.id, '')
  let [objects, storedBytes] = [0, 0]
  for await (const { sizeBytes } of objectsUnder(store, prefix)) {
    objects += 1
    storedBytes += sizeBytes
  }
  if (objects === run.pieces + 1 && storedBytes === run.storedBytes) return
  // The totals also differ if equal chunks share an object, or if the listing is stale. Only a read proves damage.
  const sizes = new Map<string, number>()
  for await (const { name, sizeBytes } of objectsUnder(store, prefix)) sizes.set(name, sizeBytes)
  for (const chunk of await readList(source, run))
    if (sizes.get(chunkObject(run.id, chunk.hash)) !== chunk.storedBytes)
      await fetchChunk(store, run.id, chunk)
}

/** Merges the group's runs and checks that the records match the saved state's digest and count. */
export async function verifyState(
  source: RunSource,
  manifest: Manifest,
  group: GroupBackup,
  partitionOf: (key: ByteString) => number,
): Promise<void> {
  const hash = new StateHash()
  let records = 0
  for await (const batch of readState(source, group.runs)) {
    for (const { key, value } of batch) hash.add(partitionOf(key), key, value)
    records += batch.length
  }
  checkState(source, manifest, group, { digest: hash.digest(), records })
}

export function checkState(
  { store }: RunSource,
  { name }: Manifest,
  group: GroupBackup,
  found: { readonly digest: string; readonly records: number },
): void {
  if (found.digest === group.digest && found.records === group.records) return
  throw backupError.damaged(
    store.location,
    manifestObject(name),
    `group ${group.group} has ${found.records} records with hash ${found.digest}; expected ${group.records} with ${group.digest}`,
  )
}
