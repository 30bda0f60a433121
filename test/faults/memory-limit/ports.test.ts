import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MilvusConnection } from '../../../src/transfer/import/milvus-connection.ts'
import { readEndpointsJson, temporaryDirectory } from '../../integration/holdfast-process.ts'
import { CAN_LIMIT_MEMORY } from '../../support/memory-cgroup.ts'
import { LimitedCluster, MIB } from './limited-cluster.ts'

const eightTimes = <Result>(call: (at: number) => Promise<Result>): Promise<Result[]> =>
  Promise.all(Array.from({ length: 8 }, (_, at) => call(at)))

test('with 128 MiB free, every port answers or refuses large calls', {
  skip: !CAN_LIMIT_MEMORY,
}, async (t) => {
  const cluster = new LimitedCluster(await temporaryDirectory(t), 1, 1_024)
  const run = async (): Promise<void> => {
    const db = await cluster.connect()
    const address = (await readEndpointsJson(cluster.node().directory)).milvus ?? assert.fail()
    const grpc = new MilvusConnection({ address, token: null, database: 'default' })
    t.after(() => db.close())
    t.after(() => grpc.close())
    const rest = async (fields: object): Promise<string> => {
      const body = JSON.stringify({ collectionName: 'rows', filter: '', outputFields: ['*'], ...fields })
      const url = `http://${address.host}:${address.port}/v2/vectordb/entities/query`
      return (await (await fetch(url, { method: 'POST', body })).text()).slice(0, 300)
    }
    const query = (expr: string) =>
      grpc.call('Query', { collection_name: 'rows', expr, output_fields: ['*'] })
    const rows = await db.tables.create('rows', {})
    const keys = Array.from({ length: 12 }, (_, at) => String(at))
    for (const key of keys) await db.keys.set(key, 'v'.repeat(8 * MIB))
    for (let id = 0; id < 48; id++) await rows.insert([{ id, body: 'b'.repeat(MIB) }])
    assert.match(await rest({ limit: 1 }), /^{"code":0/)
    await cluster.limitFreeMemory(128 * MIB)

    await eightTimes(async (at) => assert.equal((await db.keys.get(String(at)))?.length, 8 * MIB))
    await assert.rejects(db.keys.command('MGET', ...keys), { code: 'memoryExhausted' })
    await eightTimes(() => query('id < 8'))
    await eightTimes(() => assert.rejects(query('id >= 0'), /memoryExhausted/))
    await assert.rejects(query(' '.repeat(32 * MIB)), /memoryExhausted/)
    await eightTimes(async () => assert.match(await rest({ limit: 2 }), /^{"code":0/))
    await eightTimes(async () => assert.match(await rest({ limit: 48 }), /memoryExhausted/))
    assert.match(await rest({ filter: ' '.repeat(32 * MIB) }), /memoryExhausted/)
    assert.equal(await rows.count(), 48)
  }
  try {
    await cluster.start()
    await cluster.survive(run())
  } finally {
    await cluster.close()
  }
})
