/** A run of large values after many small ones does not enlarge the batches of a read. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { temporaryDirectory } from '../../../test/integration/holdfast-process.ts'
import type { Engine } from '../../env/engine.ts'
import { LargestValues } from './largest-values.ts'
import { createRocksEngineStore } from './rocksdb-store.ts'

const MIB = 1024 * 1024
const KEYS = Array.from({ length: 240 }, (_, at) => String(1_000 + at))
const RECORDS = KEYS.map((key, at) => ({ key, value: 'x'.repeat(at < 200 ? 10 : MIB / 4) }))
const ALL = { from: '0', to: '9', limit: 1_000 }

async function checkBatches(engine: Engine): Promise<void> {
  const counts: number[] = []
  const batchSize = { records: 64, adapt: ({ length }: readonly number[]) => void counts.push(length) }
  assert.deepEqual(await engine.range({ ...ALL, batchSize }), RECORDS)
  assert.equal(Math.max(...counts), 5)
  assert.deepEqual(await engine.range({ ...ALL, bytesMax: MIB }), RECORDS.slice(0, 204))
  assert.equal((await engine.getMany(KEYS, true)).length, 5)
  assert.equal((await engine.getMany(KEYS)).length, KEYS.length)
}

test('an engine bounds its batches by its largest values, which it saves or else learns from reads', async (t) => {
  const directory = await temporaryDirectory(t)
  const store = createRocksEngineStore({ directory, memoryBytes: 64 * MIB })
  const reopen = async (prepare?: (engine: Engine) => Promise<unknown>): Promise<void> => {
    const engine = await store.open('e')
    try {
      await prepare?.(engine)
      await checkBatches(engine)
    } finally {
      await engine.close()
    }
  }
  await reopen((engine) => engine.write(RECORDS.map((record) => ({ kind: 'put', ...record }))))
  await reopen(async (engine) => assert.equal((await engine.getMany(KEYS, 'bounded')).length, 5))
  await rm(join(directory, 'e', 'WITNESS'))
  await reopen(async (engine) => {
    assert.equal((await engine.getMany(KEYS, 'bounded')).length, 1)
    await engine.range(ALL)
  })
})

test('one large key does not shrink the batches, however often it is written', () => {
  const largest = new LargestValues({ sizes: [], isComplete: true }, 8 * MIB)
  const before = largest.batchRecordsMax
  for (let at = 0; at < 100; at++) largest.add('key', 20 * MIB + at)
  assert.equal(largest.batchRecordsMax, before)
  largest.add('other', 20 * MIB)
  assert.equal(largest.batchRecordsMax, 1)
})

test('a bulk read loads as many small records at once as memory allows, but not once a value is large', async (t) => {
  const store = createRocksEngineStore({ directory: await temporaryDirectory(t), memoryBytes: 256 * MIB })
  const engine = await store.open('e')
  const largestBatch = async (records: typeof RECORDS): Promise<number> => {
    await engine.write(records.map((record) => ({ kind: 'put', ...record })))
    const counts: number[] = []
    const batchSize = { records: 1_000, adapt: ({ length }: readonly number[]) => void counts.push(length) }
    assert.deepEqual(await engine.range({ ...ALL, batchSize, isBulk: true }), records)
    return Math.max(...counts)
  }
  try {
    assert.equal(await largestBatch(RECORDS.slice(0, 200)), 129)
    assert((await largestBatch(RECORDS)) <= 64)
  } finally {
    await engine.close()
  }
})
