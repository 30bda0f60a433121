/**
 * Original vectors on disk, in a memory cgroup that also holds the page cache. Loads and indexes the rows, searches them, restarts,
 * corrupts the spill files, and finally searches the same index with the vectors in memory and without the limit.
 *
 * Fails if the kernel kills the node, recall is below 0.99, a score is wrong, a restart rebuilds an index, the corrupt files are not
 * rebuilt, or any hit differs from memory. Needs root and the cgroup memory controller.
 *
 *   node bench/vectors/on-disk.ts [--rows 1000000] [--dimension 768] [--limit-mib 2048]
 */
import assert from 'node:assert/strict'
import { closeSync, existsSync, openSync, readFileSync, readSync, statSync, writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { succeeded } from '../../test/integration/milvus-client.ts'
import { CAN_LIMIT_MEMORY, createMemoryCgroup } from '../../test/support/memory-cgroup.ts'
import { QUERIES } from './data-set.ts'
import { type Hit, ITEMS, LatentCollection } from './latent-collection.ts'
import { LatentRows } from './latent-rows.ts'

const MIB = 1024 * 1024
const RECALL_MIN = 0.99
/** The first pass fills the page cache, and the others are timed. */
const CACHED_PASSES = 5
/** After a restart the node checks each index's recall in the background, which would delay the timed searches. */
const RECALL_CHECK_MS = 11_000
const CORRUPT_BYTES = 16 * MIB
const RECOVERY_MS_MAX = 600_000

const { values } = parseArgs({
  options: {
    rows: { type: 'string', default: '1000000' },
    dimension: { type: 'string', default: '768' },
    'limit-mib': { type: 'string', default: '2048' },
  },
})
assert(CAN_LIMIT_MEMORY, 'this benchmark needs root and the cgroup memory controller')
const count = Number(values.rows)
const rows = new LatentRows(count, Number(values.dimension))
const points = Array.from({ length: QUERIES }, () => rows.drawPoint())
const collection = new LatentCollection(rows)
const cgroup = createMemoryCgroup(Number(values['limit-mib']) * MIB)

function report(name: string, value: number): void {
  console.log(`${name}: ${Number(value.toPrecision(4))}`)
}

function residentBytes(): number {
  return (
    1024 * Number(/^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${collection.node.pid}/status`, 'utf8'))?.[1])
  )
}

/** The node's user and system time, which the kernel counts in ticks of 10 ms. */
function cpuMs(): number {
  const fields =
    readFileSync(`/proc/${collection.node.pid}/stat`, 'utf8').split(') ').at(-1)?.split(' ') ?? []
  return 10 * (Number(fields[11]) + Number(fields[12]))
}

/** Returns the hits of each query, and the median latency and mean CPU time of a cached search. */
async function searchAll(
  where: string,
): Promise<{ readonly hits: Hit[][]; readonly cachedMs: number; readonly cachedCpuMs: number }> {
  const hits: Hit[][] = []
  const times: number[] = []
  let cpuBeforeMs = 0
  for (let pass = 0; pass <= CACHED_PASSES; pass++) {
    if (pass === 1) cpuBeforeMs = cpuMs()
    for (const [at, point] of points.entries()) {
      const startedMs = performance.now()
      hits[at] = await collection.search(point)
      times.push(performance.now() - startedMs)
    }
  }
  const cachedCpuMs = (cpuMs() - cpuBeforeMs) / (CACHED_PASSES * QUERIES)
  const quantile = (some: number[], share: number): number =>
    some.sort((left, right) => left - right)[Math.floor(share * some.length)] as number
  const cachedMs = quantile(times.slice(QUERIES), 0.5)
  report(`${where}: p99 of first searches, ms`, quantile(times.slice(0, QUERIES), 0.99))
  report(`${where}: median cached search, ms`, cachedMs)
  report(`${where}: CPU time of a cached search, ms`, cachedCpuMs)
  report(`${where}: RSS ÷ size of the vectors`, residentBytes() / (4 * count * rows.dimension))
  return { hits, cachedMs, cachedCpuMs }
}

async function restart(where: string, launcher: readonly string[]): Promise<void> {
  await collection.stop()
  const files = collection.files('index').sort()
  const startedMs = performance.now()
  await collection.start(launcher)
  await succeeded(collection.client.loadCollectionAsync(ITEMS))
  await collection.untilLoaded()
  await collection.search(points[0] as Float32Array)
  report(`${where}: restart to the first indexed search, s`, (performance.now() - startedMs) / 1_000)
  assert.equal(await collection.unindexedRows(), 0, 'the restart lost indexed rows')
  await sleep(RECALL_CHECK_MS * files.length)
  assert.deepEqual(collection.files('index').sort(), files, 'the restart rebuilt an index')
}

/** Changes one bit in each of the first vectors of the file. */
function corrupt(file: string): void {
  const descriptor = openSync(file, 'r+')
  const bytes = new Uint8Array(Math.min(CORRUPT_BYTES, statSync(file).size))
  readSync(descriptor, bytes)
  for (let at = 2; at < bytes.length; at += 4 * rows.dimension) bytes[at] = (bytes[at] as number) ^ 0x40
  writeSync(descriptor, bytes, 0, bytes.length, 0)
  closeSync(descriptor)
}

async function recover(expected: readonly Hit[][]): Promise<void> {
  const files = collection.files('vectors')
  assert(files.length > 0, 'there is no spill file')
  for (const file of files) corrupt(file)
  const startedMs = performance.now()
  let failures = 0
  for (const [at, point] of points.entries()) {
    let hits = await collection.trySearch(point)
    for (; hits === null; hits = await collection.trySearch(point)) {
      failures += 1
      assert(performance.now() - startedMs < RECOVERY_MS_MAX, 'the node did not recover')
    }
    assert.deepEqual(hits, expected[at], 'hits changed after the corruption')
  }
  report('recovery from corrupt spill files, s', (performance.now() - startedMs) / 1_000)
  report('searches that failed meanwhile', failures)
  assert(!files.some((file) => existsSync(file)), 'a corrupt file was not replaced')
  assert.equal(collection.files('vectors').length, files.length)
}

try {
  await collection.start(cgroup.launcher)
  await collection.fill(count, true)
  report('load and index build, s', performance.now() / 1_000)
  await restart('on disk', cgroup.launcher)
  const disk = await searchAll('on disk')
  const recall =
    points.reduce((sum, point, at) => sum + collection.recallOf(point, disk.hits[at] as Hit[]), 0) / QUERIES
  report('recall', recall)
  assert(recall >= RECALL_MIN, 'recall is too low')
  await recover(disk.hits)
  assert.equal(cgroup.oomKills(), 0)

  await succeeded(collection.client.releaseCollection(ITEMS))
  await succeeded(
    collection.client.alterCollectionProperties({ ...ITEMS, properties: { 'mmap.enabled': false } }),
  )
  await restart('in memory', [])
  assert.deepEqual(collection.files('vectors'), [])
  const memory = await searchAll('in memory')
  assert.deepEqual(disk.hits, memory.hits, 'hits on disk differ from those in memory')
  report('cached search on disk ÷ in memory', disk.cachedMs / memory.cachedMs)
  report('its CPU time on disk ÷ in memory', disk.cachedCpuMs / memory.cachedCpuMs)
} catch (error) {
  console.error(`the kernel killed ${cgroup.oomKills()} processes`)
  throw error
} finally {
  await collection.stop()
  cgroup.remove()
}
