/** During a rolling upgrade, requests that earlier releases served keep working, and newer features are rejected. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../../sim/cluster/scenario.ts'
import {
  createRequest,
  itemsRequest,
  ofCollection,
  queryRequest,
} from '../../../../sim/workloads/rows/row-messages.ts'
import { CollectionClient } from '../../../../test/support/collections/collection-client.ts'
import type { CollectionSchemaMessage, KeyValue } from '../../../milvus/messages.ts'
import type { RunningNode } from '../../node-options.ts'

const ROWS = ofCollection('rows')

const pairs = (values: Readonly<Record<string, string>>): KeyValue[] =>
  Object.entries(values).map(([key, value]) => ({ key, value }))
const altered = (values: Readonly<Record<string, string>>): object => ({
  ...ROWS,
  field_name: 'serial',
  properties: pairs(values),
  delete_keys: [],
})

test('at cluster version 2, field hints are dropped and version 3 features are rejected', async () => {
  const scenario = await startScenario({ seed: 23, nodes: 1, node: { holdClusterVersion: 2 } })
  const client = new CollectionClient(scenario)
  const call = (method: string, request: object) =>
    client.call(scenario.cluster.nodes[0]?.running as RunningNode, method, request)
  const shape = { shardCount: 1, isKeyed: false, isAutoId: false, hasItemsAndExpiry: true }
  const create = createRequest('rows', shape)
  await assert.rejects(call('CreateCollection', create), /ttl_field requires cluster version 3/)
  await call('CreateCollection', { ...create, properties: [] })
  await assert.rejects(call('ManualCompaction', ROWS), /cluster version 3/)
  await call('LoadCollection', ROWS)

  await call('AlterCollectionField', altered({ 'mmap.enabled': 'true' }))
  const { schema } = await call('DescribeCollection', ROWS)
  assert.deepEqual((schema as CollectionSchemaMessage).fields[1]?.type_params, [])

  const query = queryRequest('rows', null)
  const expr = "expires > ISO '2026-01-01T00:00:00'"
  await call('Query', { ...query, expr })
  const rejected: readonly (readonly [string, object])[] = [
    ['AlterCollection', altered({ timezone: 'Asia/Tokyo' })],
    ['AlterCollection', altered({ ttl_field: 'expires' })],
    ['AlterCollection', altered({ consistency_level: 'Bounded' })],
    ['AlterCollectionField', altered({ 'field.description': 'new' })],
    ['Query', { ...query, query_params: pairs({ order_by_fields: 'serial' }) }],
    ['Query', { ...query, expr, query_params: pairs({ timezone: 'Asia/Tokyo' }) }],
    ['Upsert', itemsRequest('rows', '', [1, 1], 'append', [1])],
  ]
  for (const [method, request] of rejected) await assert.rejects(call(method, request), /cluster version 3/)
})

test('at cluster version 3, a JSON field has one index, and a delete in a partition needs loaded rows', async () => {
  const scenario = await startScenario({ seed: 24, nodes: 1, node: { holdClusterVersion: 3 } })
  const client = new CollectionClient(scenario)
  const call = (method: string, request: object) =>
    client.call(scenario.cluster.nodes[0]?.running as RunningNode, method, request)
  const create = createRequest('rows', { shardCount: 1, isKeyed: false, isAutoId: false }) as {
    readonly schema: CollectionSchemaMessage
  }
  await call('CreateCollection', { ...create, schema: { ...create.schema, enable_dynamic_field: true } })
  const index = (field_name: string) =>
    call('CreateIndex', {
      ...ROWS,
      field_name,
      index_name: '',
      extra_params: pairs({ json_cast_type: 'double' }),
    })
  await index('first')
  await index('first')
  await assert.rejects(index('second'), /clusterVersionTooLow/)
  const key = create.schema.fields.find((field) => field.is_primary_key)?.name
  const deletion = { ...ROWS, partition_name: '_default', expr: `${key} == 1`, expr_template_values: {} }
  await assert.rejects(call('Delete', deletion), /not loaded/)
})
