import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SYNC_COMPRESSION } from '../../../../sim/backup/sync-compression.ts'
import { createSimObjectStore } from '../../../../sim/object-store/object-store.ts'
import { readRun } from './run-reader.ts'
import { RunWriter } from './run-writer.ts'

test('a run can be read starting at any key, even if values are split across chunks', async () => {
  const bucket = createSimObjectStore()
  const source = { store: bucket.connect(), codec: { compression: SYNC_COMPRESSION, key: null } }
  const records = Array.from({ length: 20 }, (_, at) => ({
    key: String(10 + 2 * at),
    value: 'v'.repeat(at % 3 === 0 ? 100 + at : at),
  }))
  const writer = new RunWriter({
    ...source,
    id: 'run',
    isResumed: false,
    beforeChunk: async () => undefined,
    onStored: () => undefined,
    chunkBytes: 16,
  })
  for (const { key, value } of records) if (writer.add(key, value, 0)) await writer.cut()
  const run = (await writer.finish()) ?? assert.fail('an empty run')
  let calls = 0
  for (let from = 10; from <= 50; from++) {
    calls = bucket.calls
    const found = []
    for await (const batch of readRun(source, run, String(from))) found.push(...batch)
    assert.deepEqual(
      found,
      records.filter(({ key }) => Number(key) >= from),
    )
  }
  assert(bucket.calls - calls < run.pieces / 3, 'the chunks before the key are skipped')
})
