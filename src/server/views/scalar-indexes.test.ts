/** Compares indexed reads, some of them suspended across writes, with plain scans. `SEEDS=N` runs more seeds. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimLog } from '../../../sim/world/logger.ts'
import { createSimRandom, type SimRandom } from '../../../sim/world/random.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import { makeField, tableOf, type Value } from '../../../test/support/tables/arbitrary-rows.ts'
import {
  definitionOf,
  denseSearch,
  HostedShard,
  rowsOf,
  SHARD,
  textSearch,
  vectorOf,
  where,
} from '../../../test/support/tables/hosted-shard.ts'
import { MemorySpillFile } from '../../../test/support/tables/memory-spill-file.ts'
import { sliceRows } from '../../state/tables/columns/gather-rows.ts'
import type { RecordBatch } from '../../state/tables/columns/record-batch.ts'
import { DataType, type Field } from '../../state/tables/columns/schema.ts'
import { finish, type Task } from '../../state/tables/common/task.ts'
import { textOf } from '../../state/tables/filter/expression.ts'
import { type OrderKey, withKeyOrder } from '../../state/tables/filter/row-order.ts'
import { encodePosition } from '../../state/tables/view/order-position.ts'
import { Segment } from '../../state/tables/view/segment.ts'
import { SpillFiles } from './spill-files.ts'
import { ViewHost } from './view-host.ts'
import type { RowChoice, ViewReply, ViewRequest } from './view-messages.ts'

const SEEDS = Number(process.env['SEEDS'] ?? 2)
const ROUNDS = 30
const READS_PER_ROUND = 36
const KEYS = 3_000
const SEGMENT_ROWS = 3_500

const NULLABLE = { isNullable: true }
const SCALARS = [
  makeField(101, 'name', DataType.varChar, NULLABLE),
  makeField(102, 'long', DataType.int64, NULLABLE),
  makeField(103, 'small', DataType.int16),
  makeField(104, 'single', DataType.float, NULLABLE),
  makeField(105, 'flag', DataType.bool, NULLABLE),
  makeField(114, 'tenant', DataType.varChar),
]
const META = makeField(106, 'meta', DataType.json, NULLABLE)
const DYNAMIC = makeField(107, '$meta', DataType.json, { isDynamic: true })
const EXPIRES = makeField(108, 'expires', DataType.timestamptz, NULLABLE)
const PLACE = makeField(109, 'place', DataType.floatVector, { dimension: 1, ...NULLABLE })
const TEXT = makeField(110, 'text', DataType.varChar, { analyzerParams: '', isMatchEnabled: true })
const TAGS = makeField(111, 'tags', DataType.array, { elementType: DataType.varChar, ...NULLABLE })
const LONGS = makeField(112, 'longs', DataType.array, { elementType: DataType.int64 })
const TERMS = makeField(113, 'terms', DataType.sparseFloatVector, {
  bm25: { name: 'f', description: '', input: TEXT.id },
})
const PATHS = ['meta["a"]["b"]', 'extra']
const COMPOUND = [
  ['tenant', 'long'],
  ['tenant', 'flag', 'name'],
  ['tenant', ...PATHS],
  ['extra', 'small'],
  ['name', 'single'],
  ['flag', 'id'],
]
const INDEXED = [
  ...[...SCALARS, EXPIRES, TAGS, LONGS].map(({ name }) => name),
  ...PATHS,
  ...COMPOUND.map((names) => `(${names.join(', ')})`),
]
/** With a few more characters, it exceeds the length of an index key. */
const LONG_TEXT = 'x'.repeat(254)
const EDGE_LONGS = [-(2n ** 63n), -(2n ** 53n) - 1n, 2n ** 32n, 2n ** 53n, 2n ** 53n + 1n, 2n ** 63n - 1n]

type Request = Extract<ViewRequest, { readonly choice: RowChoice }>

class Workload {
  readonly #random: SimRandom
  readonly #key: Field
  readonly stored: readonly Field[]
  #seconds = 0

  constructor(random: SimRandom, keyType: DataType) {
    this.#random = random
    this.#key = makeField(100, 'id', keyType, { isPrimaryKey: true })
    this.stored = [this.#key, ...SCALARS, META, DYNAMIC, EXPIRES, PLACE, TEXT, TAGS, LONGS]
  }

  batch(seconds: number): RecordBatch {
    const random = this.#random
    const length = random.pick([1, 5, 40, 700, 1_500])
    this.#seconds = seconds
    if (seconds % 10 === 9) return { kind: 'expiry', beforeSeconds: seconds - 7 }
    if (random.chance(0.2))
      return {
        kind: 'deletion',
        rows: rowsOf(
          [this.#key],
          Array.from({ length }, () => ({ id: this.#id() })),
        ),
      }
    return {
      kind: 'rows',
      partition: random.between(1, 2),
      rows: rowsOf(
        this.stored,
        Array.from({ length }, () => this.#row()),
      ),
    }
  }

  request(): Request {
    const random = this.#random
    if (random.chance(0.3)) return this.#compoundRequest()
    const choice = {
      ...where(random.chance(0.1) ? '' : this.#filter(2)),
      partitions: random.chance(0.1) ? [1] : null,
    }
    const query = { kind: 'query', choice, fields: [102], limit: random.pick([1, 3, 20, 300]) } as const
    const dense = denseSearch(PLACE, random.below(100), choice)
    const request = random.pick<Request>([
      { kind: 'count', choice },
      query,
      { ...query, orderBy: [this.#order(choice)] },
      { ...query, orderBy: [this.#order(choice), this.#order(where(''))] },
      random.pick([
        dense,
        { ...dense, bounds: { radius: 90, rangeFilter: 4 } },
        { ...dense, groupBy: { field: 105, size: 2, isStrict: true } },
      ]),
      textSearch(TERMS, TEXT, this.#someWords(), choice),
    ])
    return random.chance(0.2)
      ? { ...request, expiry: { field: EXPIRES.id, nowMs: random.below(10) } }
      : request
  }

  /** Equalities on the first fields of a compound index, and a range or keyset condition and an order on the others. */
  #compoundRequest(): Request {
    const random = this.#random
    const names = [...random.pick(COMPOUND), 'id']
    const pinned = names.splice(0, random.below(names.length))
    const test = (name: string, operator: string, value = this.#literal(name)): string =>
      `${name} ${/true|false/.test(value) ? '==' : operator} ${value}`
    const equalities = (): string[] =>
      pinned.map((name) =>
        random.chance(0.7)
          ? test(name, '==')
          : `${test(name, '==')} or ${random.pick([test(name, '=='), `${name} is null`])}`,
      )
    const [first = 'id', second = 'id'] = names
    const value = this.#literal(first)
    const keyset = `${test(first, '<', value)} or (${test(first, '==', value)} and ${test(second, '>')})`
    const conjunction = (): string =>
      [
        ...equalities(),
        ...random.pick([[], [], [keyset], [test(first, '>=')], [test(second, '<')], [this.#filter(0)]]),
      ]
        .map((condition) => `(${condition})`)
        .join(' and ')
    const choice = where(
      pinned.length > 0 && random.chance(0.2) ? `${conjunction()} or ${conjunction()}` : conjunction(),
    )
    if (random.chance(0.15)) return { kind: 'count', choice }
    const ordered = [...names.slice(0, random.between(1, 3)), ...pinned.filter(() => random.chance(0.2))]
    const orderBy = ordered.map((name) => this.#order(where(name), 0))
    return { kind: 'query', choice, fields: [102], limit: random.pick([1, 3, 20, 300]), orderBy }
  }

  #literal(name: string): string {
    const [text, flag] = [JSON.stringify(this.#text()), `${this.#random.chance(0.5)}`]
    if (PATHS.includes(name)) return this.#random.pick([text, flag, `${this.#long()}`])
    const id = this.#key.type === DataType.int64 ? `${this.#id()}` : `"${this.#id()}"`
    const tenant = `"${this.#tenant(this.#random.below(this.#seconds + 1))}"`
    return { id, tenant, flag, name: text, single: `${this.#fraction()}` }[name] ?? `${this.#long()}`
  }

  /** One tenant has most rows, others fall dormant after five seconds, and the rest are small. */
  #tenant(seconds: number): string {
    const random = this.#random
    if (random.chance(0.6)) return 'large'
    return random.chance(0.7) ? `dormant ${Math.floor(seconds / 5)}` : `t${random.below(30)}`
  }

  /** Prefers a field that the filter restricts. */
  #order({ expression }: RowChoice, others = 1): OrderKey {
    const random = this.#random
    const all = [
      ...[this.#key, ...SCALARS].map(({ id, name }) => ({ name, field: id, path: [] })),
      { name: 'meta', field: META.id, path: ['a', 'b'] },
      { name: 'extra', field: DYNAMIC.id, path: ['extra'] },
    ]
    const { field, path } = random.pick([
      ...Array.from({ length: others }, () => random.pick(all)),
      ...all.filter(({ name }) => textOf(expression).includes(name)),
    ])
    return { field, path, isDescending: random.chance(0.5), isNullFirst: random.chance(0.5) }
  }

  #filter(depth: number): string {
    const random = this.#random
    if (depth > 0 && random.chance(0.4))
      return `(${this.#filter(depth - 1)}) ${random.pick(['and', 'and', 'or', 'and not'])} (${this.#filter(depth - 1)})`
    const text = (): string => JSON.stringify(this.#text())
    const number = (): string => String(random.chance(0.7) ? this.#long() : this.#fraction())
    const id = (): string => (this.#key.type === DataType.int64 ? `${this.#id()}` : `"${this.#id()}"`)
    const path = random.pick(PATHS)
    const [name, value] = random.pick([
      ['id', id],
      ['name', text],
      ['long', number],
      ['small', number],
      ['single', number],
      [path, text],
      [path, number],
    ] as const)
    const [list, item] = random.pick([
      ['tags', text],
      ['longs', number],
      [path, () => random.pick([text(), number(), 'true'])],
    ] as const)
    const comparison = (): string => `${name} ${random.pick(['==', '!=', '<', '<=', '>', '>='])} ${value()}`
    return random.pick([
      comparison(),
      `${name} == ${value()}`,
      `${comparison()} and ${comparison()}`,
      `${name} in [${value()}, ${value()}, ${value()}]`,
      `${random.pick(['name', path])} like ${JSON.stringify(this.#text() + random.pick(['%', '_', '%a', '']))}`,
      `array_contains_${random.pick(['any', 'all'])}(${list}, [${this.#some(item).join()}])`,
      `${random.pick([name, list, 'place'])} is ${random.pick(['', 'not'])} null`,
      random.pick([
        `${random.pick(['flag', path])} == ${random.chance(0.5)}`,
        `text_match(text, "${this.#someWords()}", minimum_should_match=${random.between(1, 3)})`,
        `phrase_match(text, "${this.#someWords()}")`,
      ]),
    ])
  }

  #row(): Record<string, Value> {
    const random = this.#random
    const orNull = (value: Value): Value => (random.chance(0.1) ? null : value)
    return {
      id: this.#id(),
      tenant: this.#tenant(this.#seconds),
      name: orNull(this.#text()),
      long: orNull(this.#long()),
      small: random.between(-20, 20),
      single: orNull(this.#fraction()),
      flag: orNull(random.chance(0.2)),
      meta: orNull(`{"a": {"b": ${this.#json()}}}`),
      $meta: random.chance(0.1) ? '{}' : `{"extra":${this.#json()}}`,
      expires: orNull(BigInt(random.below(10_000))),
      place: orNull(vectorOf(random.below(100))),
      text: this.#words(),
      tags: orNull(this.#some(() => this.#text())),
      longs: this.#some(() => this.#long()),
    }
  }

  #json(): string {
    const random = this.#random
    if (random.chance(0.2)) return `[${this.#some(() => this.#json()).join()}]`
    const rare = random.pick(['true', 'false', 'null', '{}', '-0', '1e30', '-1e30', '"\\u0061"'])
    return random.pick([JSON.stringify(this.#text()), `${this.#long()}`, `${this.#fraction()}`, rare])
  }

  #id(): bigint | string {
    const id = this.#random.below(KEYS) - 100
    return this.#key.type === DataType.int64 ? BigInt(id) : `key ${id}`
  }

  #text(): string {
    return this.#some(() => this.#random.pick(['a', 'b', 'é', '😀', '"', 'a long prefix', LONG_TEXT])).join(
      '',
    )
  }

  #long(): bigint {
    return this.#random.chance(0.2) ? this.#random.pick(EDGE_LONGS) : BigInt(this.#random.between(-20, 20))
  }

  #fraction(): number {
    return this.#random.between(-30, 30) / this.#random.pick([10, -10])
  }

  #words(): string {
    return `common w${this.#random.below(5)} w${this.#random.below(50)}`
  }

  #someWords(): string {
    return this.#words().split(' ').slice(this.#random.below(3)).join(' ')
  }

  #some<Item>(make: () => Item): Item[] {
    return Array.from({ length: this.#random.below(4) }, make)
  }
}

/**
 * No index serves `id != id`, a query without a limit walks none, and a search with a second, empty text looks up no postings.
 */
function scan(shard: HostedShard, request: Request, sinceSeconds: number): ViewReply {
  const choice = {
    ...request.choice,
    expression: `(${textOf(request.choice.expression) || 'id == id'}) or id != id`,
  }
  const unlimited = request.kind === 'query' && { limit: Number.MAX_SAFE_INTEGER }
  const twice = request.kind === 'search' &&
    request.sparse !== undefined && {
      queryCount: 2,
      sparse: { ...request.sparse, offsets: [...request.sparse.offsets, request.queries.length] },
    }
  const reply = shard.ask({ ...request, ...unlimited, ...twice, choice, explain: true }, sinceSeconds)
  assert.deepEqual(reply.plan?.indexes, [], choice.expression)
  return reply.kind === 'hits' ? { ...reply, counts: reply.counts.slice(0, 1) } : reply
}

/** Returns the request and its result. Half of the queries get the cursor of a random match. */
function withResult(
  random: SimRandom,
  request: Request,
  ask: (request: Request) => ViewReply,
): [Request, ViewReply] {
  if (request.kind !== 'query') return [request, ask(request)]
  const order = withKeyOrder(request.orderBy ?? [], 100)
  const query = { ...request, fields: [...request.fields, ...order.map(({ field }) => field)] }
  const all = ask(query)
  assert(all.kind === 'rows')
  const skipped = random.chance(0.5) ? 0 : random.below(all.rows.count + 1)
  return [
    skipped === 0 ? query : { ...query, after: encodePosition(all.rows, skipped - 1, order) },
    { ...all, rows: sliceRows(all.rows, skipped, Math.min(query.limit, all.rows.count - skipped)) },
  ]
}

function resultOf(reply: ViewReply): unknown {
  return { ...reply, plan: null, ...('rows' in reply && { rows: tableOf(reply.rows) }) }
}

for (let seed = 1; seed <= SEEDS; seed++)
  test(`indexes and concurrent writes do not change the result of a read (seed ${seed})`, (t) => {
    t.mock.method(Segment.prototype, 'hasCapacityFor', function (this: Segment) {
      return this.count < SEGMENT_ROWS
    })
    const compactions = t.mock.method(Segment.prototype, 'appendFrom')
    const random = createSimRandom(seed)
    const workload = new Workload(random, seed % 2 === 0 ? DataType.int64 : DataType.varChar)
    const schema = { fields: [...workload.stored, TERMS] }
    const plain = new HostedShard(definitionOf(schema, []))
    const logger = createSimLog(createScheduler()).logger('node')
    const files = new SpillFiles(() => new MemorySpillFile(() => null), logger, 0, 14)
    // Some seeds keep most strings and JSON values in files.
    const host = new ViewHost(null, null, seed % 4 < 2 ? files : null)
    let indexed = new HostedShard(definitionOf(schema, INDEXED), host)
    const log: RecordBatch[] = []
    const used = new Set<string>()
    let reads: Task<void>[] = []
    function* compare(wanted: Request, sinceSeconds: number): Task<void> {
      const [request, expected] = withResult(random, wanted, (one) => scan(plain, one, sinceSeconds))
      const reply = yield* indexed.host.read({
        shard: SHARD,
        request: { ...request, explain: true },
        sinceSeconds,
        checkCancelled: () => {},
      })
      assert.deepEqual(resultOf(reply), resultOf(expected), JSON.stringify(request))
      for (const name of reply.plan?.indexes ?? []) used.add(name)
    }
    for (let seconds = 0; seconds < ROUNDS; seconds++) {
      const batch = workload.batch(seconds)
      log.push(batch)
      for (const shard of [plain, indexed]) shard.apply(batch, seconds)
      if (seconds % 13 === 12) {
        indexed = new HostedShard(definitionOf(schema, INDEXED), indexed.host)
        for (const [at, stored] of log.entries()) indexed.apply(stored, at)
      } else if (random.chance(0.2))
        indexed.host.change(
          SHARD,
          definitionOf(
            schema,
            INDEXED.filter(() => random.chance(0.8)),
          ),
        )
      for (let count = 0; count < READS_PER_ROUND; count++) {
        const read = compare(workload.request(), random.chance(0.2) ? Math.max(0, seconds - 4) : 0)
        if (random.chance(0.5)) finish(read)
        else reads.push(read)
      }
      reads = reads.filter((read) => read.next().done !== true)
    }
    assert(reads.length > 0 && compactions.mock.callCount() > 0)
    for (const read of reads) finish(read)
    assert.deepEqual(used, new Set(['id', 'text', ...INDEXED]))
  })
