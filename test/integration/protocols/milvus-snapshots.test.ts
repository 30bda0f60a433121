/** The nine snapshot RPCs through the Milvus SDK, on a node without any configuration. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import type { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { connectMilvus, refusal, startMilvusNode, succeeded } from '../milvus-client.ts'

const BOOKS = { collection_name: 'books' }
const SNAPSHOT = { ...BOOKS, snapshot_name: 'first' }
const SOURCE = { snapshot_name: 'first', source_collection_name: 'books' }

async function completed(
  client: MilvusClient,
  { job_id }: { readonly job_id: string | number },
): Promise<void> {
  for (;;) {
    const { info } = await succeeded(client.getRestoreSnapshotState({ job_id }))
    assert.equal(info.reason, '')
    if (String(info.state) === 'RestoreSnapshotCompleted') {
      assert(info.progress === 100 && Number(info.start_time) > 0 && Number(info.time_cost) > 0)
      return
    }
    await sleep(10)
  }
}

async function rowsOf(
  client: MilvusClient,
  collection_name: string,
  db_name = 'default',
): Promise<readonly object[]> {
  await succeeded(client.loadCollection({ collection_name, db_name }))
  return (
    await succeeded(client.query({ collection_name, db_name, filter: 'id >= 0', output_fields: ['*'] }))
  ).data
}

async function refused(call: Promise<object>, expected: RegExp): Promise<void> {
  const { codes, reason } = await refusal(() => call)
  assert.match(`${codes} ${reason}`, expected)
}

async function badRequests(client: MilvusClient): Promise<void> {
  const create = (more: object): Promise<object> => client.createSnapshot({ ...SNAPSHOT, ...more })
  await refused(create({ snapshot_name: ' ' }), /^1100 .*snapshot name should be not empty/)
  await refused(create({ snapshot_name: 'a/../b' }), /^1100 .*snapshot name can only contain/)
  await refused(
    create({ snapshot_name: '1a' }),
    /^1100 .*the first character of snapshot name must be an underscore or letter/,
  )
  await refused(
    create({ snapshot_name: 'a'.repeat(256) }),
    /^1100 .*the length of snapshot name must be not greater than limit/,
  )
  await refused(create({ collection_name: 'none' }), /^100 .*collection not found/)
  await refused(create({}), /already exists/)
  await refused(create({ compaction_protection_seconds: 604_801 }), /compaction_protection_seconds/)
  await refused(client.pinSnapshotData({ ...SNAPSHOT, ttl_seconds: -1 }), /ttl_seconds/)
  await refused(client.describeSnapshot({ ...BOOKS, snapshot_name: 'none' }), /not found/)
  await refused(client.getRestoreSnapshotState({ job_id: 999 }), /not found/)
  const restore = (target_collection_name: string, target_db_name = ''): Promise<object> =>
    client.restoreSnapshot({ ...SOURCE, target_collection_name, target_db_name })
  await refused(restore('books'), /^1100 .*books already exists in database/)
  await refused(restore('alias'), /^1100 .*alias already exists in database/)
  await refused(restore('a b'), /^1100 .*collection name/)
  await refused(restore('copy', 'none'), /^800 .*database not found/)
  await succeeded(client.dropSnapshot({ ...BOOKS, snapshot_name: 'none' }))
  assert.deepEqual((await succeeded(client.listSnapshots(BOOKS))).snapshots, ['empty', 'first'])
  assert.deepEqual((await succeeded(client.listRestoreSnapshotJobs({}))).jobs, [])
}

async function races(client: MilvusClient): Promise<void> {
  const race = <Reply>(call: () => Promise<Reply>): Promise<Reply[]> =>
    Promise.all(Array.from({ length: 8 }, call))
  const creates = await race(() => client.createSnapshot({ ...BOOKS, snapshot_name: 'raced' }))
  assert.deepEqual(
    creates.filter(({ reason }) => !reason.includes('already exists')).map(({ code }) => code),
    [0],
  )
  const restores = await race(() => client.restoreSnapshot({ ...SOURCE, target_collection_name: 'raced' }))
  const [winner, ...others] = restores.filter(({ status }) => !status.reason.includes('already exists'))
  assert.deepEqual(others, [])
  await completed(client, winner!)
}

/** Takes two snapshots and then changes the collection. Returns the rows of the second. */
async function prepare(client: MilvusClient): Promise<readonly object[]> {
  const data = Array.from({ length: 100 }, (_, id) => ({ id, vector: [id, 1], title: `book ${id}` }))
  await succeeded(
    client.createCollection({ ...BOOKS, dimension: 2, shards_num: 2, consistency_level: 'Strong' }),
  )
  await succeeded(client.createSnapshot({ ...BOOKS, snapshot_name: 'empty' }))
  await succeeded(client.createAlias({ ...BOOKS, alias: 'alias' }))
  await succeeded(client.createPartition({ ...BOOKS, partition_name: 'old' }))
  await succeeded(client.insert({ ...BOOKS, data: data.slice(0, 50) }))
  await succeeded(client.insert({ ...BOOKS, data: data.slice(50), partition_name: 'old' }))
  const rows = await rowsOf(client, 'books')
  assert.equal(rows.length, 100)
  await succeeded(client.releaseCollection(BOOKS))
  await succeeded(client.createSnapshot({ ...SNAPSHOT, collection_name: 'alias', description: 'größer' }))
  await succeeded(client.dropPartition({ ...BOOKS, partition_name: 'old' }))
  await succeeded(client.insert({ ...BOOKS, data: [{ id: 1, vector: [7, 7] }] }))
  return rows
}

test('snapshots through the Milvus SDK', async (t) => {
  const client = await connectMilvus(t, await startMilvusNode(t))
  const rows = await prepare(client)
  await t.test('invalid requests are refused and create nothing', () => badRequests(client))
  await t.test('exactly one of several concurrent creates or restores succeeds', () => races(client))
  await t.test('describe shows the collection as of the snapshot', async () => {
    const found = await succeeded(client.describeSnapshot({ ...SNAPSHOT, collection_name: 'alias' }))
    assert.partialDeepStrictEqual(found, {
      ...BOOKS,
      name: 'first',
      description: 'größer',
      partition_names: ['_default', 'old'],
    })
    assert(Number(found.create_ts) > 0 && found.s3_location.startsWith('file:///'))
  })
  await t.test('a restore into another database keeps the rows, partitions and index', async () => {
    await succeeded(client.createDatabase({ db_name: 'other' }))
    await completed(
      client,
      await succeeded(
        client.restoreSnapshot({ ...SOURCE, target_db_name: 'other', target_collection_name: 'books' }),
      ),
    )
    assert.deepEqual(await rowsOf(client, 'books', 'other'), rows)
    assert.deepEqual(
      await succeeded(client.listIndexes({ ...BOOKS, db_name: 'other' })),
      await client.listIndexes(BOOKS),
    )
    const { jobs } = await succeeded(client.listRestoreSnapshotJobs({ db_name: 'other' }))
    assert.deepEqual(
      jobs.map((job) => [job.snapshot_name, job.collection_name]),
      [['first', 'books']],
    )
  })
  await t.test('an empty snapshot restores, and a pin blocks its drop', async () => {
    const empty = { ...BOOKS, snapshot_name: 'empty' }
    await completed(
      client,
      await succeeded(
        client.restoreSnapshot({ ...SOURCE, snapshot_name: 'empty', target_collection_name: 'empty' }),
      ),
    )
    assert.deepEqual(await rowsOf(client, 'empty'), [])
    const { pin_id } = await succeeded(client.pinSnapshotData(empty))
    await refused(client.dropSnapshot(empty), /^2601 .*active pins exist/)
    await succeeded(client.unpinSnapshotData({ pin_id }))
    await succeeded(client.dropSnapshot(empty))
    await refused(client.describeSnapshot(empty), /not found/)
  })
  await t.test('a dropped collection is restored under its original name', async () => {
    await succeeded(client.dropAlias({ alias: 'alias' }))
    await succeeded(client.dropCollection(BOOKS))
    await refused(client.listSnapshots(BOOKS), /^100 .*collection not found/)
    await completed(
      client,
      await succeeded(client.restoreSnapshot({ ...SOURCE, target_collection_name: 'books' })),
    )
    assert.deepEqual(await rowsOf(client, 'books'), rows)
    assert.deepEqual((await succeeded(client.listSnapshots(BOOKS))).snapshots, [])
  })
})
