import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { test } from 'node:test'
import { createSimObjectStore } from '../../../../sim/object-store/object-store.ts'
import { frameManifest } from '../objects/manifest-frame.ts'
import { readWriter, WRITER_OBJECT } from './writer-record.ts'

const FIXTURE = new URL('../../../../test/compatibility/fixtures/backup-writer-1/writer', import.meta.url)

test('a writer record of format 1 is read, a corrupt one is unknown, and a newer one is refused', async () => {
  const bucket = createSimObjectStore()
  const store = bucket.connect()
  await store.put(WRITER_OBJECT, await readFile(FIXTURE))
  const { record } = await readWriter(store)
  assert.deepEqual([record?.epoch, record?.state, record?.watermark?.nextRowId], [2, 'released', 1])
  bucket.flipBit(WRITER_OBJECT, 20, 1)
  const corrupt = await readWriter(store)
  assert(corrupt.record === null && corrupt.version !== null)
  await store.put(WRITER_OBJECT, frameManifest('{"format":2}', null))
  await assert.rejects(readWriter(store), { name: 'newerFormat' })
})
