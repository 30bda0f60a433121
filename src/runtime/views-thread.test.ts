import assert from 'node:assert/strict'
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { type TestContext, test } from 'node:test'
import { Worker } from 'node:worker_threads'
import { createSimLog } from '../../sim/world/logger.ts'
import { createScheduler } from '../../sim/world/scheduler.ts'
import { makeColumn, makeField } from '../../test/support/tables/arbitrary-rows.ts'
import { definitionOf, rowsOf, SHARD, storedBatch, where } from '../../test/support/tables/hosted-shard.ts'
import { joinHits } from '../server/tables/reader/merge-replies.ts'
import { formatIndexFile, hexOfShard } from '../server/views/vector-indexes/index-file-name.ts'
import type { Hits } from '../server/views/view-messages.ts'
import { encodeRecordBatch, extractBatch } from '../state/tables/columns/record-batch.ts'
import { DataType } from '../state/tables/columns/schema.ts'
import { parseShardId, shardId, u64Bytes } from '../state/tables/shard/shard-records.ts'
import { DirectChannel } from './direct-channel.ts'
import { ThreadViews } from './views-thread.ts'

const SNAPSHOT = { id: 'a', step: 'read', database: '', name: '', fingerprint: '' } as const

function nameOf(table: number): string {
  const shard = hexOfShard(shardId({ collection: table, number: 0 }))
  return formatIndexFile({ shard, start: 0, field: 101, metric: 'L2', count: 10, sequence: 1 })
}

/** The worker ends with the test. */
async function startViews(t: TestContext): Promise<ThreadViews> {
  const directory = await mkdtemp(path.join(tmpdir(), 'holdfast-indexes-'))
  const views = new ThreadViews(directory, createSimLog(createScheduler()).logger('node'))
  t.after(() => views.end().then(() => rm(directory, { recursive: true })))
  return views
}

/** Opens an empty shard, and records the messages to the worker from the moment it is idle. */
async function startIdleViews(t: TestContext) {
  const views = await startViews(t)
  const fields = [makeField(100, 'id', DataType.int64, { isPrimaryKey: true })]
  views.open(SHARD, { schema: { fields }, graphs: [], lifeSeconds: null })
  await views.settled()
  return { views, post: t.mock.method(Worker.prototype, 'postMessage') }
}

test('the indexes of abandoned shards are removed even if no collection is loaded', async () => {
  const directory = await mkdtemp(path.join(tmpdir(), 'holdfast-indexes-'))
  try {
    const indexes = path.join(directory, 'indexes')
    const views = new ThreadViews(indexes, createSimLog(createScheduler()).logger('node'))
    await views.removeIndexes(() => true)
    await mkdir(indexes)
    for (const name of [nameOf(5), nameOf(6), 'empty.usearch']) await writeFile(path.join(indexes, name), '')
    await views.removeIndexes((shard) => parseShardId(shard).collection === 5)
    assert.deepEqual((await readdir(indexes)).toSorted(), [nameOf(6), 'empty.usearch'])
    await views.end()
  } finally {
    await rm(directory, { recursive: true })
  }
})

test('a multi-vector search returns the hits of the individual searches', async (t) => {
  const views = await startViews(t)
  const key = makeField(100, 'id', DataType.int64, { isPrimaryKey: true })
  const place = makeField(101, 'place', DataType.floatVector, { dimension: 1 })
  const shard = shardId({ collection: 5, number: 0 })
  views.open(shard, { schema: { fields: [key, place] }, graphs: [], lifeSeconds: null })
  const ids = Array.from({ length: 50 }, (_, at) => BigInt(at))
  const queries = new Uint8Array(Float32Array.from(ids, Number).buffer)
  const vectorOf = (at: number): Uint8Array => queries.slice(at * 4, at * 4 + 4)
  const places = ids.map((_, at) => Buffer.from(vectorOf(at)).toString('latin1'))
  const columns = new Map([
    [key.id, makeColumn(key, ids)],
    [place.id, makeColumn(place, places)],
  ])
  const batch = encodeRecordBatch({ kind: 'rows', partition: 1, rows: { count: ids.length, columns } })
  views.apply(shard, [extractBatch(1, u64Bytes(1n) + batch)])
  const search = {
    kind: 'search',
    choice: { expression: '', values: new Map(), partitions: null },
    field: place.id,
    metric: 'L2',
    limit: 3,
    expansion: 64,
    bounds: null,
    groupBy: null,
    fields: [],
  } as const
  for (const groupBy of [null, { field: key.id, size: 1, isStrict: true }]) {
    const all = await views.ask(shard, { ...search, groupBy, queries, queryCount: ids.length }, 0)
    const alone = await Promise.all(
      ids.map((_, at) => views.ask(shard, { ...search, groupBy, queries: vectorOf(at), queryCount: 1 }, 0)),
    )
    assert.deepEqual(all, { kind: 'hits', ...joinHits(alone as readonly Hits[]) })
    assert(all.kind === 'hits' && all.counts.length === ids.length && all.rows.count === 3 * ids.length)
  }
  const many = { ...search, queries, queryCount: ids.length }
  const refused = await views.ask(shard, { ...many, resultBytesMax: 100 }, 0)
  assert(refused.kind === 'needsMemory')
  const repeated = await views.ask(shard, { ...many, resultBytesMax: refused.bytes }, 0)
  assert.equal(repeated.kind, 'hits', 'the first refusal asks for the memory of all queries')
})

test('a failed read leaves the view intact', async (t) => {
  const views = await startViews(t)
  const key = makeField(100, 'id', DataType.int64, { isPrimaryKey: true })
  const shard = shardId({ collection: 5, number: 0 })
  views.open(shard, { schema: { fields: [key] }, graphs: [], lifeSeconds: null })
  const rows = { count: 2, columns: new Map([[key.id, makeColumn(key, [1n, 2n])]]) }
  views.apply(shard, [
    extractBatch(1, u64Bytes(1n) + encodeRecordBatch({ kind: 'rows', partition: 1, rows })),
  ])
  const choice = { expression: '', values: new Map(), partitions: null }
  const question = {
    metric: 'L2',
    queries: new Uint8Array(8),
    queryCount: 1,
    limit: 1,
    expansion: 1,
  } as const
  const unknown = {
    ...question,
    kind: 'search',
    choice,
    field: 999,
    bounds: null,
    groupBy: null,
    fields: [],
  } as const
  await assert.rejects(views.ask(shard, unknown, 0), /falsy/)
  assert.deepEqual(await views.ask(shard, { kind: 'count', choice }, 0), { kind: 'count', count: 2 })
})

test('a write and a read overtake a long scan, which keeps its snapshot and reports the field to index', async (t) => {
  const views = await startViews(t)
  const key = makeField(100, 'id', DataType.int64, { isPrimaryKey: true })
  const fields = [key, makeField(101, 'meta', DataType.json)]
  views.open(SHARD, definitionOf({ fields }, []))
  const rows = rowsOf(
    fields,
    Array.from({ length: 100_000 }, (_, id) => ({ id: BigInt(id), meta: '{"a":"b"}' })),
  )
  views.apply(SHARD, [storedBatch(1, { kind: 'rows', partition: 1, rows })])
  // While a call is pending, the next ones reach the worker in one message.
  const settled = views.settled()
  const scan = views.ask(SHARD, { kind: 'count', choice: where('meta["a"] == "b"') }, 0)
  views.apply(SHARD, [storedBatch(2, { kind: 'deletion', rows: rowsOf([key], [{ id: 99_999n }]) })])
  const lookup = views.ask(SHARD, { kind: 'count', choice: where('id in [1, 99999]') }, 0)
  await settled
  assert.deepEqual(await Promise.race([scan, lookup]), { kind: 'count', count: 1 })
  const plan = { access: 'scan', indexes: [], rowsExamined: 100_000, unindexed: ['meta["a"]'] }
  assert.deepEqual(await scan, { kind: 'count', count: 100_000, plan: { ...plan, fields: plan.unindexed } })
})

test('end() lets the worker exit by itself, and pending reads fail with a temporary error', async (t) => {
  const directory = await mkdtemp(path.join(tmpdir(), 'holdfast-indexes-'))
  t.after(() => rm(directory, { recursive: true }))
  const exitCode = new Promise((resolve) => process.once('worker', (worker) => worker.once('exit', resolve)))
  const views = new ThreadViews(directory, createSimLog(createScheduler()).logger('node'))
  const choice = { expression: '', values: new Map(), partitions: null }
  const read = views.ask(shardId({ collection: 5, number: 0 }), { kind: 'count', choice }, 0)
  await Promise.all([assert.rejects(read, { name: 'groupUnavailable' }), views.end()])
  // A terminated worker exits with 1, or aborts the process if it was inside a usearch call.
  assert.equal(await exitCode, 0)
})

test('reads that start together reach an idle worker in one message', async (t) => {
  const { views, post } = await startIdleViews(t)
  const reads = Array.from({ length: 8 }, () => views.ask(SHARD, { kind: 'count', choice: where('') }, 0))
  for (const reply of await Promise.all(reads)) assert.deepEqual(reply, { kind: 'count', count: 0 })
  assert.equal(post.mock.callCount(), 1)
})

test('a direct read that waits for the views ends without results if their worker dies', async (t) => {
  const { views, post } = await startIdleViews(t)
  await views.settled()
  const grant = views.direct.grant(() => {}) ?? assert.fail('the worker runs')
  const channel = new DirectChannel(grant.channel)
  assert(channel.ask([[SHARD, ['count', 'table', {}]]], grant.epoch, (channel.serialToReach() as number) + 2))
  channel.mailbox.ring()
  const worker = post.mock.calls[0]?.this as Worker
  worker.ref()
  await Promise.all([channel.untilAnswered(), worker.terminate()])
  assert.deepEqual([channel.takeResults(), channel.ask([], channel.epoch, 0)], [[], false])
  assert.notEqual(channel.epoch, grant.epoch)
})

test('opening, changing or closing a view revokes the permits at once, but a write or a read does not', async (t) => {
  const { views } = await startIdleViews(t)
  const fields = [makeField(100, 'id', DataType.int64, { isPrimaryKey: true })]
  const definition = { schema: { fields }, graphs: [], lifeSeconds: null }
  const record = u64Bytes(0n) + encodeRecordBatch({ kind: 'several', batches: [] })
  const calls: Record<string, () => unknown> = {
    append: () => views.append(SHARD, 1, record),
    apply: () => views.apply(SHARD, [extractBatch(2, record)]),
    ask: () => views.ask(SHARD, { kind: 'count', choice: where('') }, 0),
    status: () => views.status(),
    change: () => views.change(SHARD, definition),
    open: () => views.open(SHARD, definition),
    close: () => views.close(SHARD),
    end: () => views.end(),
  }
  const revoking: string[] = []
  const keepAlive = setInterval(() => {}, 1_000)
  t.after(() => clearInterval(keepAlive))
  for (const [name, call] of Object.entries(calls)) {
    const { channel, epoch } = views.direct.grant(() => {}) ?? assert.fail('the worker runs')
    const ended = call()
    if (new DirectChannel(channel).epoch !== epoch) revoking.push(name)
    await ended
  }
  assert.deepEqual(revoking, ['change', 'open', 'close', 'end'])
})

test('a pin and its end travel with the next message to the worker', async (t) => {
  const { views, post } = await startIdleViews(t)
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const read = async () =>
    (await views.ask(SHARD, { kind: 'count', choice: where(''), snapshot: SNAPSHOT }, 0)).kind
  views.pin(SNAPSHOT.id, [])
  await new Promise(setImmediate)
  assert.deepEqual([await read(), post.mock.callCount()], ['count', 1])
  views.unpin(SNAPSHOT.id)
  await new Promise(setImmediate)
  assert.equal(post.mock.callCount(), 1)
  // Without another message, the timer sends it.
  t.mock.timers.runAll()
  assert.deepEqual([post.mock.callCount(), await read()], [2, 'refused'])
})

test('the reads of a snapshot that start together reach an idle worker in one message', async (t) => {
  const { views, post } = await startIdleViews(t)
  const limits = { number: 0, nowMs: 0, clockOffsetMs: 0, resultBytesMax: 0 }
  const request = {
    kind: 'forwarded',
    read: '',
    shard: SHARD,
    snapshot: SNAPSHOT,
    ...limits,
  } as const
  views.pin(SNAPSHOT.id, [])
  await Promise.all([views.ask(SHARD, request, 0), views.ask(SHARD, request, 0)])
  assert.deepEqual(
    post.mock.calls.map(({ arguments: [messages] }) => (messages as unknown[]).length),
    [3],
  )
})
