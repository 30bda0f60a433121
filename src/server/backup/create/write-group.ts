/**
 * Writes one group's state as a run: either in full, or as the changes since the backup that the key list
 * describes. Either way every record is read and checked against the replica's state hash.
 */
import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { recordLanes, StateHash } from '../../../base/hash64.ts'
import type { KeyValue } from '../../../base/machine.ts'
import type { RunRecord } from '../objects/run-records.ts'
import type { RunWriter } from '../objects/run-writer.ts'
import { fingerprintOf, type KeyCursor, type KeyFileWriter } from './key-file.ts'

/** A record hash value that never triggers a chunk boundary before the chunk's maximum size. */
export const NO_BOUNDARY_LANE = 0xffff_ffff

/** A snapshot of a group's state at one log index. */
export type StateSource = {
  readonly group: number
  /** The group's applied-state record. */
  readonly applied: ByteString
  /** The state hash that the replica maintains. */
  readonly digest: string
  readonly partitionOf: (key: ByteString) => number
  /** Yields small pages in ascending key order. Each call starts from the beginning. */
  pages(): AsyncIterable<readonly KeyValue[]>
  /** Absent if no changes are tracked. */
  readonly changesSince?: ChangesSince | undefined
}

/**
 * Returns the records that may differ from those of an earlier state, which `applied` identifies. Returns null if they are unknown, or
 * more than `recordsMax`. The pages are in key order and may be empty, and a deleted record has the value null.
 */
export type ChangesSince = (
  applied: ByteString,
  recordsMax: number,
) => Promise<AsyncIterable<readonly RunRecord[]> | null>

export type GroupParts = {
  readonly source: StateSource
  readonly run: RunWriter
  /** The key list of the backup that this run extends; null for a full run. */
  readonly before: KeyCursor | null
  /** Receives the keys of the current state; null if no key file is saved. */
  readonly keys: KeyFileWriter | null
  /** Called after each page to yield to other work. */
  readonly yieldLoop: (records: number) => Promise<void>
}

/** Returns the number of records in the state. */
export async function writeGroup({ source, run, before, keys, yieldLoop }: GroupParts): Promise<number> {
  const hash = new StateHash()
  let records = 0
  for await (const page of source.pages()) {
    for (const { key, value } of page) {
      hash.add(source.partitionOf(key), key, value)
      // Read the hash word now, because hashing the next record overwrites it.
      const lane = recordLanes[0] as number
      const fingerprint = before === null && keys === null ? '' : fingerprintOf(value)
      if (before !== null && before.key !== null && before.key < key) await skipTo(run, before, key)
      const isKnown = before?.key === key
      // Up to release 0.9, the fingerprint of a long value was only the SHA-256 prefix.
      const isSame = isKnown && fingerprint.startsWith(before.fingerprint)
      if (isKnown && !before.advance()) await before.load()
      if (!isSame && run.add(key, value, lane)) await run.cut()
      if (keys?.add(key, fingerprint) === true) await keys.flush()
    }
    records += page.length
    await yieldLoop(page.length)
  }
  if (before !== null) await skipTo(run, before, null)
  const digest = hash.digest()
  if (digest === source.digest) return records
  throw storageError('backupSourceDamaged', {
    message: `state hash mismatch in group ${source.group} on this node: ${digest}, expected ${source.digest}`,
    context: { group: source.group, digest, expected: source.digest },
  })
}

/**
 * Writes tombstones for the old keys before `key` (all remaining keys if null), which the state no longer
 * has.
 */
async function skipTo(run: RunWriter, before: KeyCursor, key: ByteString | null): Promise<void> {
  while (before.key !== null && (key === null || before.key < key)) {
    if (run.add(before.key, null, NO_BOUNDARY_LANE)) await run.cut()
    if (!before.advance()) await before.load()
  }
}
