/** The operator's commands on a sharded table: moves, backups, restores and recovery, with real processes. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type Database } from '../../../src/index.ts'
import { withRedis } from '../../compatibility/fixtures/clients.ts'
import { untilArchived } from '../../support/until-archived.ts'
import { runCli } from '../cli-node.ts'
import { readEndpointsJson, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

const OPTIONS = { timeout: 240_000 }
const ORDERS = { shardBy: 'tenant', schema: { tenant: 'string', note: 'string' } } as const
/** Enough to reach every bucket. */
const TENANTS = Array.from({ length: 100 }, (_, at) => `t${100 + at}`)

type Placement = {
  configuration: number
  groups: { slots: number[][]; buckets?: number[] }[]
  moves: unknown[]
  bucketMoves?: { bucket: number }[]
}

const rowsOf = (id: number) => TENANTS.map((tenant) => ({ tenant, id, note: `${tenant}/${id}` }))

async function holdfast(data: string, command: string): Promise<string> {
  const { code, out, err } = await runCli([...command.split(' '), '--data-dir', data])
  assert.equal(code, 0, `${command}\n${out}${err}`)
  return out
}

async function cluster(data: string, command: string): Promise<Placement> {
  return JSON.parse(await holdfast(data, `cluster ${command} --json`)) as Placement
}

async function bucketCounts(data: string, command: string): Promise<number[]> {
  return (await cluster(data, command)).groups.map(({ buckets = [] }) => buckets.length)
}

async function withDatabase(data: string, work: (db: Database) => Promise<void>): Promise<void> {
  await using db = await connect(`holdfast://127.0.0.1:${(await readEndpointsJson(data)).redis.port}`)
  await work(db)
}

async function insert(db: Database, id: number): Promise<void> {
  await (await db.tables.create('orders', ORDERS)).insert(rowsOf(id))
}

/** Every tenant must have exactly the IDs below `end`. */
function checkRows(data: string, end: number, name = 'orders'): Promise<void> {
  return withDatabase(data, async ({ tables }) => {
    const orders = tables.get(name, ORDERS)
    await orders.load()
    const expected = Array.from({ length: end }, (_, id) => rowsOf(id)).flat()
    assert.deepEqual(await orders.query({ limit: 16_384 }), expected)
    assert.deepEqual(await orders.get(rowsOf(0)), rowsOf(0))
  })
}

async function start(t: TestContext, ...flags: readonly string[]) {
  const data = await temporaryDirectory(t)
  return { data, node: await startNodeProcess(t, data, flags) }
}

test(
  'buckets move, roll back and leave a removed group under writes, unseen by Redis clients',
  OPTIONS,
  async (t) => {
    const { data } = await start(t)
    assert.doesNotMatch(JSON.stringify(await cluster(data, 'show')), /bucket/i)
    await withDatabase(data, async (db) => {
      await insert(db, 0)
      await db.atomic().set('a', '1').set('b', '1').commit()
      const stop = new AbortController()
      let end = 1
      const write = async (): Promise<void> => {
        for (; !stop.signal.aborted && end < 160; end++) {
          await Promise.all(rowsOf(end).map((row) => db.atomic().insertRows('orders', [row]).commit()))
          await sleep(200)
        }
      }
      await Promise.all([write(), moveAround(data).finally(() => stop.abort())])
      await checkRows(data, end)
    })
  },
)

async function moveAround(data: string): Promise<void> {
  const { configuration } = await cluster(data, 'add-group --wait')
  const { moves, bucketMoves } = await cluster(data, 'move --buckets 3 2')
  assert.deepEqual([moves, bucketMoves?.map(({ bucket }) => bucket)], [[], [3]])
  assert.deepEqual(await bucketCounts(data, 'rebalance --wait'), [8, 8])
  assert.match(await holdfast(data, 'cluster show'), /BUCKETS\n.* 0-16383 +0-2,4-8\n.* - +3,9-15\n/)
  await withRedis(data, {}, async (redis) => {
    assert.deepEqual(
      (await redis.cluster('SLOTS')).map((range) => range.slice(0, 2)),
      [[0, 16_383]],
    )
    assert.deepEqual(await redis.multi().dbsize().flushall().exec(), [
      [null, 2],
      [null, 'OK'],
    ])
  })
  assert.deepEqual(await bucketCounts(data, `rollback ${configuration} --wait`), [16, 0])
  assert.deepEqual(await bucketCounts(data, 'move --buckets 0-4 2 --wait'), [11, 5])
  await cluster(data, 'remove-group 2')
  assert.equal((await bucketCounts(data, 'rebalance --wait'))[0], 16)
}

test('snapshots, backups, the archive and a forced new cluster keep a sharded table', OPTIONS, async (t) => {
  const store = await temporaryDirectory(t)
  const { data, node } = await start(t, '--groups', '2', '--backup-to', store, '--archive-interval', '200ms')
  // The base backup predates the buckets, so the replay assigns and moves them.
  await untilArchived(data)
  await withDatabase(data, (db) => insert(db, 0))
  await holdfast(data, 'snapshot create orders first')
  assert.deepEqual(await bucketCounts(data, 'move --buckets 0-3 2 --wait'), [4, 12])
  await withDatabase(data, (db) => insert(db, 1))
  await untilArchived(data)
  const at = new Date().toISOString()
  await withDatabase(data, (db) => insert(db, 2))
  await untilArchived(data)
  await holdfast(data, 'snapshot restore orders first --to earlier')
  await checkRows(data, 1, 'earlier')

  const restored = await temporaryDirectory(t)
  await holdfast(restored, `backup restore --from ${store} --at ${at}`)
  await startNodeProcess(t, restored)
  assert.deepEqual(await bucketCounts(restored, 'show'), [4, 12])
  assert.deepEqual(await bucketCounts(restored, 'rebalance --wait'), [8, 8])
  await checkRows(restored, 2)

  await holdfast(data, 'backup create')
  for (const counts of [[16], [6, 5, 5]]) {
    const other = (await start(t, '--groups', String(counts.length))).data
    await holdfast(other, `backup restore --from ${store} --table orders`)
    await holdfast(other, `backup restore --from ${store} --table orders --at ${at} --to earlier`)
    assert.deepEqual(await bucketCounts(other, 'show'), counts)
    await checkRows(other, 3)
    await checkRows(other, 2, 'earlier')
  }

  await withRedis(data, {}, async (redis) => assert.equal(await redis.call('SCRUB'), 'OK'))
  const { clusterId } = JSON.parse(await holdfast(data, 'status --json')) as { clusterId: string }
  node.kill('SIGKILL')
  await node.exited
  await holdfast(data, `cluster unsafe-recover --cluster ${clusterId}`)
  await startNodeProcess(t, data)
  assert.deepEqual(await bucketCounts(data, 'rebalance --wait'), [8, 8])
  await checkRows(data, 3)
})

for (const fixture of ['format-1', 'format-3', 'format-4', 'format-5', 'format-6'])
  for (const source of ['data', 'backup'])
    test(`${fixture}: the ${source} of an earlier release gets buckets that move`, OPTIONS, async (t) => {
      const directory = await temporaryDirectory(t)
      const data = join(directory, 'data')
      const archive = join(import.meta.dirname, `../../compatibility/fixtures/${fixture}/${source}.tar.gz`)
      execFileSync('tar', ['-xzf', archive, '-C', directory])
      if (source === 'backup') await holdfast(data, `backup restore --from ${join(directory, source)}`)
      await startNodeProcess(t, data)
      await withDatabase(data, (db) => insert(db, 0))
      const { groups } = await cluster(data, 'add-group --wait')
      assert.equal((await bucketCounts(data, `move --buckets 7-8 ${groups.length} --wait`)).at(-1), 2)
      await checkRows(data, 1)
    })
