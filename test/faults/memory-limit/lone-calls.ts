/**
 * Sequential calls that a node with free memory must answer. As a program, it runs one scenario through `open()`.
 *
 *   node test/faults/memory-limit/lone-calls.ts SCENARIO DIRECTORY
 */
import assert from 'node:assert/strict'
import { constants, PerformanceObserver } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { nodeMemory } from '../../../src/env-node/available-memory.ts'
import { type Database, open } from '../../../src/index.ts'

const MIB = 2 ** 20
const range = (count: number, first = 0): number[] => Array.from({ length: count }, (_, at) => first + at)
const rowsOf = (ids: number[]) =>
  ids.map((id) => ({ id, rank: id, vector: new Float32Array(768).map((_, at) => Math.sin(id * at + 1)) }))

/** Each fits into a limit of 512 MiB. */
export const LONE_CALLS: Readonly<Record<string, (db: Database) => Promise<void>>> = {
  async 'MGET of 350 and UNLINK of 1,000 keys of 100 KB'(db) {
    const keys = range(1_000).map(String)
    for (const key of keys) await db.keys.set(key, key.padEnd(100_000))
    assert.equal(((await db.keys.command('MGET', ...keys.slice(0, 350))) as string[]).length, 350)
    assert.equal(await db.keys.command('UNLINK', ...keys), 1_000)
  },
  async 'SET of 24 MiB'(db) {
    for (const key of range(100)) await db.keys.set(String(key), 'v'.repeat(100_000))
    await db.keys.set('large', 'v'.repeat(24 * MIB))
    assert.equal(await db.keys.command('STRLEN', 'large'), 24 * MIB)
  },
  async 'insert of 7,000, query of 9,000 and update of 6,000 rows of 768 dimensions'(db) {
    const rows = await db.tables.create('rows', { dimension: 768, schema: { rank: 'integer' } })
    await rows.insert(rowsOf(range(7_000)))
    await rows.insert(rowsOf(range(2_000, 7_000)))
    assert.equal((await rows.query({ limit: 9_000 })).length, 9_000)
    assert.equal(await rows.updateMany({ filter: 'id < 6000' }, { rank: 1 }), 6_000)
  },
}

async function readWithLowMemory(db: Database): Promise<void> {
  const value = 'v'.repeat(1_200_000)
  await db.keys.set('key', value)
  const ballast = Buffer.alloc(nodeMemory.measure().availableBytes - 95 * MIB, 1)
  let forcedCount = 0
  const forced =
    constants.NODE_PERFORMANCE_GC_FLAGS_FORCED | constants.NODE_PERFORMANCE_GC_FLAGS_ALL_AVAILABLE_GARBAGE
  new PerformanceObserver((list) => {
    for (const entry of list.getEntries())
      if (((entry as unknown as { detail: { flags: number } }).detail.flags & forced) !== 0) forcedCount += 1
  }).observe({ entryTypes: ['gc'] })
  for (let call = 0; call < 20; call++) assert.equal(await db.keys.get('key'), value)
  // A collection would follow the result that caused it.
  await sleep(200)
  assert.equal(forcedCount, 0)
  // Without any collection, these results would exhaust the memory.
  for (let call = 0; call < 200; call++) assert.equal(await db.keys.get('key'), value)
  await db.keys.set('key', String(ballast.length))
}

if (import.meta.main) {
  const [name = '', dataDir = ''] = process.argv.slice(2)
  const scenario = name === 'low memory' ? readWithLowMemory : LONE_CALLS[name]
  assert(scenario !== undefined, `unknown scenario "${name}"`)
  const db = await open({ dataDir })
  await scenario(db)
  await db.close()
}
