import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimLog } from '../../../sim/world/logger.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import { makeField, tableOf } from '../../../test/support/tables/arbitrary-rows.ts'
import {
  definitionOf,
  denseSearch,
  HostedShard,
  rowsOf,
  SHARD,
  vectorOf,
  where,
} from '../../../test/support/tables/hosted-shard.ts'
import { MemorySpillFile } from '../../../test/support/tables/memory-spill-file.ts'
import type { Rows } from '../../state/tables/columns/column.ts'
import { sampleRows } from '../../state/tables/columns/gather-rows.ts'
import { DataType } from '../../state/tables/columns/schema.ts'
import { countBits } from '../../state/tables/common/bitmap.ts'
import { finish, type Task } from '../../state/tables/common/task.ts'
import { VectorArena } from '../../state/tables/distance/vector-arena.ts'
import { evaluateFilter } from '../../state/tables/filter/evaluate-filter.ts'
import { textOf } from '../../state/tables/filter/expression.ts'
import { compileFilter } from '../../state/tables/filter/parse-filter.ts'
import { RELEASE_12_TEMPLATE } from '../../state/tables/filter/syntax/function-names.ts'
import { ColumnCache } from '../../state/tables/view/column-cache.ts'
import { Segment } from '../../state/tables/view/segment.ts'
import { SpillFiles } from './spill-files.ts'
import { ViewHost } from './view-host.ts'
import type { ViewReply, ViewRequest } from './view-messages.ts'

type Random = ReturnType<typeof createSimRandom>

const ID = makeField(100, 'id', DataType.int64, { isPrimaryKey: true })
const META = makeField(101, 'meta', DataType.json, { isNullable: true })
const VECTOR = makeField(102, 'vector', DataType.floatVector, { dimension: 1 })
const FIELDS = [
  ID,
  META,
  VECTOR,
  makeField(103, 'body', DataType.varChar),
  makeField(104, '$meta', DataType.json, { isDynamic: true }),
]
const SCHEMA = { fields: FIELDS }
const TEMPLATES = new Map([[RELEASE_12_TEMPLATE, true]])
const LONG_VALUE_BYTES_MIN = 40

const NUMBERS = [
  '0',
  '1',
  '2',
  '-1',
  '1.5',
  '9007199254740992',
  '9007199254740993',
  '-9007199254740993',
  '9223372036854775807',
  '1e19',
]
const TEXTS = ['""', '"a"', '"A"', '"ab"', '"1"', '"é"', '"a\\"b"']
const CONSTANTS = [...NUMBERS, ...TEXTS, 'true', 'false']
const STORED = [
  ...CONSTANTS,
  'null',
  '-0',
  '1.0',
  '2e0',
  '1e999',
  '-1e30',
  '9223372036854775808',
  '"\\u0061"',
  '"\\ud800"',
]
const PATHS = ['a', 'b', 'meta', 'meta["a"]', 'meta["a"]["b"]', 'meta["b"][0]', 'meta["b"]["0"]']

function some(random: Random, countMin: number, countMax: number, make: () => string): string {
  return Array.from({ length: random.between(countMin, countMax) }, make).join(', ')
}

/** Keys may be missing, repeated or escaped. */
function randomObject(random: Random, depth: number): string {
  const key = (): string => random.pick(['a', 'b', '0', '\\u0062'])
  return `{${some(random, 0, 4, () => `"${key()}": ${randomJson(random, depth - 1)}`)}}`
}

function randomJson(random: Random, depth: number): string {
  if (depth === 0 || random.chance(0.5)) return random.pick(STORED)
  return random.chance(0.3)
    ? randomObject(random, depth)
    : `[${some(random, 0, 3, () => randomJson(random, depth - 1))}]`
}

function randomRows(random: Random, ids: readonly number[]): Rows {
  const rows = ids.map((id) => ({
    id: BigInt(id),
    meta: random.chance(0.1) ? null : (random.chance(0.8) ? randomObject : randomJson)(random, 2),
    vector: vectorOf(random.next()),
    body: String(id).padStart(random.below(60)),
    $meta: randomObject(random, 2),
  }))
  return rowsOf(FIELDS, rows)
}

/** Both negations occur, because only they tell false from unknown. */
function randomFilter(random: Random, depth = 2): string {
  if (depth > 0 && random.chance(0.6)) {
    const [left, right] = [randomFilter(random, depth - 1), randomFilter(random, depth - 1)]
    return random.pick([
      `(${left}) and (${right})`,
      `(${left}) or (${right})`,
      `not (${left})`,
      `$not(${left})`,
    ])
  }
  const path = random.pick(PATHS)
  const operator = random.pick(['==', '!=', '<', '<=', '>', '>='])
  const list = (kinds: readonly string[][]): string => {
    const values = random.pick(kinds)
    return `[${some(random, 1, 2, () => random.pick(values))}]`
  }
  return random.pick([
    `${path} ${operator} ${random.pick(NUMBERS)}`,
    `${path} ${operator} ${random.pick(TEXTS)}`,
    `${path} == ${random.pick(['true', 'false'])}`,
    `${path} in ${list([NUMBERS, TEXTS])}`,
    `${path} like "${random.pick(['a%', '%b', '_'])}"`,
    `$caseless(${path}, ["a"], "eq")`,
    `${path} is null`,
    `${path} + 1 ${operator} 2`,
    `array_length(${path}) ${operator} 1`,
    `json_contains_${random.pick(['any', 'all'])}(${path}, ${list([NUMBERS, TEXTS, CONSTANTS])})`,
    `${path} == ${list([NUMBERS, TEXTS, CONSTANTS])}`,
    random.pick(['id < 60', 'id % 50 == 1', 'body like "%1"']),
  ])
}

function spillFiles(cache: ColumnCache, onRead: () => void = () => {}): SpillFiles {
  const create = (): MemorySpillFile =>
    new MemorySpillFile((operation) => {
      if (operation === 'read') onRead()
      return null
    })
  const logger = createSimLog(createScheduler()).logger('node')
  return new SpillFiles(create, logger, 0, LONG_VALUE_BYTES_MIN, undefined, cache)
}

function unsteadyCache(random: Random): ColumnCache {
  return new ColumnCache(() => (random.chance(0.05) ? random.below(50_000) : 2 ** 30))
}

function contentOf(reply: ViewReply): unknown {
  if (reply.kind === 'refused') assert.fail(reply.message)
  return 'rows' in reply ? tableOf(reply.rows) : reply
}

for (const seed of [1, 2])
  test(`derived columns give the rows of the plain evaluation under updates, deletes and eviction (seed ${seed})`, (t) => {
    const random = createSimRandom(seed)
    const cache = unsteadyCache(random)
    const appends = t.mock.method(cache, 'appendDerived').mock
    const plain = new HostedShard(definitionOf(SCHEMA, []))
    const derived = new HostedShard(definitionOf(SCHEMA, []), new ViewHost(null, null, spillFiles(cache)))
    const ids = (count: number): number[] => Array.from({ length: count }, () => random.below(1_200))
    for (let step = 0; step < 60; step++) {
      const written = randomRows(random, ids(random.pick([1, 9, 200])))
      const deleted = rowsOf(
        [ID],
        ids(20).map((id) => ({ id: BigInt(id) })),
      )
      for (const shard of [plain, derived]) {
        shard.apply({ kind: 'rows', partition: 0, rows: written })
        shard.apply({ kind: 'deletion', rows: deleted })
      }
      cache.shrink()
      if (random.chance(0.1)) cache.evictUnused()
      for (let read = 0; read < 8; read++) {
        // The view caches the result of a filter without templates, and later scans only the new rows.
        const choice =
          read === 0 ? where('a == 1 or b > "a"') : { ...where(randomFilter(random)), values: TEMPLATES }
        const request = random.pick<ViewRequest>([
          { kind: 'query', choice, fields: [], limit: random.pick([40, 2_000]) },
          { kind: 'count', choice },
          denseSearch(VECTOR, random.next(), choice),
        ])
        assert.deepEqual(
          contentOf(derived.ask(request)),
          contentOf(plain.ask(request)),
          textOf(choice.expression),
        )
      }
    }
    assert(appends.callCount() > 200, 'the filters use derived columns')
    derived.host.close(SHARD)
    assert.equal(cache.bytes, 0)
  })

test('scans that interleave with each other, writes and evictions give the plain result (seed 4)', () => {
  const random = createSimRandom(4)
  const cache = unsteadyCache(random)
  const plain = new Segment(new VectorArena(), SCHEMA)
  const derived = new Segment(new VectorArena(), SCHEMA, spillFiles(cache).storageOf(SHARD, []))
  const append = (count: number): void => {
    const rows = randomRows(random, [...Array(count).keys()])
    for (const segment of [plain, derived]) segment.append(SCHEMA, rows, 0, 0)
  }
  function* scan(expression: string): Task<void> {
    const filter = compileFilter(expression, SCHEMA, TEMPLATES)
    const expected = evaluateFilter(filter, plain.rowsWith(filter.fields))
    assert.deepEqual(yield* derived.passing(filter, derived.count), expected, expression)
  }
  append(4_200)
  for (let round = 0; round < 40; round++) {
    const shared = randomFilter(random)
    const scans = new Set([shared, `not (${shared})`, `(${shared}) or (${randomFilter(random)})`].map(scan))
    while (scans.size > 0) {
      const next = random.pick([...scans])
      if (next.next().done) scans.delete(next)
      if (random.chance(0.2)) append(3)
      cache.shrink()
    }
  }
})

/** A segment of 3,000 rows whose `meta` is in a file. */
function documents(bytesMax: number) {
  let reads = 0
  const cache = new ColumnCache(() => bytesMax)
  const segment = new Segment(
    new VectorArena(),
    SCHEMA,
    spillFiles(cache, () => reads++).storageOf(SHARD, []),
  )
  const append = (count: number): void => {
    const rows = Array.from({ length: count }, (_, id) => ({
      id: BigInt(id),
      meta: id === 1 ? null : JSON.stringify({ passage: 'p'.repeat(500), n: id % 10 }),
      vector: vectorOf(id),
      body: 'b'.repeat(100),
      $meta: '{}',
    }))
    segment.append(SCHEMA, rowsOf(FIELDS, rows), 0, 0)
  }
  const count = (expression: string): number =>
    countBits(finish(segment.passing(compileFilter(expression, SCHEMA), segment.count)), segment.count)
  const readsOf = (run: () => unknown): number => {
    reads = 0
    run()
    return reads
  }
  append(3_000)
  return { cache, segment, append, count, readsOf }
}

test('later filters on a path read only the JSON of new rows, even if the whole column does not fit', () => {
  const { append, count, readsOf } = documents(100_000)
  assert.equal(count('meta["n"] == 2'), 300)
  assert.equal(
    readsOf(() => count('meta["n"] in [3, 4]')),
    0,
  )
  append(1)
  assert.equal(
    readsOf(() => assert.equal(count('meta["n"] < 1'), 301)),
    1,
  )
})

test('reads that never scan complete a derived column gradually, and point reads build none', () => {
  const { cache, segment, readsOf } = documents(100_000)
  const choice = { filter: compileFilter('meta["n"] == 2', SCHEMA), partitions: null }
  const readsFile = (rows: number): boolean =>
    readsOf(() => finish(segment.select(sampleRows(3_000, rows), choice, segment.oldestSnapshot))) > 0
  assert(readsFile(1) && readsFile(10))
  assert.equal(cache.bytes, 0)
  assert.deepEqual([250, 250, 250, 250, 10].map(readsFile), [true, true, true, false, false])
})

test('a derived column that does not fit is not built again, and others still are', (t) => {
  const { cache, count, readsOf } = documents(100_000)
  assert.equal(count('meta["passage"] like "p%" and meta["n"] == 2'), 300)
  const appends = t.mock.method(cache, 'appendDerived').mock
  assert.equal(count('meta["passage"] like "pp%" and meta["n"] == 3'), 300)
  assert.equal(
    readsOf(() => count('meta["passage"] like "p%" and meta["n"] == 11')),
    0,
  )
  assert.equal(appends.callCount(), 0)
  assert(cache.bytes <= 100_000)
})

test('a derived column displaces a whole copy from a full cache', () => {
  const { cache, count, readsOf } = documents(320_000)
  count('body == "a"')
  assert(cache.bytes > 300_000)
  count('meta["n"] == 2')
  count('body == "b"')
  assert(cache.bytes < 100_000)
  assert.equal(
    readsOf(() => count('meta["n"] == 3')),
    0,
  )
})

test('a backfill and a dropped field evict their derived columns', () => {
  const { cache, segment, count } = documents(100_000)
  assert.equal(count('meta["n"] == 11'), 0)
  segment.changeSchema(SCHEMA, [{ ...META, backfill: { value: '{"n":11}', revision: 1 } }])
  assert.equal(count('meta["n"] == 11'), 1)
  segment.changeSchema({ fields: FIELDS.filter((field) => field !== META), dropped: [META] }, [])
  assert.equal(cache.bytes, 0)
})
