/** Clients that know nothing of `shardBy` meet a sharded table. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MilvusClient } from '@zilliz/milvus2-sdk-node'
import * as current from '../../../src/index.ts'
import { importFromRelease, RELEASE_0_6 } from '../../../tools/previous-release.ts'
import { createNodes, type UpgradeNode } from './upgrade-cluster.ts'

const OPTIONS = { dimension: 2, schema: { tenant: 'string', n: 'integer' } } as const
const row = (tenant: string, n = 0) => ({ id: 1, tenant, n, vector: [1, 0] })

test('neither a client of release 0.6.0 nor a Milvus client confuses tenants that share an ID', async (t) => {
  const [node] = (await createNodes(t, RELEASE_0_6, 1)) as [UpgradeNode]
  await node.start('current')
  const url = `holdfast://127.0.0.1:${node.ports.redis}`
  await using db = await current.connect(url)
  const table = await db.tables.create('notes', { ...OPTIONS, shardBy: 'tenant' })

  await using old = await ((await importFromRelease(RELEASE_0_6, 'src/index.ts')) as typeof current).connect(
    url,
  )
  const notes = await old.tables.create('notes', OPTIONS)
  assert.deepEqual(await notes.insert([row('a'), row('b'), row('c')]), [1, 1, 1])
  for (const call of [() => notes.get([1]), () => notes.update([1], { n: 9 }), () => notes.delete([1])])
    await assert.rejects(call, { code: 'parameterInvalid', message: /sharded by 'tenant'/ })
  const change = (n: number, ...tenants: string[]) =>
    old.transaction(async (tx) => {
      for (const tenant of tenants) await tx.table(notes).update({ where: { tenant, id: 1 } } as never, { n })
    })
  await change(1, 'a', 'a')
  await assert.rejects(change(9, 'a', 'b'), { code: 'crossShard' })
  await Promise.all(
    ['d', 'e', 'f'].map((tenant) =>
      old
        .atomic()
        .upsertRows(notes, [row(tenant, 2)])
        .commit(),
    ),
  )
  assert.equal(await notes.delete({ where: { n: 2 } } as never), 3)
  const scanned = new Set<unknown>()
  for await (const one of notes.scan()) scanned.add(one)
  assert.deepEqual(scanned, new Set([row('a', 1), row('b'), row('c')]))

  const milvus = new MilvusClient({ address: `127.0.0.1:${node.ports.milvus}` })
  t.after(() => milvus.closeConnection())
  const target = { collection_name: 'notes' }
  const { data } = await milvus.query({ ...target, filter: 'tenant == "b"', output_fields: ['*'] })
  const key = String(data[0]?.['holdfast_key'])
  const { results } = await milvus.search({ ...target, data: [1, 0], filter: 'tenant == "b"' })
  assert.deepEqual(
    results.map((hit) => hit['holdfast_key'] as string),
    [key],
  )
  const { status } = await milvus.upsert({ ...target, data: [{ ...row('a', 9), holdfast_key: key }] })
  assert.match(status.reason, /sharded table/)
  await milvus.delete({ ...target, ids: ['1', key] })
  assert.deepEqual(await table.query({ limit: 9 }), [row('a', 1), row('c')])
})
