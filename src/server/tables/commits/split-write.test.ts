import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import fc from 'fast-check'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import {
  arbitraryRows,
  makeColumn,
  makeField,
  type Value,
  valuesOf,
} from '../../../../test/support/tables/arbitrary-rows.ts'
import { MemoryShard } from '../../../../test/support/tables/memory-shard.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { makeGroupId } from '../../../base/ids.ts'
import { MEMORY_COSTS, UNLIMITED_LEASES } from '../../../base/memory-lease.ts'
import { NO_TABLES, type Table, type Tables } from '../../../state/tables/catalog/tables.ts'
import type { Column, Rows } from '../../../state/tables/columns/column.ts'
import {
  decodeStoredBatch,
  extractBatch,
  type StoredBatch,
} from '../../../state/tables/columns/record-batch.ts'
import { DataType, type Field } from '../../../state/tables/columns/schema.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { makesShardGrow, parseHeadReply, ShardStep } from '../../../state/tables/shard/execute-shard.ts'
import { parseShardId, shardId } from '../../../state/tables/shard/shard-records.ts'
import { keysInBlock } from '../../../state/tables/values/row-block.ts'
import type { Call } from '../call/call.ts'
import { CommitQueues, type CommitQueuesSources } from '../queue/commit-queues.ts'
import { EarlySequences } from '../reader/early-sequences.ts'
import type { ShardRouter } from '../shards/shard-router.ts'
import { planDelete } from '../statements/delete-rows.ts'
import type { Planner } from '../statements/row-plan.ts'
import { planInsert } from '../statements/write-rows.ts'
import { type Written, writeOnce } from './write-once.ts'

const KEY = makeField(100, 'id', DataType.varChar, { isPrimaryKey: true })
const AUTO_KEY = { ...KEY, isAutoId: true }
const NUMBER = makeField(101, 'n', DataType.int32)
const TENANT = makeField(101, 'tenant', DataType.int32, { isPartitionKey: true })
const SHARDS = 3
const OUTDATED_REPLY = 'o'
const PARTITIONS = [11, 12, 13, 14]

test("a row and its deletion go to the same shard, and a tenant's rows to one partition", async () => {
  await fc.assert(
    fc.asyncProperty(arbitraryRows([KEY, TENANT], 30), async (rows) => {
      const { writer, batches } = createShards()
      const target = table([KEY, TENANT])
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

test('an insert fails if its collection is dropped after it was planned', async () => {
  const { ask, writer } = createShards()
  const target = table([KEY])
  const ids = Array.from({ length: 30 }, (_, at) => `row ${at}`)
  const rows: Rows = { count: ids.length, columns: new Map([[KEY.id, makeColumn(KEY, ids)]]) }
  await insert(writer, target, rows)
  const shard = shardId({ collection: target.id, number: 1 })
  assert.equal(parseHeadReply(ask(shard, [ShardStep.head]))?.rows, rowsIn(rows, ask, target))
  ask(shard, [ShardStep.drop, '100'])
  const late = writerOn({ ask: async (id, args) => ask(id, args) }, { later: [] })
  await assert.rejects(insert(late, target, rows), { kind: 'collectionNotFound' })
  assert.equal(parseHeadReply(ask(shard, [ShardStep.head])), null)
})

test('a write follows a moved name only while no shard has applied its part', async () => {
  const target = table([KEY])
  const later = [
    { ...target, name: 'renamed' },
    { ...target, id: 6 },
  ]
  const ids = Array.from({ length: 30 }, (_, at) => `row ${at}`)
  const rows: Rows = { count: ids.length, columns: new Map([[KEY.id, makeColumn(KEY, ids)]]) }
  for (const [refusals, id] of [
    [1, 5],
    [SHARDS, 6],
  ] as const) {
    const { ask } = createShards()
    const written: ByteString[] = []
    let asked = 0
    const askOrRefuse = async (shard: ByteString, args: readonly ByteString[]): Promise<ByteString> => {
      if (asked++ < refusals) return OUTDATED_REPLY
      written.push(shard)
      return ask(shard, args)
    }
    await insert(writerOn({ ask: askOrRefuse }, { later }), target, rows)
    assert.deepEqual(
      written.toSorted(byText),
      [0, 1, 2].map((number) => shardId({ collection: id, number })),
    )
  }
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
    await assert.rejects(remove(writer, table([KEY]), makeColumn(KEY, ids)), { name: reported })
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
  await insert(writer, table([KEY, place]), { count: 2, columns })
  for (const { batch } of batches().flat())
    assert.deepEqual(batch.kind === 'rows' && [...batch.rows.columns.keys()], [KEY.id])
})

test('the retry of a partly applied autoID insert writes only the missing shards, with the original keys', async () => {
  const errors: string[] = []
  for (let failing = 0; failing < SHARDS; failing++) {
    const { writer, ask, batches } = createShards()
    const broken = writerOn({
      ask: async (shard, args) =>
        parseShardId(shard).number === failing ? Promise.reject(storageError('noLeader')) : ask(shard, args),
    })
    const { name } = await insertNew(broken, 30, 100, 'once').then(
      () => assert.fail('the write has succeeded'),
      (error: Error) => error,
    )
    errors.push(name)
    const keys = await insertNew(writer, 30, 200, 'once')
    // Nothing was written if the shard that decides the keys has failed.
    const first = name === 'noLeader' ? 200 : 100
    assert.deepEqual(
      keys,
      Array.from({ length: 30 }, (_, at) => String(first + at)),
    )
    const stored = batches()
      .flat()
      .flatMap(({ batch }) => (batch.kind === 'rows' ? valuesOf(columnOf(batch.rows, KEY)) : []))
    assert.deepEqual(stored.map(String).toSorted(byText), keys)
  }
  assert.deepEqual(errors.toSorted(byText), ['noLeader', 'partlyWritten', 'partlyWritten'])
})

test('an autoID insert that stored only its deduplication record fails with a status that SDKs do not retry', async () => {
  for (const refusal of [storageError('diskFull'), storageError('noLeader')]) {
    const errors: unknown[] = []
    // The row's shard varies with its key, and the request ID selects the same deciding shard each time.
    for (let key = 1; key <= 12; key++) {
      const { ask } = createShards()
      const writer = writerOn({
        ask: async (shard, args) => (makesShardGrow(args) ? Promise.reject(refusal) : ask(shard, args)),
      })
      await insertNew(writer, 1, key, 'once').then(
        () => assert.fail('the write has succeeded'),
        (error: unknown) => errors.push(error),
      )
    }
    const afterReceipt = errors.filter((error) => error !== refusal)
    assert(afterReceipt.length > 0 && afterReceipt.length < errors.length)
    for (const error of afterReceipt) {
      assert(error instanceof RequestError, String(error))
      assert.match(error.message, new RegExp(`^${refusal.code} ${refusal.name}: no row was written`))
    }
  }
})

test('an autoID insert needs only the shards that get a row, and the one that decides its keys', async () => {
  for (const [requestId, shardsMax] of [
    [undefined, 1],
    ['once', 2],
  ] as const) {
    const { ask } = createShards()
    const asked = new Set<ByteString>()
    const writer = writerOn({ ask: async (shard, args) => (asked.add(shard), ask(shard, args)) })
    assert.deepEqual(await insertNew(writer, 1, 7, requestId), ['7'])
    assert(asked.size <= shardsMax, `${asked.size} shards`)
  }
})

test('a refused autoID insert of one row is not reported as partly written', async () => {
  const { ask } = createShards()
  const writer = writerOn({
    ask: async (shard, args) =>
      makesShardGrow(args) ? Promise.reject(storageError('diskFull')) : ask(shard, args),
  })
  await assert.rejects(insertNew(writer, 1, 7), { name: 'diskFull' })
})

/** Runs a write as the service does. The catalog allocates keys from `firstKey`. */
type Writer = (
  target: Table,
  planner: Planner,
  more?: { firstKey?: number; requestId?: string | undefined },
) => Promise<Written>

/** Inserts `count` rows, for which the catalog allocates the keys from `firstKey`. Returns the keys that the caller gets. */
async function insertNew(
  writer: Writer,
  count: number,
  firstKey: number,
  requestId?: string,
): Promise<unknown[]> {
  const columns = new Map([
    [
      NUMBER.id,
      makeColumn(
        NUMBER,
        Array.from({ length: count }, (_, at) => at),
      ),
    ],
  ])
  const planner: Planner = (_, one) => planInsert(one, () => ({ count, columns }))
  const { rows } = await writer(table([AUTO_KEY, NUMBER]), planner, { firstKey, requestId })
  return [...keysInBlock(rows ?? assert.fail('no rows'), AUTO_KEY)]
}

async function insert(writer: Writer, target: Table, rows: Rows): Promise<bigint> {
  const planner: Planner = (_, one) => planInsert(one, () => rows)
  return (await writer(target, planner)).time
}

async function remove(writer: Writer, target: Table, keys: Column): Promise<bigint> {
  const values = new Map([['ids', valuesOf(keys) as string[]]])
  return (await writer(target, (_, one) => planDelete(one, { expression: 'id in {ids}', values }))).time
}

/**
 * A gateway with real commit queues. Each shard is in a Raft group of its own, and answers through `ask`.
 * `later` has the tables that each read of the catalog finds after the first.
 */
function writerOn({ ask }: Pick<ShardRouter, 'ask'>, { later }: { later?: readonly Table[] } = {}): Writer {
  const clock = createSimClock(createScheduler())
  // No test runs the scheduler.
  clock.endOfTurn = (run) => void Promise.resolve().then(run)
  const groupOf = (shard: ByteString) => makeGroupId(1 + parseShardId(shard).number)
  const router = {
    ask,
    groupOf,
    ownerOf: (shards: readonly ByteString[]) => (shards.length > 1 ? 'several' : groupOf(shards[0] ?? '')),
    leaderTerm: () => 1,
    hasPeers: false,
  }
  return (target, planner, { firstKey, requestId } = {}) => {
    let known: Tables = { ...NO_TABLES, collections: [target] }
    let reads = 0
    const read = async () => (later && reads++ > 0 ? (known = { ...NO_TABLES, collections: later }) : known)
    const parts = {
      clock,
      router,
      random: createSimRandom(1),
      catalog: {
        get known() {
          return known
        },
        read,
        allocateIds: async () => firstKey,
      },
      feeds: { feedOf: () => null },
      clusterVersion: () => 1,
      workingMemory: UNLIMITED_LEASES,
      transport: { handle: () => {} },
    }
    const call = {
      ...parts,
      queues: new CommitQueues(parts as unknown as CommitQueuesSources),
      lease: UNLIMITED_LEASES.open(MEMORY_COSTS.embedded),
      earlySequences: new EarlySequences(),
      writeId: requestId,
    } as unknown as Call
    return writeOnce(call, target, planner)
  }
}

function byText(left: string, right: string): number {
  return left < right ? -1 : Number(left > right)
}

/** The row count minus the counts that the other shards report. */
function rowsIn(
  rows: Rows,
  ask: (shard: ByteString, args: readonly ByteString[]) => ByteString,
  { id }: Table,
) {
  const others = [0, 2].map((number) =>
    parseHeadReply(ask(shardId({ collection: id, number }), [ShardStep.head])),
  )
  return others.reduce((left, head) => left - (head?.rows ?? 0), rows.count)
}

function table(fields: readonly Field[]): Table {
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
  } as unknown as Table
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
