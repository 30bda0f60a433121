/**
 * Writes one group's state as a run: all of it, or what has changed since the backup that the list of keys
 * describes. Either way every record is read, which proves that the state is what its replica says it is.
 */
import type { ByteString } from '../../base/bytes.ts'
import { storageError } from '../../base/errors.ts'
import { recordLanes, StateHash } from '../../base/hash64.ts'
import type { KeyValue } from '../../base/machine.ts'
import type { RunWriter } from '../objects/run-writer.ts'
import { fingerprintOf, type KeyFileReader, type KeyFileWriter } from './key-file.ts'

/** A lane with which a record ends no piece before it is full. */
const CUTS_NOWHERE = 0xffff_ffff

/** A group's state at one index of its log, frozen. */
export type StateSource = {
  readonly group: number
  /** The applied record. */
  readonly applied: ByteString
  /** The state hash, as the replica keeps it. */
  readonly digest: string
  partitionOf(key: ByteString): number
  /** Small pages, keys ascending; from the start at every call. */
  pages(): AsyncIterable<readonly KeyValue[]>
}

export type GroupParts = {
  readonly source: StateSource
  readonly run: RunWriter
  /** What the run adds to; null: nothing. */
  readonly before: KeyFileReader | null
  /** Of the state as it is now; null: it is not wanted. */
  readonly keys: KeyFileWriter | null
  /** Called after each page, so that others have their turn. */
  readonly giveWay: (records: number) => Promise<void>
}

/** The number of records of the state. */
export async function writeGroup({ source, run, before, keys, giveWay }: GroupParts): Promise<number> {
  const hash = new StateHash()
  let records = 0
  for await (const page of source.pages()) {
    for (const { key, value } of page) {
      hash.add(source.partitionOf(key), key, value)
      // What that has left: the next record overwrites it.
      const lane = recordLanes[0] as number
      const fingerprint = before === null && keys === null ? '' : fingerprintOf(value)
      if (before !== null && before.key !== null && before.key < key) await skipTo(run, before, key)
      const isKnown = before?.key === key
      const isSame = isKnown && before.fingerprint === fingerprint
      if (isKnown && !before.advance()) await before.load()
      if (!isSame && run.add(key, value, lane)) await run.cut()
      if (keys?.add(key, fingerprint) === true) await keys.flush()
    }
    records += page.length
    await giveWay(page.length)
  }
  if (before !== null) await skipTo(run, before, null)
  const digest = hash.digest()
  if (digest === source.digest) return records
  throw storageError('backupSourceDamaged', {
    message: `state hash mismatch in group ${source.group} on this node: ${digest}, expected ${source.digest}`,
    context: { group: source.group, digest, expected: source.digest },
  })
}

/** Keys before `key` (null: all that are left) that the state does not have any more. */
async function skipTo(run: RunWriter, before: KeyFileReader, key: ByteString | null): Promise<void> {
  while (before.key !== null && (key === null || before.key < key)) {
    if (run.add(before.key, null, CUTS_NOWHERE)) await run.cut()
    if (!before.advance()) await before.load()
  }
}
