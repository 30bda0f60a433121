/** Draws statements on tables with unique constraints and references, each as a call of a table and as SQL. */
import assert from 'node:assert/strict'
import type { SimRandom } from '../../../sim/world/random.ts'
import { gte, increment, isNull, type Row } from '../../../src/index.ts'
import { keysOf, type Oracle, predicateOf, type Sql } from './integrity-oracle.ts'

const IDS = [1, 2, 3, 4, 5, 6, 7, 8]
/** The index truncates the two long values to one key. U+212A is the Kelvin sign, which folds to `k`. */
export const EMAILS = [
  'a',
  'A',
  'ab',
  'aB',
  'é',
  'É',
  'σ',
  'ς',
  'Σ',
  'k',
  '\u212a',
  '',
  'z',
  `${'x'.repeat(300)}a`,
  `${'X'.repeat(300)}b`,
]
export const SCHEMA = {
  tenant: 'string',
  email: 'string?',
  state: 'string',
  gone: 'integer?',
  code: 'integer?',
  left: 'integer?',
  right: 'integer?',
} as const
const COLUMNS = ['id', 'email', 'state', 'gone', 'code', 'left', 'right']

export type Call = {
  readonly table: string
  readonly sql: Sql
  readonly method: 'insert' | 'upsert' | 'update' | 'updateMany' | 'delete' | 'deleteMany' | 'query'
  /** The arguments before the options. */
  readonly args: readonly unknown[]
  readonly options: Row
  readonly returning?: true | string[] | undefined
  /** The same write for a Milvus client, if it has one. */
  readonly milvus?: { readonly rows: Row[]; readonly isPartial: boolean } | { readonly filter: string }
  /** Converts the call's result to that of `sql`. */
  readonly resultOf: (result: unknown) => unknown
}

/** The rules and the present rows of the tables. */
type Known = Pick<Oracle, 'links' | 'rowsOf' | 'constraintsOf'>

/** The statements of one tenant. */
export class Statements {
  readonly tenant: string
  readonly #random: SimRandom
  readonly #oracle: Known
  readonly #isSharded: boolean

  constructor(random: SimRandom, oracle: Known, tenant: string, isSharded: boolean) {
    this.tenant = tenant
    this.#random = random
    this.#oracle = oracle
    this.#isSharded = isSharded
  }

  #withTenant(fields: readonly string[]): string[] {
    return this.#isSharded ? ['tenant', ...fields] : [...fields]
  }

  /** A referring field mostly gets the value of a stored parent, so that the tables fill with rows for cascades. */
  value(table: string, field: string): string | number | null {
    const random = this.#random
    if (field === 'state') return random.pick(['new', 'old', 'OLD'])
    if (field === 'email') return random.chance(0.1) ? null : random.pick(EMAILS)
    if (field === 'gone') return random.pick([null, null, 1, 2])
    if (random.chance(0.3)) return null
    const link = this.#oracle.links.find(({ child, from }) => child === table && from === field)
    if (link === undefined || random.chance(0.2)) return random.pick(IDS)
    const parents = this.#oracle.rowsOf(this.tenant, link.parent)
    return parents.length === 0 ? null : (random.pick(parents)[link.to] as number | null)
  }

  /** Draws an insert or upsert. Returns a call for each prefix of its rows, and the whole call last. */
  put(table: string): Call[] {
    const [random, tenant] = [this.#random, this.tenant]
    const constraints = this.#oracle.constraintsOf(table)
    const by = constraints.find((one) =>
      constraints.every((other) => other === one || other.fields.join() !== one.fields.join()),
    )
    const kind = random.pick(['insert', 'error', 'ignore', 'upsert', 'byKey', 'by', 'byWithUpdate'])
    const rule = kind === 'by' || kind === 'byWithUpdate' ? by : undefined
    const given = COLUMNS.filter(
      (field) => field === 'id' || rule?.fields.includes(field) || random.chance(0.85),
    )
    const ids = [...new Set(Array.from({ length: random.pick([1, 1, 2, 4]) }, () => random.pick(IDS)))]
    const rows = ids.map((id) => {
      const row: Row = Object.fromEntries(given.map((field) => [field, this.value(table, field)]))
      for (const field of rule?.fields ?? [])
        while (row[field] === null) row[field] = this.value(table, field)
      return { ...row, id, tenant } as Row
    })
    const field = random.pick(['gone', 'state', 'left', 'code'].filter((one) => !rule?.fields.includes(one)))
    const update = { [field]: this.value(table, field) }
    const target = rule ? `(${keysOf(rule)}) ${predicateOf(rule)}` : '(id)'
    const assign = (fields: readonly string[]): string =>
      `ON CONFLICT ${target} DO UPDATE SET ${fields.map((one) => `"${one}" = excluded."${one}"`).join() || 'gone = gone'}`
    const byFields = this.#withTenant(rule?.fields ?? ['id'])
    const [clause, method, options] = ({
      insert: [assign(COLUMNS.slice(1)), 'insert', { onConflict: 'replace' }],
      upsert: [assign(given.slice(1)), 'upsert', {}],
      error: ['', 'insert', {}],
      ignore: ['ON CONFLICT DO NOTHING', 'insert', { onConflict: 'ignore' }],
      byWithUpdate: [
        `ON CONFLICT ${target} DO UPDATE SET "${field}" = ?`,
        'upsert',
        { by: byFields, update },
      ],
    }[kind] ?? [assign(given.slice(1)), 'upsert', { by: byFields }]) as [string, 'insert', Row]
    const returning = random.pick<Call['returning']>([undefined, undefined, true, ['email']])
    return rows.map((_, last) => {
      const some = rows.slice(0, last + 1)
      const tuples = some.map(() => `(${given.map(() => '?').join()})`).join()
      const text = `INSERT INTO ${table} (${given.map((one) => `"${one}"`).join()}) VALUES ${tuples} ${clause} RETURNING id`
      const values = [
        ...some.flatMap((row) => given.map((one) => row[one])),
        ...('update' in options ? [update[field]] : []),
      ]
      const milvus = { rows: some, isPartial: kind === 'upsert' }
      return {
        table,
        sql: { text, values },
        method,
        args: [some],
        options,
        returning,
        ...((kind === 'insert' || kind === 'upsert') && { milvus }),
        resultOf: (result) => this.#idsIn(result, returning),
      }
    })
  }

  /** Also checks that the result has the requested fields and no others. */
  #idsIn(result: unknown, returning: unknown): unknown {
    if (returning === undefined) return result
    const fields = returning === true ? ['tenant', ...COLUMNS] : this.#withTenant(['id', 'email'])
    for (const row of result as Row[]) assert.deepEqual(Object.keys(row).sort(), fields.toSorted())
    return (result as Row[]).map((row) => row['id'])
  }

  /** Draws an update or a delete. */
  change(table: string): Call {
    const [random, tenant] = [this.#random, this.tenant]
    const [id, other, state] = [random.pick(IDS), random.pick(IDS), this.value(table, 'state') as string]
    const keyOf = (one: number): unknown => (this.#isSharded ? { tenant, id: one } : one)
    const [selection, condition, limit] = random.pick<[unknown, string, number?]>([
      [[keyOf(id)], `id = ${id}`],
      [[keyOf(id)], `id = ${id}`],
      [[...new Set([id, other])].map(keyOf), `id IN (${id}, ${other})`],
      [{ where: { tenant, state, id: gte(id) } }, `state = '${state}' AND id >= ${id}`],
      [
        { where: { tenant, state } },
        `id IN (SELECT id FROM ${table} WHERE state = '${state}' ORDER BY id LIMIT 2)`,
        2,
      ],
    ])
    const returning = random.pick<Call['returning']>([undefined, undefined, true, ['email']])
    const common = {
      table,
      options: { ...(limit && { limit }) },
      returning,
      resultOf: (result: unknown) =>
        returning ? (this.#idsIn(result, returning) as unknown[]).length : result,
    }
    const suffix = Array.isArray(selection) ? '' : 'Many'
    // SQLite does not count a selected row that a cascade has deleted before its turn.
    const count = `SELECT count(*) AS count FROM ${table} WHERE ${condition}`
    if (random.chance(0.4)) {
      const sql = { text: `DELETE FROM ${table} WHERE ${condition}`, values: [], count }
      // An unsharded table omits the tenant, because a Milvus delete by a plain list of keys reads no rows.
      const terms = condition
        .replace(/ = /, ' == ')
        .replace(/IN \((.*)\)/, 'in [$1]')
        .replace('AND', 'and')
      const filter = this.#isSharded ? `tenant == '${tenant}' and ${terms}` : terms
      return {
        ...common,
        sql,
        method: `delete${suffix}`,
        args: [selection],
        ...(!limit && { milvus: { filter } }),
      }
    }
    const fields = [...new Set([random.pick(COLUMNS.slice(1)), random.pick(COLUMNS.slice(1))])]
    const changes: Row = Object.fromEntries(fields.map((field) => [field, this.value(table, field)]))
    const incremented =
      condition.startsWith('id =') && random.chance(0.3) ? random.pick(['code', 'left']) : null
    const assignments = Object.keys(changes).filter((field) => field !== incremented)
    const set = [
      ...assignments.map((field) => `"${field}" = ?`),
      ...(incremented ? [`"${incremented}" = coalesce("${incremented}", 0) + 1`] : []),
    ]
    const sql = {
      text: `UPDATE ${table} SET ${set.join()} WHERE ${condition}`,
      values: assignments.map((field) => changes[field]),
      count,
    }
    if (incremented !== null) changes[incremented] = increment(1)
    return { ...common, sql, method: `update${suffix}`, args: [selection, changes] }
  }

  /** Draws a read of all rows, or of the children of one parent. */
  read(table: string): Call {
    const { tenant } = this
    const field = this.#random.pick(['left', 'right'])
    const value = this.#random.chance(0.5) ? this.value(table, field) : undefined
    const condition = value === undefined ? 'true' : `"${field}" IS ${value}`
    return {
      table,
      sql: { text: `SELECT *, ? AS tenant FROM ${table} WHERE ${condition} ORDER BY id`, values: [tenant] },
      method: 'query',
      args: [],
      options: { where: { tenant, ...(value !== undefined && { [field]: value ?? isNull() }) } },
      resultOf: (rows) => rows,
    }
  }
}
