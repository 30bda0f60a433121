/** Writes that each fit do not add up to exhaust a resource of the node. */
import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Redis } from 'ioredis'
import { connect } from '../../../src/index.ts'
import { ANY_PORTS, temporaryDirectory } from '../../integration/holdfast-process.ts'
import { CAN_LIMIT_MEMORY } from '../../support/memory-cgroup.ts'
import { NodeProcess } from '../nemesis/node-process.ts'
import { LimitedCluster, MIB } from './limited-cluster.ts'
import { isAnswered } from './run-case.ts'

test('a node of 512 MiB survives a slow log of 4 MB SETs', { skip: !CAN_LIMIT_MEMORY }, async (t) => {
  const cluster = new LimitedCluster(await temporaryDirectory(t), 1, 512)
  const run = async (): Promise<void> => {
    const redis = new Redis(cluster.node().redis)
    t.after(() => redis.disconnect())
    await redis.config('SET', 'slowlog-log-slower-than', '0')
    for (let at = 0; at < 80; at++) await redis.set('key', String(at).padEnd(4_000_000))
    assert(Number(await redis.slowlog('LEN')) >= 80)
    await redis.quit()
  }
  try {
    await cluster.start()
    await cluster.survive(run())
  } finally {
    await cluster.close()
  }
})

test('a node of 512 MiB survives the compaction of values of 32 MiB', {
  skip: !CAN_LIMIT_MEMORY,
}, async (t) => {
  const cluster = new LimitedCluster(await temporaryDirectory(t), 1, 512)
  const run = async (): Promise<void> => {
    await using db = await cluster.connect()
    const keys = Array.from({ length: 28 }, (_, at) => `k${at}`)
    // A write is refused while a compaction needs the memory.
    for (const key of keys)
      await cluster.until(`${key} is written`, () =>
        isAnswered(db.keys.command('SETRANGE', key, 32 * MIB, 'x')),
      )
    for (const key of keys) assert.equal(await db.keys.delete(key), 1)
  }
  try {
    await cluster.start()
    await cluster.survive(run())
  } finally {
    await cluster.close()
  }
})

test('three nodes of 512 MiB survive a follower that missed 240 keys of 1 MB', {
  skip: !CAN_LIMIT_MEMORY,
}, async (t) => {
  const cluster = new LimitedCluster(await temporaryDirectory(t), 3, 512)
  const keys = Array.from({ length: 240 }, (_, at) => String(at))
  const run = async (): Promise<void> => {
    await using writer = await cluster.connect(0)
    cluster.node(2).signal('SIGSTOP')
    for (const key of keys) await writer.keys.set(key, key.padEnd(1_000_000))
    cluster.node(2).signal('SIGCONT')
    await cluster.catchUp(2)
    await using reader = await cluster.connect(2)
    for (const key of keys) assert((await reader.keys.get(key)) === key.padEnd(1_000_000), key)
  }
  try {
    await cluster.start()
    await cluster.survive(run())
  } finally {
    await cluster.close()
  }
})

test('a node serves more columns of long values than it may open files', {
  skip: process.platform !== 'linux',
}, async (t) => {
  const directory = await temporaryDirectory(t)
  const launcher = ['sh', '-c', 'ulimit -n 256 && exec "$@"', 'sh']
  const node = new NodeProcess({ id: 'n1', directory, flags: ANY_PORTS, environment: {}, launcher })
  const fields = Array.from({ length: 10 }, (_, at) => `text${at}`)
  const schema = Object.fromEntries(fields.map((name) => [name, 'string'] as const))
  const rowOf = (id: number) => ({
    id,
    ...Object.fromEntries(fields.map((name) => [name, `${id} ${name}`.padEnd(270_000)])),
  })
  await node.start()
  try {
    await using db = await connect(`holdfast://${node.redis.host}:${node.redis.port}`)
    for (let id = 0; id < 27; id++) {
      await db.tables.create(`table${id}`, { schema })
      await db.tables.get(`table${id}`).insert([rowOf(id)])
    }
    for (let id = 0; id < 27; id++) assert.deepEqual(await db.tables.get(`table${id}`).get([id]), [rowOf(id)])
    assert.equal(globSync(join(directory, 'indexes', '*.vectors')).length, 270)
  } finally {
    await node.kill()
  }
})
