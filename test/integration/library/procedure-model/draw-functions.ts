/** Builds random functions from the statements that the other model tests draw, and adds the calls that those tests do not make. */
import type { SimRandom } from '../../../../sim/world/random.ts'
import { isPlainObject } from '../../../../src/api/arguments.ts'
import { MEMBER_BYTES_MAX } from '../../../../src/api/encoded-members.ts'
import type { Row } from '../../../../src/index.ts'
import { encodeValue } from '../../../../src/state/tables/values/value-codec.ts'
import { type Statement, StatementGenerator } from '../../../compatibility/upgrade/random-statements.ts'
import { methodOf } from '../../../compatibility/upgrade/statement-runner.ts'
import type { Table } from '../../../compatibility/upgrade/statement-tables.ts'
import { withOperators } from '../../../support/written-conditions.ts'
import { Statements } from '../../tables/integrity-statements.ts'
import { NAMES, RandomClauses, SEARCHED_TABLE, tableNameOf } from '../../tables/relation-clauses.ts'
import { CONSTRAINT, type Family, linksOf, SCOPES, type Scope, VALUE_TABLES } from './model-tables.ts'
import { type Call, QUEUES, type RandomFunction, THROWN, toData } from './run-function.ts'

export type Drawn = RandomFunction & { readonly scope: Scope; readonly tenant: string | undefined }

export const RELATED_ROWS = { small: 12, medium: 40, large: 120 } as const
const TENANTS = ['a', 'b']
/** Each has a feature that no other table has. */
const FEATURED_TABLES = VALUE_TABLES.filter(({ name }) => /^(ruled|generated|expiring|by_tenant)$/.test(name))
const JOB_OPTIONS = [
  undefined,
  undefined,
  { priority: 2 },
  { delayMs: 3_600_000 },
  { group: 'é' },
  { orderKey: 'first' },
  { dedupeKey: 'once' },
  { priority: 0.5 },
]

const scopeOf = (family: Family, isSharded: boolean): Scope =>
  SCOPES.find((scope) => scope.family === family && scope.isSharded === isSharded) as Scope

const callOf = (table: string | null, method: string, ...args: readonly unknown[]): Call => ({
  number: 0,
  table,
  method,
  args: args.map(toData),
})

export class FunctionGenerator {
  readonly #random: SimRandom
  readonly #statements: StatementGenerator
  readonly #rowsOf: (table: string) => readonly Row[]
  #functions = 0
  #turns = 0

  /** `rowsOf` returns the stored rows of a table, so that most new rows can refer to one. */
  constructor(random: SimRandom, rowsOf: (table: string) => readonly Row[]) {
    this.#random = random
    this.#statements = new StatementGenerator(random.fork('statements'))
    this.#rowsOf = rowsOf
  }

  /** Draws the functions of one frame. They use the same few rows, so each depends on those before it. */
  frame(): Drawn[] {
    const random = this.#random
    const isSharded = random.chance(0.25)
    const tenant = isSharded ? random.pick(TENANTS) : 'a'
    const some = (draw: () => Drawn): Drawn[] => Array.from({ length: random.between(1, 5) }, draw)
    const sources = [
      () => this.#onValues(isSharded, VALUE_TABLES),
      () => this.#onValues(isSharded, VALUE_TABLES),
      () => this.#onValues(isSharded, FEATURED_TABLES),
      () => this.#onValues(isSharded, FEATURED_TABLES),
      () => some(() => this.#onReferences(isSharded, tenant, 'any table')),
      // Only references can then change the rows of the other tables.
      () => some(() => this.#onReferences(isSharded, tenant, 'the first table')),
      () => some(() => this.#onRelations(isSharded, tenant)).slice(0, 2),
    ]
    const functions = Array.from({ length: random.between(1, 2) }, () => random.pick(sources)()).flat()
    // A handle sends a large call in a frame of its own, which has no defined order among the others.
    const large = functions.find(({ calls }) => encodeValue(calls).length > MEMBER_BYTES_MAX / 2)
    return large === undefined ? functions : [large]
  }

  #onValues(isSharded: boolean, among: readonly Table[]): Drawn[] {
    const tables = among.filter(({ name }) => name in scopeOf('typed', isSharded).tables)
    // The tables take turns, so that a short run uses all of them.
    const first = this.#turns++
    const pair = [first, first + 1].map((at) => tables[at % tables.length] as Table)
    const { callers, tenants } = this.#statements.step(pair)
    return callers.map((statements, at) => {
      const scope = scopeOf(statements[0]?.isTyped === false ? 'untyped' : 'typed', isSharded)
      const calls = statements.map((one) => ({ ...this.#vary(one), number: one.number }))
      const tenant = tenants[at] as string
      // A procedure is given its tenant, and a transaction takes it from its first statement.
      if (isSharded) calls.unshift(callOf('by_tenant', 'get', [{ tenant, id: 0 }]))
      return this.#finish(scope, tenant, calls)
    })
  }

  /** Sometimes turns a statement into a call of a related method, which the generator of statements does not draw. */
  #vary(statement: Statement): Call {
    const { table, method } = statement
    const args = statement.args.map((argument): unknown => withOperators(argument))
    const call = (name: string, ...own: readonly unknown[]): Call => callOf(table.name, name, ...own)
    if (this.#random.chance(0.65)) return call(methodOf(statement), ...args)
    const [first, last] = [args[0], args.at(-1) as Row]
    const { limit: _limit, ...options } = last
    if (method === 'getBy') return call('getOne', ...args)
    if (method === 'query') return call('first', options)
    if (method === 'count') {
      const groups = this.#random.chance(0.5) && { groupBy: 'tenant' }
      return call('aggregate', { ...last, ...groups, sum: 'n', max: ['n', 'tenant'] })
    }
    if ((method !== 'update' && method !== 'delete') || !Array.isArray(first))
      return call(methodOf(statement), ...args)
    const key: unknown = isPlainObject(first[0]) ? first[0] : { id: first[0] }
    return call(`${method}One`, key, ...args.slice(1, -1), options)
  }

  #onReferences(isSharded: boolean, tenant: string, writes: 'any table' | 'the first table'): Drawn {
    const [random, scope] = [this.#random, scopeOf('references', isSharded)]
    const known = {
      links: linksOf(isSharded),
      constraintsOf: () => [CONSTRAINT],
      rowsOf: (own: string, table: string) => this.#rowsOf(table).filter((row) => row['tenant'] === own),
    }
    const statements = new Statements(random, known, tenant, isSharded)
    const names = Object.keys(scope.tables)
    const draw = (): Call[] => {
      const table = writes === 'any table' ? random.pick(names) : (names[0] as string)
      const write = random.chance(0.5) ? statements.put(table).slice(0, 1) : [statements.change(table)]
      const reads = write[0]?.method.startsWith('delete') ? names.map((name) => statements.read(name)) : []
      return [...write, ...reads].map(({ table: name, method, args, options, returning }) =>
        callOf(name, method, ...args, { ...options, ...(returning && { returning }) }),
      )
    }
    return this.#finish(scope, tenant, Array.from({ length: random.pick([1, 1, 2, 3]) }, draw).flat())
  }

  #onRelations(isSharded: boolean, tenant: string): Drawn {
    const random = this.#random
    const clauses = new RandomClauses(random, isSharded)
    const draw = (): Call => {
      const name = random.pick(NAMES)
      const call = (method: string, ...args: readonly unknown[]): Call =>
        callOf(tableNameOf(name, isSharded), method, ...args.map(withOperators))
      const id = random.below(RELATED_ROWS[name])
      const key = isSharded ? { tenant, id } : { id }
      const matching = { where: { tenant, ...clauses.where(0, random.between(1, 2)).options } }
      const output = clauses.output(name, 0).options
      const read = { ...matching, ...clauses.order(0).options, ...output }
      const row = { id, tenant, ref: random.below(RELATED_ROWS.small), kind: random.below(2), score: id }
      return random.pick([
        () => call('query', { ...read, limit: 5 }),
        () => call('first', read),
        () => call('get', [isSharded ? key : id], output),
        () => call(random.pick(['getBy', 'getOne']), key, output),
        () => call('count', matching),
        () => call('aggregate', { ...matching, groupBy: 'kind', sum: 'score' }),
        () => call('updateMany', matching, { kind: row.kind }, { returning: ['kind'] }),
        () => call('deleteMany', matching, { limit: 1 }),
        () => call('upsert', [{ ...row, ...(name === SEARCHED_TABLE && { vector: [id, 0] }) }]),
      ])()
    }
    return this.#finish(
      scopeOf('relations', isSharded),
      tenant,
      Array.from({ length: random.between(2, 5) }, draw),
    )
  }

  /** Adds jobs, and chooses how the function handles errors. */
  #finish(scope: Scope, tenant: string, calls: Call[]): Drawn {
    const [random, number] = [this.#random, ++this.#functions]
    for (let job = 0; random.chance(0.3); job++) {
      const [data, options] = [{ number, job, at: new Date(number) }, random.pick(JOB_OPTIONS)]
      const call = random.chance(0.75)
        ? callOf(null, 'enqueue', QUEUES.added, data, options)
        : callOf(null, 'enqueueBatch', QUEUES.added, [data, [number, job]], {
            ...options,
            final: `${number}.${job}`,
          })
      calls.splice(random.between(1, calls.length), 0, call)
    }
    return {
      number,
      scope,
      tenant: scope.isSharded ? tenant : undefined,
      calls,
      style: random.pick(['awaits', 'catches', 'catches', 'concurrent']),
      throws: random.chance(0.12) ? random.pick(Object.keys(THROWN) as (keyof typeof THROWN)[]) : null,
    }
  }
}
