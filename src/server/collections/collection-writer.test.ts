import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import fc from 'fast-check'
import { createSimClock } from '../../../sim/world/clock.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import {
  arbitraryRows,
  makeColumn,
  makeField,
  type Value,
  valuesOf,
} from '../../../test/support/collections/arbitrary-rows.ts'
import { MemoryShard } from '../../../test/support/collections/memory-shard.ts'
import type { ByteString } from '../../base/bytes.ts'
import { storageError } from '../../base/errors/errors.ts'
import { makeGroupId } from '../../base/ids.ts'
import { type Collection, NO_COLLECTIONS } from '../../collections/catalog/collections.ts'
import type { Column, Rows } from '../../collections/column.ts'
import { gatherRows } from '../../collections/gather-rows.ts'
import {
  batchesOf,
  decodeStoredBatch,
  extractBatch,
  type StoredBatch,
} from '../../collections/record-batch.ts'
import { RequestError } from '../../collections/request/request-error.ts'
import { DataType, type Field } from '../../collections/schema.ts'
import { makesShardGrow, parseHeadReply, ShardStep } from '../../collections/shard/execute-shard.ts'
import { parseShardId, shardId } from '../../collections/shard/shard-records.ts'
import { spreadRows } from '../../collections/spread.ts'
import { CollectionWriter, type KeyedInsert } from './collection-writer.ts'
import { writeOnce } from './commits/write-once.ts'
import type { Call } from './service/call.ts'
import { EarlySequences } from './service/early-sequences.ts'
import type { ShardRouter } from './shard-router.ts'
import { deleteRows } from './statements/delete-rows.ts'
import type { Planner } from './statements/row-plan.ts'
import { insertRows } from './statements/write-rows.ts'

const KEY = makeField(100, 'id', DataType.varChar, { isPrimaryKey: true })
const TENANT = makeField(101, 'tenant', DataType.int32, { isPartitionKey: true })
const SHARDS = 3
const PARTITIONS = [11, 12, 13, 14]

test("a row and its deletion go to the same shard, and a tenant's rows to one partition", async () => {
  await fc.assert(
    fc.asyncProperty(arbitraryRows([KEY, TENANT], 30), async (rows) => {
      const { writer, batches } = createShards()
      const target = collection([KEY, TENANT])
      const inserted = await insert(writer, target, rows)
      const deleted = await remove(writer, target, columnOf(rows, KEY))
      assert(rows.count === 0 || deleted > inserted)

      const found: { readonly id: Value; readonly shard: number }[] = []
      const gone = new Set<string>()
      const partitionOf = new Map<Value, number>()
      for (const [shard, { batch }] of batches().flatMap((own, at) => own.map((one) => [at, one] as const))) {
        assert(batch.kind === 'rows' || batch.kind === 'deletion')
        const ids = valuesOf(columnOf(batch.rows, KEY))
        if (batch.kind === 'deletion') for (const id of ids) gone.add(`${shard} ${String(id)}`)
        else {
          for (const id of ids) found.push({ id, shard })
          for (const tenant of valuesOf(columnOf(batch.rows, TENANT))) {
            assert.equal(partitionOf.get(tenant) ?? batch.partition, batch.partition)
            partitionOf.set(tenant, batch.partition)
          }
        }
      }
      assert.deepEqual(
        found.map(({ id }) => String(id)).toSorted(byText),
        // Only the last row with a key is stored.
        [...new Set(valuesOf(columnOf(rows, KEY)).map(String))].toSorted(byText),
      )
      for (const { id, shard } of found) assert(gone.has(`${shard} ${String(id)}`))
    }),
  )
})

test('an insert into a dropped collection is rejected if any shard knows of the drop', async () => {
  const { writer, ask } = createShards()
  const target = collection([KEY])
  const ids = Array.from({ length: 30 }, (_, at) => `row ${at}`)
  const rows: Rows = { count: ids.length, columns: new Map([[KEY.id, makeColumn(KEY, ids)]]) }
  await insert(writer, target, rows)
  const shard = shardId({ collection: target.id, number: 1 })
  assert.equal(parseHeadReply(ask(shard, [ShardStep.head]))?.rows, rowsIn(rows, ask, target))
  ask(shard, [ShardStep.drop, '100'])
  await assert.rejects(insert(writer, target, rows), { kind: 'collectionNotFound' })
  assert.equal(parseHeadReply(ask(shard, [ShardStep.head])), null)
})

test('a multi-shard write waits for every shard, and counts as refused only if all refuse', async () => {
  const scenarios = [
    { count: 30, ends: ['noLeader', 'overloaded', 'noLeader'], reported: 'noLeader' },
    { count: 30, ends: ['noLeader', 'done', 'noLeader'], reported: 'partlyWritten' },
    { count: 30, ends: ['noLeader', 'done', 'outcomeUnknown'], reported: 'outcomeUnknown' },
    // Shards that get no row have written nothing.
    { count: 1, ends: ['noLeader'], reported: 'noLeader' },
  ] as const
  for (const { count, ends, reported } of scenarios) {
    const left = [...ends]
    const ask = async (_shard: ByteString, args: readonly ByteString[]): Promise<ByteString> => {
      await setImmediate()
      const end = left.shift() ?? assert.fail('one more shard')
      if (end !== 'done') throw storageError(end)
      return new MemoryShard().run(args)
    }
    const ids = Array.from({ length: count }, (_, at) => `row ${at}`)
    const writer = writerOn({ ask })
    await assert.rejects(remove(writer, collection([KEY]), makeColumn(KEY, ids)), { name: reported })
    assert.deepEqual(left, [])
  }
})

test('a field that is null in every row is not stored', async () => {
  const { writer, batches } = createShards()
  const place = makeField(102, 'place', DataType.floatVector, { dimension: 4, isNullable: true })
  const columns = new Map([
    [KEY.id, makeColumn(KEY, ['a', 'b'])],
    [place.id, makeColumn(place, [null, null])],
  ])
  await insert(writer, collection([KEY, place]), { count: 2, columns })
  for (const { batch } of batches().flat())
    assert.deepEqual(batch.kind === 'rows' && [...batch.rows.columns.keys()], [KEY.id])
})

test('emptying a partition writes to every shard', async () => {
  const { writer, batches } = createShards()
  await writer.emptyPartitions(collection([KEY]), [12, 14])
  for (const own of batches())
    assert.deepEqual(
      own.map(({ batch }) => batch),
      [12, 14].map((partition) => ({ kind: 'droppedPartition', partition })),
    )
})

test('the retry of a partly applied autoID insert writes only the missing shards, with the original keys', async () => {
  for (let failing = 0; failing < SHARDS; failing++) {
    const { writer, ask, batches } = createShards()
    const target = collection([KEY])
    const keysFrom = (first: number): string[] => Array.from({ length: 30 }, (_, at) => String(first + at))
    const withKeys = (first: number): Rows => ({
      count: 30,
      columns: new Map([[KEY.id, makeColumn(KEY, keysFrom(first))]]),
    })
    const down = shardId({ collection: target.id, number: failing })
    const broken = writerOn({
      ask: async (shard, args) =>
        shard === down ? Promise.reject(storageError('noLeader')) : ask(shard, args),
    })
    // With this request ID, shard 0 decides the generated keys.
    const tag = { id: 'ff0000', delivery: null }
    await assert.rejects(broken.insertOnce(target, keyed(100, withKeys), tag), {
      name: failing === 0 ? 'noLeader' : 'partlyWritten',
    })
    const { firstKey } = await writer.insertOnce(target, keyed(200, withKeys), tag)
    assert.equal(firstKey, failing === 0 ? 200 : 100)
    const stored = batches()
      .flat()
      .flatMap(({ batch }) => (batch.kind === 'rows' ? valuesOf(columnOf(batch.rows, KEY)) : []))
    assert.deepEqual(stored.map(String).toSorted(byText), keysFrom(firstKey))
  }
})

test('an autoID insert that stored only its deduplication record fails with a status that SDKs do not retry', async () => {
  for (const refusal of [storageError('diskFull'), storageError('noLeader')]) {
    const { ask } = createShards()
    const writer = writerOn({
      ask: async (shard, args) => (makesShardGrow(args) ? Promise.reject(refusal) : ask(shard, args)),
    })
    const withKeys = (): Rows => ({ count: 1, columns: new Map([[KEY.id, makeColumn(KEY, ['1'])]]) })
    const errors: unknown[] = []
    for (let deciding = 0; deciding < SHARDS; deciding++)
      await writer
        .insertOnce(collection([KEY]), keyed(1, withKeys), {
          id: `ff000${deciding}`,
          delivery: null,
        })
        .catch((error: unknown) => errors.push(error))
    const afterReceipt = errors.filter((error) => error instanceof RequestError)
    assert.deepEqual([errors.includes(refusal), afterReceipt.length], [true, SHARDS - 1])
    for (const { message } of afterReceipt)
      assert.match(message, new RegExp(`^${refusal.code} ${refusal.name}: no row was written`))
  }
})

/** Runs a write as the service does. Any read finds `stored` in the first shard. */
function write(writer: CollectionWriter, target: Collection, planner: Planner, stored?: Rows) {
  const known = { ...NO_COLLECTIONS, collections: [target] }
  const askAt = async (shard: ByteString) => ({
    kind: 'rows',
    rows: parseShardId(shard).number === 0 ? stored : gatherRows(stored as Rows, new Uint32Array()),
  })
  const reader = { nextSequence: async () => 1, askAt, run: async () => null }
  const call = {
    writer,
    reader,
    clock: createSimClock(createScheduler()),
    router: { hasPeers: false },
    leaderRounds: new Map(),
    earlySequences: new EarlySequences(),
    catalog: { known, read: async () => known },
    metadata: () => undefined,
    clusterVersion: () => 1,
  } as unknown as Call
  return writeOnce(call, { db_name: target.database, collection_name: target.name }, planner)
}

async function insert(writer: CollectionWriter, target: Collection, rows: Rows): Promise<bigint> {
  return (
    await write(
      writer,
      target,
      insertRows(() => rows),
    )
  ).time
}

async function remove(writer: CollectionWriter, target: Collection, keys: Column): Promise<bigint> {
  const values = new Map([['ids', valuesOf(keys) as string[]]])
  return (await write(writer, target, deleteRows({ expression: 'id in {ids}', values }))).time
}

function writerOn(router: Pick<ShardRouter, 'ask'>): CollectionWriter {
  const clock = createSimClock(createScheduler())
  // No test runs the scheduler.
  clock.endOfTurn = (run) => void Promise.resolve().then(run)
  return new CollectionWriter({
    clock,
    random: createSimRandom(1),
    // Each shard is in a group of its own.
    router: {
      ...router,
      groupOf: (shard) => makeGroupId(1 + parseShardId(shard).number),
      send: () => assert.fail('a commit across groups'),
      throttle: async () => {},
    },
  })
}

function byText(left: string, right: string): number {
  return left < right ? -1 : Number(left > right)
}

/** The row count minus the counts that the other shards report. */
function rowsIn(
  rows: Rows,
  ask: (shard: ByteString, args: readonly ByteString[]) => ByteString,
  { id }: Collection,
) {
  const others = [0, 2].map((number) =>
    parseHeadReply(ask(shardId({ collection: id, number }), [ShardStep.head])),
  )
  return others.reduce((left, head) => left - (head?.rows ?? 0), rows.count)
}

function collection(fields: readonly Field[]): Collection {
  const partitions = PARTITIONS.map((id) => ({ id, name: id === 11 ? '_default' : `p${id}`, createdMs: 0 }))
  return {
    id: 5,
    database: 'default',
    name: 'rows',
    properties: {},
    loaded: PARTITIONS,
    shardCount: SHARDS,
    schema: { fields },
    partitions,
  } as unknown as Collection
}

function columnOf({ columns }: Rows, { id }: Field) {
  const column = columns.get(id)
  assert(column !== undefined)
  return column
}

function createShards() {
  const shards = new Map<ByteString, MemoryShard>()
  const ask = (id: ByteString, args: readonly ByteString[]): ByteString => {
    const shard = shards.get(id) ?? new MemoryShard()
    shards.set(id, shard)
    shard.timeMs += 1
    return shard.run(args)
  }
  const batches = (): readonly (readonly StoredBatch[])[] =>
    [...shards.values()].map((shard) =>
      shard.batches().map(({ sequence, record }) => decodeStoredBatch(extractBatch(sequence, record))),
    )
  const router = {
    ask: (shard: ByteString, args: readonly ByteString[]) => Promise.resolve(ask(shard, args)),
  }
  return { writer: writerOn(router), ask, batches }
}

function keyed(firstKey: number, withKeys: (first: number) => Rows): KeyedInsert {
  const target = collection([KEY])
  const planFrom: KeyedInsert['planFrom'] = (first) => async (number) => {
    const all = withKeys(first)
    const rows = gatherRows(all, spreadRows(columnOf(all, KEY), SHARDS)[number] as Uint32Array)
    const batches = batchesOf(rows, 11)
    return { shard: shardId({ collection: target.id, number }), batches, guards: { keyField: KEY.id } }
  }
  return { firstKey, planFrom }
}
