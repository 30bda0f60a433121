/** A real node on a small tmpfs. test/faults/full-disk/matrix.ts runs the same cycles at full size. */

import assert from 'node:assert/strict'
import {
  closeSync,
  cpSync,
  existsSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { CLUSTER_VERSION_MAX } from '../../../src/base/format-versions.ts'
import { droppedLogLines } from '../../../src/env-node/logging/log-sink.ts'
import { createNodeLogger } from '../../../src/env-node/logging/node-logger.ts'
import { RESERVE_FILE } from '../../../src/storage/space/reserve-file.ts'
import { withRedis } from '../../compatibility/fixtures/clients.ts'
import { checkKeys } from '../../compatibility/fixtures/keys.ts'
import { FullDiskRun } from '../../faults/full-disk/cycles.ts'
import { createKeyWorkload } from '../../faults/full-disk/key-workload.ts'
import { type Filesystem, MIB, SmallNode, until } from '../../faults/full-disk/small-node.ts'
import { createVectorWorkload } from '../../faults/full-disk/vector-workload.ts'
import type { Deletion } from '../../faults/full-disk/workload.ts'
import { extract } from '../extract-fixture.ts'

const skip = process.platform === 'linux' && process.getuid?.() === 0 ? false : 'needs root to mount a tmpfs'

async function begin(
  t: TestContext,
  { workload = createKeyWorkload(), mib = 200, items = 0, filesystem = 'tmpfs' as Filesystem } = {},
) {
  const node = new SmallNode(mib, filesystem)
  t.after(() => workload.close())
  t.after(() => {
    if (!t.passed) t.diagnostic(node.log)
    return node.remove()
  })
  const start = (): Promise<void> => node.start().then(() => workload.connect(node))
  await start()
  const run = new FullDiskRun([node], workload)
  for (let item = 0; item < items; item++) assert(await run.tryWrite())
  return { node, run, start, workload, deleteAll: () => run.delete(workload.deletions.at(-1) as Deletion) }
}

for (const [name, create] of [
  ['keys', createKeyWorkload],
  ['vectors', createVectorWorkload],
] as const) {
  test(`a disk full of ${name} only pauses writes, also across SIGTERM and SIGKILL`, { skip }, async (t) => {
    const { run, workload } = await begin(t, { workload: create() })
    for (const [at, restart] of ([null, 'SIGTERM', 'SIGKILL'] as const).entries())
      t.diagnostic(await run.cycle(workload.deletions[at] as Deletion, restart))
    await run.verify()
  })
}

test('FLUSHALL returns space on a disk that is not full', { skip }, async (t) => {
  const { node, deleteAll } = await begin(t, { mib: 512, items: 600 })
  await deleteAll()
  await until('less space is used than the data took', () => 512 - node.freeMib < 110)
})

test('a node starts with 0 bytes free, serves reads, and recovers by deleting', { skip }, async (t) => {
  const { node, run, start, deleteAll } = await begin(t, { mib: 512, items: 600 })
  await node.stop('SIGKILL')
  node.takeFreeSpace()
  await start()
  assert.equal((await node.get('/healthz')).status, 503)
  assert.equal(await run.tryWrite(), false)
  await run.verify()
  await deleteAll()
  await until('a write succeeds', () => run.tryWrite())
})

test('a node starts with 0 bytes free and no reserve file', { skip }, async (t) => {
  const { node, run, start } = await begin(t, { items: 5 })
  await node.stop('SIGTERM')
  rmSync(join(node.directory, RESERVE_FILE))
  node.takeFreeSpace()
  await start()
  await run.verify()
})

test('old data is upgraded on a disk with 0 bytes free', { skip }, async (t) => {
  const node = new SmallNode(512)
  t.after(() => node.remove())
  cpSync(await extract(t, 'format-2', 'data'), node.directory, { recursive: true })
  // Fixtures omit the reserve file, which every data directory has.
  writeFileSync(join(node.directory, RESERVE_FILE), Buffer.alloc(32 * MIB, 1))
  node.takeFreeSpace()
  await node.start()
  assert.equal(JSON.parse((await node.get('/status')).text).upgrade.clusterVersion, CLUSTER_VERSION_MAX)
  await withRedis(node.directory, {}, checkKeys)
})

for (const [wal, items, signal] of [
  ['new', 2, 'SIGTERM'],
  ['new', 2, 'SIGKILL'],
  ['growing', 35, 'SIGKILL'],
] as const) {
  test(`a ${wal} WAL holds the space for a start with 0 bytes free after ${signal}`, {
    skip: skip || !existsSync('/dev/loop-control'),
  }, async (t) => {
    // On ext4, a preallocation that does not fit takes all the space that is left.
    const { node, run, start } = await begin(t, { mib: 8_192, items, filesystem: 'ext4' })
    await until('the next segment is preallocated', () =>
      readdirSync(join(node.directory, 'log')).every((name) => name.endsWith('.segment')),
    )
    await node.stop(signal)
    rmSync(join(node.directory, RESERVE_FILE), { force: true })
    node.takeFreeSpace()
    await start()
    await run.verify()
    node.returnFreeSpace()
    await until('a write succeeds', () => run.tryWrite())
    await run.verify()
  })
}

test('SIGTERM exits with 0 when the last flush fails with ENOSPC', { skip }, async (t) => {
  const { node, run, start } = await begin(t, { items: 5 })
  // Without the reserve, the node cannot make space for the flush.
  rmSync(join(node.directory, RESERVE_FILE))
  node.takeFreeSpace()
  await node.stop('SIGTERM')
  assert.match(node.log, /too full for a last flush/)
  await start()
  await run.verify()
})

test('the logger drops lines on a full disk, and reports the count once it can write again', {
  skip,
}, async (t) => {
  const disk = new SmallNode(1)
  const path = join(disk.directory, '..', 'node.log')
  const target = openSync(path, 'a')
  t.after(() => {
    closeSync(target)
    return disk.remove()
  })
  const logger = createNodeLogger({ level: 'info', target })
  logger.info('first')
  await until('the first line is written', () => readFileSync(path).length > 0)
  disk.takeFreeSpace()
  logger.info('torn'.repeat(50_000))
  logger.info('dropped')
  await until('both lines are dropped', () => droppedLogLines() === 2)
  disk.returnFreeSpace()
  logger.info('writable')
  await until('the loss is reported', () => readFileSync(path, 'utf8').includes('"lostLines":2'))
  assert.match(readFileSync(path, 'utf8').split('\n')[2] ?? '', /^\{.*"writable"\}$/)
})

test('a node whose output is /dev/full serves, and exits on SIGTERM', {
  skip: skip || !existsSync('/dev/full'),
}, async (t) => {
  const { node, run, start } = await begin(t, { items: 5 })
  await node.stop('SIGTERM')
  node.logPath = '/dev/full'
  node.takeFreeSpace()
  await start()
  await run.verify()
  assert.match((await node.get('/metrics')).text, /^holdfast_log_lines_dropped_total [1-9]/m)
  await node.stop('SIGTERM')
})
