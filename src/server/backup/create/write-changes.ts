/**
 * Writes a group's incremental run from a list of changed keys, without reading the other records. The key file supplies their
 * terms of the state hash, so the result is still checked against the replica's hash.
 *
 * Failure model: if the list misses a change or a changed record is corrupt, the hashes differ. `KeyFileUnusable` then forces a
 * scan, which tells the two cases apart.
 */
import type { ByteString } from '../../../base/bytes.ts'
import { recordLanes, StateHash } from '../../../base/hash64.ts'
import type { RunRecord } from '../objects/run-records.ts'
import { addFingerprint, fingerprintOf, type KeyCursor, KeyFileUnusable } from './key-file.ts'
import { type GroupParts, NO_BOUNDARY_LANE } from './write-group.ts'

/** The keys that are copied between two yields. */
const STEP_KEYS = 1_024

/** `changes` must include every record that differs from `before`. Returns the number of records in the state. */
export async function writeChanges(
  { source, run, keys, yieldLoop }: GroupParts,
  before: KeyCursor,
  changes: AsyncIterable<readonly RunRecord[]>,
): Promise<number> {
  const hash = new StateHash()
  let [records, reported] = [0, 0]
  const pause = async (): Promise<void> => {
    await yieldLoop(records - reported)
    reported = records
  }
  /** Keeps the old entries before `end`, or all remaining ones if it is null. */
  const keepUntil = async (end: ByteString | null): Promise<void> => {
    while (before.key !== null && (end === null || before.key < end)) {
      addFingerprint(hash, source.partitionOf(before.key), before.fingerprint)
      if (keys?.add(before.key, before.fingerprint) === true) await keys.flush()
      if (!before.advance()) await before.load()
      if (++records % STEP_KEYS === 0) await pause()
    }
  }
  for await (const page of changes) {
    for (const { key, value } of page) {
      await keepUntil(key)
      const known = before.key === key ? before.fingerprint : null
      if (known !== null && !before.advance()) await before.load()
      if (value === null) {
        if (known !== null && run.add(key, null, NO_BOUNDARY_LANE)) await run.cut()
        continue
      }
      hash.add(source.partitionOf(key), key, value)
      const fingerprint = fingerprintOf(value)
      if (fingerprint !== known && run.add(key, value, recordLanes[0] as number)) await run.cut()
      if (keys?.add(key, fingerprint) === true) await keys.flush()
      records += 1
    }
    await pause()
  }
  await keepUntil(null)
  await pause()
  if (hash.digest() === source.digest) return records
  throw new KeyFileUnusable(`the changes of group ${source.group} do not add up to its state hash`)
}
