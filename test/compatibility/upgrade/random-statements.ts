/**
 * Draws the steps of same-statements.test.ts and procedure-model.test.ts as plain data. A step has one correct outcome, whatever the order in which the node
 * serves its concurrent callers and whichever IDs it generates.
 */
import { IMPOSSIBLE_IDS } from '../../../sim/library/row-rounds.ts'
import type { SimRandom } from '../../../sim/world/random.ts'
import { type Id, increment, type Row } from '../../../src/index.ts'
import { generatedName } from './generated-ids.ts'
import {
  fieldsOf,
  ILL_FORMED,
  NULLS_TAKE_DEFAULT,
  type Table,
  TENANTS,
  UNIQUE_FIELDS,
  VALUES,
} from './statement-tables.ts'

const READS = ['get', 'get', 'getBy', 'query', 'query', 'count'] as const
const WRITES = ['insert', 'insert', 'upsert', 'upsert', 'update', 'update', 'update', 'delete'] as const
export const METHODS = [...READS, ...WRITES]
type Method = (typeof METHODS)[number]

export type Statement = {
  readonly number: number
  readonly table: Table
  readonly isTyped: boolean
  readonly method: Method
  readonly args: readonly unknown[]
}

/**
 * How a step runs. Its callers start together. With `disjoint` rows, each has its own IDs and unique values; with `shared` rows,
 * call order defines the outcome; on a `hot` row, all make the same increment.
 */
export const FORMS = {
  'single calls': { run: 'calls', callers: 1, rows: 'shared' },
  'concurrent calls': { run: 'calls', callers: 4, rows: 'disjoint' },
  'concurrent increments': { run: 'calls', callers: 4, rows: 'hot' },
  'atomic commit': { run: 'commit', callers: 1, rows: 'shared' },
  'grouped commits': { run: 'commit', callers: 5, rows: 'shared' },
  transaction: { run: 'transaction', callers: 1, rows: 'shared' },
  'transaction that catches errors': { run: 'catching', callers: 1, rows: 'shared' },
  'transaction with concurrent calls': { run: 'pipelined', callers: 1, rows: 'shared' },
  'aborted transaction': { run: 'aborted', callers: 1, rows: 'shared' },
  'concurrent transactions': { run: 'catching', callers: 4, rows: 'disjoint' },
  'transactions on one row': { run: 'transaction', callers: 3, rows: 'hot' },
  'read-only transaction': { run: 'readOnly', callers: 1, rows: 'shared' },
} as const
export type Form = keyof typeof FORMS

export type Step = {
  readonly form: Form
  /** Whether each commit or transaction also increments a key. */
  readonly writesKey: boolean
  readonly callers: readonly (readonly Statement[])[]
  /** For each caller, the value of the shard key that most of its statements on sharded tables have. */
  readonly tenants: readonly string[]
}

/** What one caller may use of one table. */
type Scope = {
  readonly form: Form
  readonly table: Table
  readonly ids: Id[]
  readonly tenants: readonly string[]
  /** The first of the caller's own unique values. Null unless the callers' rows are disjoint. */
  readonly uniqueBase: number | null
}

const INVALID_VALUES = [
  null,
  undefined,
  'x',
  '7',
  1.5,
  Number.NaN,
  Infinity,
  2 ** 53,
  2n ** 63n,
  true,
  {},
  [null],
  [1, 2, 3],
  new Date(Number.NaN),
]
const INVALID_OPTIONS = [
  { limit: -1 },
  { limit: 1.5 },
  { offset: -1 },
  { onConflict: 'merge' },
  { returning: ['unknown'] },
  { fields: ['unknown'] },
  { orderBy: { unknown: 'asc' } },
  { where: { unknown: 1 } },
  { where: { n: { near: 1 } } },
  { filter: 'n >' },
]
const AMOUNTS = [1, 1, 1, -1, -2, 0, 3n, 0.5, Number.MAX_SAFE_INTEGER, 2n ** 62n, Number.MAX_VALUE]
const COMPARISONS = ['eq', 'ne', 'gt', 'gte', 'lt', 'lte']
const SORTABLE = /^(string|integer|bigint|number|boolean|date)\??$/
const NUMERIC = /^(integer|bigint|number)\??$/
const BULK_STEP_INTERVAL = 47

export class StatementGenerator {
  readonly #random: SimRandom
  readonly #generated: string[] = []
  #serial = 0
  #steps = 0

  constructor(random: SimRandom) {
    this.#random = random
  }

  step(all: readonly Table[]): Step {
    const random = this.#random
    const first = random.pick(all)
    if (++this.#steps % BULK_STEP_INTERVAL === 0) return this.#bulkStep(first)
    const form = random.pick(Object.keys(FORMS) as Form[])
    const { run, rows, callers: length } = FORMS[form]
    const isSharded = first.options.shardBy !== undefined
    const others = all.filter(
      ({ options }) => (options.shardBy !== undefined) === isSharded || random.chance(0.03),
    )
    const tables = random.chance(0.4) ? [first, random.pick(others)] : [first]
    const scopes = Array.from({ length }, (_, caller) => this.#scopes(form, tables, caller))
    const tenants = scopes.map(([own]) => shardValueOf(own as Scope))
    if (rows === 'hot') {
      const keys = this.#some(2, 3, () => this.#key(scopes[0]?.[0] as Scope))
      const update = this.#statement(first, 'update', [
        keys.slice(0, 1),
        { n: increment(1) },
        { returning: ['n'] },
      ])
      const statements = run === 'calls' ? [update] : [this.#statement(first, 'get', [keys]), update]
      return {
        form,
        writesKey: false,
        callers: scopes.map(() => statements),
        tenants: tenants.map(() => tenants[0] as string),
      }
    }
    const methods = run === 'commit' ? WRITES : run === 'readOnly' ? READS : METHODS
    const lengthMax = (run === 'commit' ? 2 : 4) * (length > 1 ? 1 : 2)
    const callers = scopes.map((own) =>
      this.#some(length > 1 ? 1 : 2, lengthMax, () => this.#draw(random.pick(own), random.pick(methods))),
    )
    if (run === 'commit') for (const statements of callers) statements.sort(deletesByConditionFirst)
    if (run !== 'commit' && run !== 'calls' && random.chance(0.7))
      for (const [caller, own] of scopes.entries())
        callers[caller]?.push(...own.map((scope) => this.#readBack(scope)))
    return { form, writesKey: random.chance(isSharded ? 0.02 : 0.25), callers, tenants }
  }

  /** Reads every row that a transaction may have written by key. */
  #readBack({ table, ids, tenants }: Scope): Statement {
    const keys = ids.map((id) => (table.options.shardBy === 'tenant' ? { id, tenant: tenants[0] } : id))
    return this.#statement(table, 'get', [keys])
  }

  #scopes(form: Form, tables: readonly Table[], caller: number): Scope[] {
    const random = this.#random
    const { run, rows, callers } = FORMS[form]
    const tenant = random.pick(TENANTS)
    const isOneShard = run !== 'calls' && random.chance(0.95)
    const uniqueBase = rows === 'disjoint' ? 100 * this.#steps + 10 * caller : null
    return tables.map((table) => {
      const { id, shardBy } = table.options
      const known = id === 'auto' ? [...table.ids, ...this.#generated.slice(-12)] : table.ids
      const own = known.filter((_, at) => rows !== 'disjoint' || at % callers === caller)
      // With few IDs, statements often meet the caller's earlier writes.
      const ids = random.shuffle(own).slice(0, random.pick([3, 6, 12]))
      if (shardBy === 'id' && isOneShard)
        return {
          form,
          table,
          ids: own.includes(tenant) ? [tenant] : ids.slice(0, 1),
          tenants: TENANTS,
          uniqueBase,
        }
      return {
        form,
        table,
        ids,
        tenants: shardBy === 'tenant' && isOneShard ? [tenant] : TENANTS,
        uniqueBase,
      }
    })
  }

  #bulkStep(table: Table): Step {
    const random = this.#random
    const { id, shardBy, schema } = table.options
    const form =
      shardBy === 'id' ? 'single calls' : random.pick<Form>(['single calls', 'transaction', 'atomic commit'])
    const scope: Scope = { form, table, ids: [0], tenants: ['bulk'], uniqueBase: 0 }
    const template = this.#row(scope)
    const rows = this.#some(200, 600, (at) => ({
      ...template,
      ...Object.fromEntries(
        UNIQUE_FIELDS.filter((name) => name in schema).map((name) => [name, uniqueValue(name, -2 - at)]),
      ),
      ...(id === 'auto' ? { serial: ++this.#serial } : { id: id === 'string' ? `bulk${at}` : 1_000 + at }),
      ...('s' in template && { s: `é${at}` }),
      ...('role' in template && { role: undefined }),
      n: at,
    }))
    const from = (gte: number) => ({ where: { tenant: 'bulk', n: { gte } } })
    const options = form === 'atomic commit' ? {} : { returning: true }
    const statements = [
      this.#statement(table, 'insert', [rows, { onConflict: random.pick(['replace', 'ignore']) }]),
      this.#statement(table, 'update', [from(20), { n: increment(1) }, options]),
      this.#statement(table, 'delete', [from(5), options]),
    ]
    // Release 0.12 runs the deletes by filter of a commit first, so the delete gets a commit of its own.
    const callers = form === 'atomic commit' ? [statements.slice(0, 2), statements.slice(2)] : [statements]
    return { form, writesKey: false, callers, tenants: callers.map(() => 'bulk') }
  }

  #statement(table: Table, method: Method, args: readonly unknown[]): Statement {
    return { number: ++this.#serial, table, isTyped: this.#random.chance(0.65), method, args }
  }

  #draw(scope: Scope, method: Method): Statement {
    const args = this.#arguments(scope, method)
    if (method === 'upsert') for (const row of args[0] as Row[]) omitRefusedNulls(scope.table, row)
    if (method === 'update') omitRefusedNulls(scope.table, args[1] as Row)
    if (this.#isInvalid(scope))
      args.push({ ...(args.pop() as object), ...this.#random.pick(INVALID_OPTIONS) })
    const statement = this.#statement(scope.table, method, args)
    if (method === 'insert' && scope.table.options.id === 'auto')
      for (const ids of [scope.ids, this.#generated]) ids.push(generatedName(statement.number, 0))
    return statement
  }

  #arguments(scope: Scope, method: Method): unknown[] {
    const random = this.#random
    const { table, form } = scope
    const isCommit = FORMS[form].run === 'commit'
    const isAuto = table.options.id === 'auto'
    const names = this.#fields(table, 0.4)
    const fields = this.#maybe(0.4, { fields: names })
    const returning = this.#maybe(isCommit ? 0 : 0.4, { returning: random.pick([true, names]) })
    // A limit selects rows in the order of their IDs.
    const limit = this.#maybe(isAuto ? 0 : 0.2, { limit: random.between(1, 3) })
    const batch = <Item>(draw: () => Item): Item[] =>
      this.#some(random.chance(0.03) ? 0 : 1, random.pick([1, 4]), draw)
    // Only commits without filters join a group.
    const isByKey = method === 'get' || random.chance(form === 'grouped commits' ? 0.95 : 0.6)
    const selection = isByKey ? batch(() => this.#key(scope)) : this.#filter(scope)
    switch (method) {
      case 'get':
        return [selection, fields]
      case 'getBy':
        return [this.#lookup(scope), fields]
      case 'count':
        return [this.#filter(scope)]
      case 'query':
        return [{ ...this.#filter(scope), ...fields, ...this.#paging(table) }]
      case 'insert': {
        const onConflict = this.#maybe(0.5, {
          onConflict: random.pick(['error', 'ignore', 'ignore', 'replace']),
        })
        return [
          batch(() => (isAuto ? this.#row(scope) : this.#rowWithId(scope))),
          { ...onConflict, ...returning },
        ]
      }
      case 'upsert':
        return [batch(() => this.#rowWithId(scope)), returning]
      case 'update':
        return [selection, this.#changes(scope), { ...returning, ...limit }]
      case 'delete':
        return [selection, { ...returning, ...limit }]
    }
  }

  #rowWithId(scope: Scope): Row {
    const id = scope.table.options.id === 'auto' ? this.#explicitId(scope) : this.#id(scope)
    return { ...this.#row(scope), id }
  }

  /** A node may reissue an ID of an aborted insert, so upserts use IDs that it never generates. */
  #explicitId({ table, ids, uniqueBase }: Scope): Id {
    return ids.find((id) => table.ids.includes(id)) ?? -(uniqueBase ?? 1)
  }

  #id(scope: Scope): unknown {
    const random = this.#random
    if (!this.#isInvalid(scope) || scope.table.options.id === 'auto') return random.pick(scope.ids)
    return random.pick<unknown>(
      scope.table.options.id === 'string'
        ? [...ILL_FORMED, 'é'.repeat(400), 1, null]
        : [...IMPOSSIBLE_IDS, -0, 1n, '1', null],
    )
  }

  #key(scope: Scope): unknown {
    const id = this.#id(scope)
    return scope.table.options.shardBy === 'tenant' && !this.#isInvalid(scope)
      ? { id, tenant: this.#random.pick(scope.tenants) }
      : id
  }

  #value(scope: Scope, field: string): unknown {
    const random = this.#random
    const type = fieldsOf(scope.table)[field] as string
    if (this.#isInvalid(scope, 0.005)) return random.pick(INVALID_VALUES)
    if (field === 'tenant') return random.pick(scope.tenants)
    if (isOptional(scope.table, field) && random.chance(0.15)) return null
    if (scope.uniqueBase !== null && UNIQUE_FIELDS.includes(field))
      return uniqueValue(field, scope.uniqueBase + random.below(6))
    return random.pick(VALUES[field] ?? VALUES[type.replace('?', '')] ?? [])
  }

  /** Has no `id`. `serial` orders the rows whose IDs are generated. */
  #row(scope: Scope): Row {
    const { table } = scope
    const given = this.#fields(table, 1).filter(
      (field) => !isOptional(table, field) || this.#random.chance(0.6),
    )
    return {
      ...Object.fromEntries(given.map((field) => [field, this.#value(scope, field)])),
      ...(table.options.id === 'auto' && { serial: ++this.#serial }),
      ...(this.#isInvalid(scope, 0.01) && { unknown: 1 }),
    }
  }

  #changes(scope: Scope): Row {
    const random = this.#random
    const { table, uniqueBase } = scope
    if (this.#isInvalid(scope, 0.04))
      return random.pick([
        {},
        { id: -1 },
        { unknown: 1 },
        { tenant: 'moved' },
        { tenant: increment(1) },
        { n: null },
        { n: undefined },
      ])
    const keepsTenant = uniqueBase !== null || table.options.shardBy === 'tenant'
    const fields = this.#fields(table, 1).filter((field) => field !== 'tenant' || !keepsTenant)
    const change = (field: string): unknown =>
      NUMERIC.test(fieldsOf(table)[field] as string) &&
      (uniqueBase === null || !UNIQUE_FIELDS.includes(field)) &&
      random.chance(0.5)
        ? increment(random.chance(0.5) ? 1 : random.pick(AMOUNTS))
        : this.#value(scope, field)
    return Object.fromEntries(
      this.#some(1, 3, () => random.pick(fields)).map((field) => [field, change(field)]),
    )
  }

  #lookup(scope: Scope): Row {
    const { options } = scope.table
    const field = this.#random.pick(['id', ...UNIQUE_FIELDS.filter((name) => name in options.schema)])
    return {
      [field]: field === 'id' ? this.#id(scope) : this.#value(scope, field),
      ...this.#maybe(options.shardBy === 'tenant' ? 1 : 0.3, { tenant: this.#random.pick(scope.tenants) }),
    }
  }

  #filter(scope: Scope): object {
    const random = this.#random
    const { table, ids, tenants, uniqueBase } = scope
    const where = {
      ...(random.chance(0.8) && this.#condition(scope)),
      ...((tenants.length === 1 || random.chance(0.25)) && { tenant: random.pick(tenants) }),
      ...((uniqueBase !== null || ids.length === 1) && { id: { in: [...ids] } }),
    }
    const expression =
      'analyzer' in table.options
        ? { filter: random.pick(['text_match(text, "leader")', 'vector is null']) }
        : { filter: 'n % 2 == {rest}', values: { rest: random.below(2) } }
    return { where, ...this.#maybe(0.12, expression) }
  }

  #condition(scope: Scope): Row {
    const random = this.#random
    if (random.chance(0.15))
      return { [random.pick(['and', 'or'])]: this.#some(2, 2, () => this.#condition(scope)) }
    if (random.chance(0.08)) return { not: this.#condition(scope) }
    const field = random.pick(['id', 'n', ...this.#fields(scope.table, 1)])
    const type = fieldsOf(scope.table)[field] ?? 'integer'
    const value = (): unknown => (field === 'id' ? this.#id(scope) : this.#value(scope, field))
    if (type.startsWith('json'))
      return { [`${field}["k"]`]: { [random.pick(COMPARISONS)]: random.pick([1, 2, 'a']) } }
    if (type.includes('[]')) return { [field]: { [random.pick(['containsAny', 'containsAll'])]: value() } }
    if (!SORTABLE.test(type)) return { [field]: random.pick([null, { ne: null }]) }
    const tests = [value(), { [random.pick(['in', 'in', 'notIn'])]: this.#some(0, 4, value) }]
    if (!type.startsWith('boolean') && (field !== 'id' || scope.table.options.id !== 'auto'))
      tests.push(...this.#some(3, 3, () => ({ [random.pick(COMPARISONS)]: value() })), {
        gte: value(),
        lt: value(),
      })
    if (type.startsWith('string'))
      tests.push({
        [random.pick(['startsWith', 'endsWith', 'contains', 'eq'])]: value(),
        ignoreCase: random.chance(0.4),
      })
    return { [field]: random.pick(tests) }
  }

  #paging(table: Table): object {
    const random = this.#random
    const sortable = this.#fields(table, 1).filter((field) => SORTABLE.test(fieldsOf(table)[field] as string))
    const order = this.#some(0, 2, () => random.pick(sortable))
    if (table.options.id === 'auto') order.push('serial')
    else if (random.chance(0.15)) order.push('id')
    return {
      ...(order.length > 0 && {
        orderBy: Object.fromEntries(order.map((field) => [field, random.pick(['asc', 'desc'])])),
      }),
      ...this.#maybe(0.6, { limit: random.between(1, 5) }),
      ...this.#maybe(0.25, { offset: random.below(3) }),
    }
  }

  #fields(table: Table, probability: number): string[] {
    return Object.keys(fieldsOf(table)).filter(
      (field) => field !== 'serial' && this.#random.chance(probability),
    )
  }

  /** Some unusual input is accepted, and could then reach the rows of another caller. */
  #isInvalid({ uniqueBase }: Scope, probability = 0.025): boolean {
    return uniqueBase === null && this.#random.chance(probability)
  }

  #maybe(probability: number, options: object): object {
    return this.#random.chance(probability) ? options : {}
  }

  #some<Item>(min: number, max: number, draw: (position: number) => Item): Item[] {
    return Array.from({ length: this.#random.between(min, max) }, (_, position) => draw(position))
  }
}

/** Release 0.12 runs a commit's deletes by filter before its other changes, so only this order gives equal results. */
function deletesByConditionFirst(left: Statement, right: Statement): number {
  const rankOf = ({ method, args }: Statement): number =>
    Number(method !== 'delete' || Array.isArray(args[0]))
  return rankOf(left) - rankOf(right)
}

/** Release 0.12 replaces these nulls with the field's default. This build refuses them in an update or upsert. */
function omitRefusedNulls({ name }: Table, values: Row): void {
  for (const field of NULLS_TAKE_DEFAULT[name] ?? [])
    if (values[field] === null) Reflect.deleteProperty(values, field)
}

function shardValueOf({ table, ids, tenants }: Scope): string {
  return String(table.options.shardBy === 'id' ? ids[0] : tenants[0])
}

function isOptional(table: Table, field: string): boolean {
  return (fieldsOf(table)[field] as string).endsWith('?') || field in (table.options.defaults ?? {})
}

function uniqueValue(field: string, number: number): unknown {
  return field === 'code' ? BigInt(number) : `u${number}`
}
