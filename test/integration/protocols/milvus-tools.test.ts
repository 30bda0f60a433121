/** Requests that Milvus' tools and applications rely on, through the Node.js SDK against a real node. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { DataType, type FieldType, type MilvusClient } from '@zilliz/milvus2-sdk-node'
import { connectMilvus, refusal, succeeded } from '../milvus-client.ts'
import { addUser, denied, type RbacNode, ROOT, rest, startRbacNode } from '../rbac-node.ts'

type Fixture = {
  readonly t: TestContext
  readonly node: RbacNode
  readonly client: MilvusClient
  readonly collection_name: string
}

const FIELDS: FieldType[] = [
  { name: 'id', data_type: DataType.Int64, is_primary_key: true },
  { name: 'v', data_type: DataType.FloatVector, dim: 2 },
  { name: 'j', data_type: DataType.JSON, nullable: true },
  { name: 'n', data_type: DataType.Int64, default_value: 7 },
]
const DEFINITION = {
  fields: FIELDS,
  shards_num: 2,
  consistency_level: 'Strong',
  enable_dynamic_field: true,
} as const

const rowsWith = (...ids: number[]) => ids.map((id) => ({ id, v: [id, 1], j: { list: [1, id] } }))

async function reasonOf(call: Promise<object>): Promise<string> {
  return (await refusal(() => call)).reason
}

async function idsOf({ client, collection_name }: Fixture, filter = 'id >= 0'): Promise<number[]> {
  await succeeded(client.loadCollectionSync({ collection_name }))
  const { data } = await succeeded(client.query({ collection_name, filter, output_fields: ['id'] }))
  return data.map(({ id }) => Number(id))
}

async function forceMerge({ client, collection_name }: Fixture): Promise<void> {
  await succeeded(client.insert({ collection_name, data: rowsWith(1, 2, 3, 4, 5, 6) }))
  const { infos } = await succeeded(client.getPersistentSegmentInfo({ collectionName: collection_name }))
  assert.deepEqual(
    infos.map(({ is_sorted }) => is_sorted),
    [true, true],
  )
  const compact = (target_size: number) => client.compact({ collection_name, target_size })
  for (const size of [-1, 1]) assert.match(await reasonOf(compact(size)), /target_size must be at least/)
  for (const size of [2, 64, 500]) await succeeded(compact(size))
  const { compactionID } = await succeeded(compact(2 ** 43 - 1))
  const { mergeInfos } = await succeeded(client.getCompactionStateWithPlans({ compactionID }))
  assert.deepEqual(
    mergeInfos.flatMap(({ sources }) => sources),
    infos.map(({ segmentID }) => segmentID),
  )
}

async function deleteInPartition(fixture: Fixture): Promise<void> {
  const { client, collection_name } = fixture
  const inPartition = { collection_name, partition_name: 'p' }
  await succeeded(client.createPartition(inPartition))
  await succeeded(client.insert({ collection_name, data: rowsWith(1, 2) }))
  await succeeded(client.insert({ ...inPartition, data: rowsWith(3, 4, 5) }))
  const remove = (filter: string) => client.delete({ ...inPartition, filter })
  assert.equal((await succeeded(remove('id in [1, 3, 9]'))).delete_cnt, '1')
  assert.match(await reasonOf(remove('id > 0')), /not loaded/)
  await succeeded(client.loadPartitionsSync({ collection_name, partition_names: ['_default'] }))
  assert.equal((await succeeded(remove('id in [2, 4]'))).delete_cnt, '1')
  assert.deepEqual(await idsOf(fixture), [1, 2, 5])
}

async function createTwice(fixture: Fixture): Promise<void> {
  const { client, collection_name } = fixture
  await succeeded(client.insert({ collection_name, data: rowsWith(1) }))
  const create = (more: object) => client.createCollection({ collection_name, ...DEFINITION, ...more })
  await succeeded(create({}))
  assert.deepEqual(await idsOf(fixture), [1])
  for (const [difference, more] of Object.entries({
    fields: { enable_dynamic_field: false },
    description: { description: 'other' },
    shards_num: { shards_num: 1 },
    consistency_level: { consistency_level: 'Bounded' },
    properties: { properties: { 'mmap.enabled': 'true' } },
  }))
    assert.match(
      await reasonOf(create(more)),
      new RegExp(`already exists: \\w+, with different ${difference};`),
    )
  await succeeded(client.createAlias({ collection_name, alias: 'taken' }))
  assert.match(await reasonOf(create({ collection_name: 'taken' })), /already exists/)
}

async function restoreAsCollectionAdmin({ t, node, client, collection_name }: Fixture): Promise<void> {
  const connectAs = async (name: string, privilege: string): Promise<MilvusClient> =>
    connectMilvus(t, node, { token: await addUser(node, name, [[privilege, 'default', collection_name]]) })
  const [owner, reader] = [
    await connectAs('owner', 'CollectionAdmin'),
    await connectAs('reader', 'CollectionReadOnly'),
  ]
  await succeeded(owner.createSnapshot({ collection_name, snapshot_name: 's' }))
  const restore = {
    source_collection_name: collection_name,
    snapshot_name: 's',
    target_collection_name: 'copy',
  }
  await denied(reader.restoreSnapshot(restore))
  await succeeded(client.createDatabase({ db_name: 'other' }))
  await denied(owner.restoreSnapshot({ ...restore, target_db_name: 'other' }))
  const { job_id } = await succeeded(owner.restoreSnapshot(restore))
  const stateOf = async () => String((await succeeded(owner.getRestoreSnapshotState({ job_id }))).info.state)
  while (/Pending|Executing|InProgress/.test(await stateOf())) await sleep(20)
  assert.equal(await stateOf(), 'RestoreSnapshotCompleted')
  assert.match(await reasonOf(reader.getRestoreSnapshotState({ job_id })), /not found/)

  await succeeded(client.createAlias({ collection_name: 'copy', alias: 'restored' }))
  const { jobs } = await succeeded(client.listRestoreSnapshotJobs({ collection_name: 'restored' }))
  assert.deepEqual(
    jobs.map((job) => job.job_id),
    [job_id],
  )
}

async function jsonIndexes(fixture: Fixture): Promise<void> {
  const { client, collection_name } = fixture
  const create = (field_name: string, json_path: string, more: object = {}) =>
    client.createIndex({
      collection_name,
      field_name,
      index_type: 'INVERTED',
      params: { json_path, json_cast_type: 'double' },
      ...more,
    })
  const described = async () =>
    (await succeeded(client.describeIndex({ collection_name }))).index_descriptions.map(
      ({ index_name, field_name }) => `${index_name} on ${field_name}`,
    )
  for (const path of ['j["a"]', 'j["b"][0]', 'j["a"]', 'j["b"][0]']) await succeeded(create('j', path))
  await succeeded(create('j', 'j["c"]', { index_name: 'third' }))
  await succeeded(create('extra', 'extra["x"]'))
  assert.match(await reasonOf(create('j', "j['a']", { index_name: 'again' })), /already has the index/)
  assert.deepEqual(await described(), ['j on j', 'j/b/0 on j', 'third on j', '$meta/extra/x on extra'])
  await succeeded(client.dropIndex({ collection_name, index_name: 'j/b/0' }))
  assert.equal((await described()).length, 3)
  await succeeded(client.insert({ collection_name, data: rowsWith(1, 2, 3) }))
  assert.deepEqual(await idsOf(fixture, 'j["list"] == [1, 2]'), [2])
}

async function indexDefaults({ client, collection_name }: Fixture): Promise<void> {
  for (const field_name of ['v', 'n']) await succeeded(client.createIndex({ collection_name, field_name }))
  const { index_descriptions } = await succeeded(client.describeIndex({ collection_name }))
  const valuesOf = (name: string) =>
    index_descriptions.map(({ params }) => params.find(({ key }) => key === name)?.value)
  assert.deepEqual(valuesOf('index_type'), ['AUTOINDEX', 'AUTOINDEX'])
  assert.deepEqual(valuesOf('metric_type'), ['COSINE', undefined])
}

async function topology({ node, client, collection_name }: Fixture): Promise<void> {
  const resource_group = '__default_resource_group'
  assert.deepEqual((await succeeded(client.listResourceGroups())).resource_groups, [resource_group])
  assert.deepEqual((await rest(node, ROOT, 'resource_groups/list')).data, [resource_group])
  await succeeded(client.loadCollectionSync({ collection_name }))
  const { resource_group: group } = await succeeded(client.describeResourceGroup({ resource_group }))
  assert.deepEqual([group.num_available_node, group.num_loaded_replica[collection_name]], [1, 1])
  assert.match(await reasonOf(client.describeResourceGroup({ resource_group: 'fast' })), /not found/)

  type Node = {
    readonly identifier: number
    readonly connected: readonly { readonly connected_identifier: number }[]
    readonly infos: { readonly type: string; readonly system_info: { readonly deploy_mode: string } }
  }
  const { response } = await succeeded(client.getMetric({ request: { metric_type: 'system_info' } }))
  const nodeOf = (type: string): Node =>
    (response.nodes_info as Node[]).find(({ infos }) => infos.type === type) ?? assert.fail(type)
  assert.equal(nodeOf('rootcoord').infos.system_info.deploy_mode, 'STANDALONE')
  for (const role of ['query', 'data'])
    assert.equal(nodeOf(`${role}coord`).connected[0]?.connected_identifier, nodeOf(`${role}node`).identifier)
}

const CASES = {
  'segments are sorted, compaction plans cover them, and a small target size is refused': forceMerge,
  'a delete by key in a partition needs no loaded rows': deleteInPartition,
  'a repeated creation succeeds only with the same definition': createTwice,
  'CollectionAdmin restores a snapshot and follows the job, which an alias also finds':
    restoreAsCollectionAdmin,
  'a JSON field has one index per path, and its lists can be compared': jsonIndexes,
  'an index is described with its default type and metric': indexDefaults,
  'the default resource group and the coordinators are listed': topology,
}

test('Milvus tools', { timeout: 180_000 }, async (t) => {
  const node = await startRbacNode(t)
  const client = node.root
  for (const [title, run] of Object.entries(CASES))
    await t.test(title, async () => {
      await succeeded(client.createCollection({ collection_name: run.name, ...DEFINITION }))
      await run({ t, node, client, collection_name: run.name })
    })
})
