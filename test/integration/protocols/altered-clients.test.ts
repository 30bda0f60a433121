/** Collections with changed fields, as Milvus clients and the export see them. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { DataType } from '@zilliz/milvus2-sdk-node'
import { connect } from '../../../src/connect.ts'
import { withClients } from '../../compatibility/fixtures/clients.ts'
import { readEndpointsJson, runHoldfast, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'
import { succeeded } from '../milvus-client.ts'

test('a Milvus client and an export follow the changes to a sharded collection', {
  timeout: 180_000,
}, async (t) => {
  const directory = await temporaryDirectory(t)
  const [data, exported] = [join(directory, 'data'), join(directory, 'export')]
  await startNodeProcess(t, data, [])
  await using db = await connect(`holdfast://127.0.0.1:${(await readEndpointsJson(data)).redis.port}`)
  const { tables } = db
  const collection_name = 'rows'
  const v = [1, 0]
  await withClients(data, async (_, milvus) => {
    const scalars = ['a', 'b', 'c', 'd'].map((name) => ({ name, data_type: DataType.Int32, nullable: true }))
    const fields = [
      { name: 'id', data_type: DataType.Int64, is_primary_key: true },
      { name: 'v', data_type: DataType.FloatVector, dim: 2 },
      ...scalars,
    ]
    await succeeded(milvus.createCollection({ collection_name, fields, shards_num: 2 }))
    await succeeded(
      milvus.createIndex({ collection_name, field_name: 'v', index_type: 'FLAT', metric_type: 'L2' }),
    )
    await tables.get(collection_name).load()
    await succeeded(milvus.insert({ collection_name, data: [{ id: 1, v, a: 1, d: 1 }] }))
    await tables.renameField(collection_name, 'a', 'renamed')
    await tables.alterField(collection_name, 'b', { default: 5, optional: false })
    await tables.alterField(collection_name, 'c', { default: 6, keepNulls: false })
    await tables.addField(collection_name, 'tags', 'string[]', { default: ['new'] })
    await tables.dropField(collection_name, 'd')
  })
  // The SDK caches the schema, and checks the names of a row against it.
  await withClients(data, async (_, milvus) => {
    await succeeded(
      milvus.insert({ collection_name, data: [{ id: 2, v, renamed: 2, c: null, tags: ['new'] }] }),
    )
    const found = await succeeded(
      milvus.query({ collection_name, filter: 'a == 2', output_fields: ['a', 'b'], consistency_level: 0 }),
    )
    assert.deepEqual(found.data, [{ id: '2', a: 2, b: 5 }])
  })
  for (const words of [
    ['export', 'table', collection_name, '--to', exported],
    ['import', exported, '--table', 'copy'],
  ]) {
    const { code, err } = await runHoldfast(t, [...words, '--data-dir', data])
    assert.equal(code, 0, err)
  }
  assert.match(readFileSync(join(exported, 'manifest.json'), 'utf8'), /"format": 2/)
  for (const name of [collection_name, 'copy']) {
    await tables.get(name).insert([{ id: 3, v }])
    assert.deepEqual(await tables.get(name).query({ limit: 9 }), [
      { id: 1, v, renamed: 1, b: 5, c: 6, tags: ['new'] },
      { id: 2, v, renamed: 2, b: 5, c: null, tags: ['new'] },
      { id: 3, v, renamed: null, b: 5, c: 6, tags: ['new'] },
    ])
  }
})
