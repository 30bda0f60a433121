/** Builds a log archive of one group in a simulated object store. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { createSimObjectStore } from '../../sim/object-store/object-store.ts'
import { makeGroupId } from '../../src/base/ids.ts'
import { EntryKind, makeLogIndex, makeTerm } from '../../src/base/log-entry.ts'
import type { Compression } from '../../src/env/compression.ts'
import type { ObjectStore } from '../../src/env/object-store.ts'
import { Archive } from '../../src/server/backup/format/archive.ts'
import { encodeBody } from '../../src/server/backup/format/archive-body.ts'
import { archiveObject, overflowObject, packObject } from '../../src/server/backup/format/archive-object.ts'
import type { BackupKey } from '../../src/server/backup/objects/backup-key.ts'

type BuiltArchive = {
  readonly bucket: ReturnType<typeof createSimObjectStore>
  readonly store: ObjectStore
  readonly archive: Archive
}

export const CLUSTER = 'c0ffee'
/** Chunks that do not shrink are stored as they are. */
export const compression: Compression = {
  compress: async (bytes: Uint8Array) => Buffer.from(bytes),
  decompress: () => assert.fail(),
}

/** One object for each payload, a second apart. */
export async function archiveOf(
  payloads: readonly Uint8Array[],
  key: BackupKey | null = null,
): Promise<BuiltArchive> {
  const bucket = createSimObjectStore()
  const [store, codec] = [bucket.connect(), { compression, key }]
  let previous: string | null = null
  for (const [after, payload] of payloads.entries()) {
    const sequence = after + 1
    const entries = [{ index: makeLogIndex(sequence), term: makeTerm(1), kind: EntryKind.command, payload }]
    const times = { timeMs: sequence * 1_000, latestMs: sequence * 1_000, idleUntilMs: 0 }
    const flags = { restorePoint: sequence, isDivisible: true, hasDestructive: false, previousDestructive: 0 }
    const groups = [{ group: 1, after, last: sequence, term: 1, checksum: null }]
    const chain = { sequence: 1, startMs: 0, reason: '' }
    const body = encodeBody([{ group: makeGroupId(1), after, entries, digests: [] }])
    const fields = { clusterId: CLUSTER, sequence, previous, chain, ...times, ...flags, groups }
    const { header, bytes, overflow } = await packObject(codec, fields, body)
    for (const chunk of overflow) await store.put(overflowObject(CLUSTER, sequence, chunk.hash), chunk.bytes)
    await store.put(archiveObject(CLUSTER, sequence), bytes)
    previous = header.hash as string
  }
  return { bucket, store, archive: new Archive({ store, codec }, CLUSTER) }
}
