import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { createRocksEngineStore } from './rocksdb-store.ts'

const MIB = 2 ** 20

/** Writes and flushes each value separately, under a memory limit of 48 MiB. */
async function writeValues(t: TestContext, count: number, valueBytes: number) {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-compaction-'))
  t.after(() => rm(directory, { recursive: true }))
  const store = createRocksEngineStore({ directory, memoryBytes: 48 * MIB })
  const reservations: { readonly bytes: number; isReleased: boolean }[] = []
  store.reserveMemoryWith?.(async (bytes) => {
    const reservation = { bytes, isReleased: false }
    reservations.push(reservation)
    return () => Object.assign(reservation, { isReleased: true })
  })
  const engine = await store.open('one')
  const keys = Array.from({ length: count }, (_, at) => `k${at}`)
  for (const key of keys) {
    await engine.write([
      { kind: 'put', key: 'applied', value: key },
      { kind: 'put', key, value: key.padEnd(valueBytes) },
    ])
    await engine.persist()
  }
  const stored = await engine.range({ from: '\x00', to: '\xff\xff\xff\xff\xff\xff', limit: 100 })
  assert.deepEqual(
    stored.map(({ key, value }) => [key, value.length]),
    [['applied', 2], ...keys.map((key) => [key, valueBytes])],
  )
  assert.deepEqual(await engine.verify(), [])
  await engine.close()
  const log = readFileSync(join(directory, 'one', 'LOG'), 'utf8')
  const inputs = [...log.matchAll(/Compaction start summary: .* Base level 0, inputs: \[(.*?)\]/g)]
  return {
    reservations,
    largeInputs: inputs.map(([, files = '']) => files.match(/\d{4}KB|MB/g)?.length ?? 0),
  }
}

test('a compaction reads few large values at a time, and reserves their memory', async (t) => {
  const { reservations, largeInputs } = await writeValues(t, 9, 2 * MIB)
  assert.equal(Math.max(...largeInputs), 2)
  assert(reservations.length >= largeInputs.length)
  for (const { bytes, isReleased } of reservations) assert(isReleased && bytes >= 6 * MIB && bytes < 13 * MIB)
})

test('compactions of small values reserve no memory', async (t) => {
  assert.deepEqual((await writeValues(t, 6, 100_000)).reservations, [])
})
