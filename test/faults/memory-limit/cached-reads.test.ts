import assert from 'node:assert/strict'
import { test } from 'node:test'
import { temporaryDirectory } from '../../integration/holdfast-process.ts'
import { CAN_LIMIT_MEMORY } from '../../support/memory-cgroup.ts'
import { LimitedCluster, MIB } from './limited-cluster.ts'
import { isAnswered } from './run-case.ts'

test('with 96 MiB free, a node survives large reads of cached values', {
  skip: !CAN_LIMIT_MEMORY,
}, async (t) => {
  const cluster = new LimitedCluster(await temporaryDirectory(t), 1, 1_024)
  const run = async (): Promise<void> => {
    const clients = await Promise.all(Array.from({ length: 8 }, () => cluster.connect()))
    t.after(() => Promise.all(clients.map((db) => db.close())))
    const keys = Array.from({ length: 1_000 }, (_, at) => String(at))
    const values = keys.map((key) => key.padEnd(32_000, 'v'))
    for (const [at, key] of keys.entries()) await clients[0]?.keys.set(key, values[at] as string)
    await cluster.limitFreeMemory(96 * MIB)
    const read = (count: number) =>
      clients.map(async (db) =>
        assert.deepEqual(await db.keys.command('MGET', ...keys.slice(0, count)), values.slice(0, count)),
      )

    await Promise.all(read(1_000).map((call) => isAnswered(call)))
    await Promise.all(read(250))
  }
  try {
    await cluster.start()
    await cluster.survive(run())
  } finally {
    await cluster.close()
  }
})
