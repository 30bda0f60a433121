/** Makes random calls with relations, and compares each result with that of one SQL statement on SQLite. */

import assert from 'node:assert/strict'
import { DatabaseSync } from 'node:sqlite'
import { createSimRandom, type SimRandom } from '../../../sim/world/random.ts'
import type { Collection, Database, Row, Transaction } from '../../../src/index.ts'
import { withOperators } from '../../support/written-conditions.ts'
import {
  NAMES,
  type Name,
  optionsOf,
  RandomClauses,
  relationsOf,
  SCHEMA,
  SEARCHED_TABLE,
  tableNameOf,
} from './relation-clauses.ts'

export type ModelOptions = {
  readonly seed: number
  readonly isSharded: boolean
  /** The number of rows of the first tenant. */
  readonly sizes: Readonly<Record<Name, number>>
}

/** A condition on one table. `from` is its SQL, from the keyword FROM on. */
type Selection = { readonly name: Name; readonly matching: Row; readonly from: string }
type Reads = Pick<Collection, 'count' | 'query'>

const OTHER_TENANT_ROWS = 300

export class RelationModel implements Disposable {
  readonly #db: Database
  readonly #options: ModelOptions
  readonly #sqlite = new DatabaseSync(':memory:')
  readonly #random: SimRandom
  readonly #clauses: RandomClauses
  #tables = {} as Record<Name, Collection>

  constructor(db: Database, options: ModelOptions) {
    this.#db = db
    this.#options = options
    this.#random = createSimRandom(`${options.seed} ${options.isSharded}`)
    this.#clauses = new RandomClauses(this.#random, options.isSharded)
  }

  [Symbol.dispose](): void {
    this.#sqlite.close()
  }

  async load(): Promise<void> {
    const { isSharded } = this.#options
    const handles: Record<string, { name: string }> = {}
    for (const name of NAMES) {
      const table = await this.#db.tables.create(
        tableNameOf(name, isSharded),
        optionsOf(name, isSharded) as {},
      )
      this.#sqlite.exec(`CREATE TABLE ${name} (id INT, tenant TEXT, ref INT, kind INT, score INT, PRIMARY KEY (id, tenant));
        CREATE INDEX ${name}_ref ON ${name} (ref, tenant)`)
      await this.#insert(name, table, this.#drawRows(name))
      handles[table.name] = table
    }
    const related: Row = this.#db.tables.relate(handles, relationsOf(isSharded) as never)
    this.#tables = Object.fromEntries(
      NAMES.map((name) => [name, related[tableNameOf(name, isSharded)]]),
    ) as never
  }

  /** Compares a count and a query, alone or in a transaction. Outside one, it also compares two pages. */
  async checkRead(): Promise<void> {
    const tenant = this.#drawTenant()
    const selection = this.#select(this.#random.pick(NAMES), tenant)
    const table = this.#tables[selection.name]
    const { check, options, select, count, limit, what } = this.#drawRead(selection)
    const mode = this.#drawMode(tenant, ['readOnly', 'transaction'])
    if (mode !== 'alone')
      return this.#db.transaction((tx) => check(tx.table(table)), {
        readOnly: (mode === 'readOnly') as false,
      })
    await check(table)
    const first = await table.page(options)
    const second =
      first.next === null ? { rows: [], next: null } : await table.page({ ...options, after: first.next })
    assert.deepEqual([...first.rows, ...second.rows], select(2 * limit, 0), what)
    assert.deepEqual([first.next !== null, second.next !== null], [count > limit, count > 2 * limit], what)
  }

  async checkAggregate(): Promise<void> {
    const tenant = this.#drawTenant()
    const { name, matching, from } = this.#select(this.#random.pick(NAMES), tenant)
    const options = {
      ...(withOperators(matching) as object),
      groupBy: 'kind',
      sum: 'score',
      max: 'ref',
    } as const
    const mode = this.#drawMode(tenant, ['readOnly', 'transaction'])
    const groups = await (mode === 'alone'
      ? this.#tables[name].aggregate(options)
      : this.#db.transaction((tx) => tx.table(this.#tables[name]).aggregate(options), {
          readOnly: (mode === 'readOnly') as false,
        }))
    assert.deepEqual(
      groups.map(({ group, count, sum, max }) => [group['kind'], count, sum['score'], max['ref']]),
      this.#all(
        `SELECT json_array(kind, count(*), sum(score), max(ref)) ${from} GROUP BY kind ORDER BY kind NULLS LAST`,
      ),
      `${mode}: ${name} ${JSON.stringify(matching)}`,
    )
  }

  /** The rows with the lowest IDs are the nearest. Tenants have equal IDs, so a search of a sharded table names one. */
  async checkSearch(): Promise<void> {
    const { name, matching, from } = this.#select(SEARCHED_TABLE, this.#options.isSharded ? 'a' : null)
    const [output, limit] = [this.#clauses.output(name, 0), this.#random.pick([1, 5, 20])]
    const drawn = { ...matching, ...output.options, limit }
    const options: object = withOperators(drawn)
    const table = this.#tables[name]
    const hits = await this.#random.pick([
      () => table.search([0, 0], options),
      async () =>
        (
          await table.searchMany(
            [
              [9, 9],
              [0, 0],
            ],
            options,
          )
        )[1],
      () =>
        table.hybridSearch(
          [
            [0, 0],
            [-1, 0],
          ],
          options,
        ),
    ])()
    assert.deepEqual(
      hits?.map(({ row }) => row),
      this.#all(`SELECT ${output.sql} FROM (SELECT * ${from} ORDER BY id LIMIT ${limit}) t0 ORDER BY id`),
      JSON.stringify(drawn),
    )
  }

  /**
   * Compares an `updateMany` or `deleteMany`, and then inserts the deleted rows again. A transaction makes two such writes and a
   * read, which must see each other.
   */
  async checkWrite(): Promise<void> {
    const tenant = this.#drawTenant()
    const mode = this.#drawMode(tenant, ['atomic', 'transaction'])
    const before = NAMES.map((name) => this.#rowsOf(name))
    if (mode === 'transaction')
      await this.#db.transaction(async (tx) => {
        assert.equal(tx.attempt, 1)
        await this.#write(tenant, tx)
        await this.#write(tenant, tx)
        const selection = this.#select(this.#random.pick(NAMES), tenant)
        await this.#drawRead(selection).check(tx.table(this.#tables[selection.name]))
      })
    else await this.#write(tenant, mode)
    for (const [at, name] of NAMES.entries()) {
      const [table, rows] = [this.#tables[name], this.#rowsOf(name)]
      const options = {
        fields: Object.keys(SCHEMA),
        orderBy: { id: 'asc', tenant: 'asc' },
        limit: 16_384,
      } as const
      assert.deepEqual(await table.query(options), rows, `${mode}: ${name}`)
      const kept = new Set(rows.map(keyOf))
      const deleted = before[at]?.filter((row) => !kept.has(keyOf(row))) ?? []
      if (deleted.length > 0) await this.#insert(name, table, deleted)
    }
  }

  async #write(tenant: string | null, scope: string | Transaction): Promise<void> {
    const random = this.#random
    const { name, matching, from } = this.#select(random.pick(NAMES), tenant)
    const condition = withOperators(matching) as { where: {} }
    const changes = random.chance(0.4) ? null : { kind: random.pick([null, 0, 1]) }
    const limit = this.#options.isSharded && tenant === null ? undefined : random.pick([undefined, 3])
    const { changes: expected } = this.#sqlite
      .prepare(
        `${changes === null ? `DELETE FROM ${name}` : `UPDATE ${name} SET kind = ${changes.kind}`}
          WHERE (id, tenant) IN (SELECT id, tenant ${from} ORDER BY id LIMIT ${limit ?? -1})`,
      )
      .run()
    const related = this.#tables[name]
    if (scope === 'atomic') {
      const commit = this.#db.atomic()
      if (changes === null) commit.deleteManyRows(related, condition, { limit })
      else commit.updateManyRows(related, condition, changes, { limit })
      return assert((await commit.commit()).ok)
    }
    const table = (typeof scope === 'string' ? related : scope.table(related)) as Collection
    const options = { limit, ...(random.chance(0.3) && { returning: ['kind'] }) }
    const result: unknown = await (changes === null
      ? table.deleteMany(condition, options)
      : table.updateMany(condition, changes, options))
    const what = JSON.stringify({ name, matching, changes, options })
    assert.equal(Array.isArray(result) ? result.length : result, expected, what)
  }

  #drawRead({ name, matching, from }: Selection) {
    const random = this.#random
    const [order, output] = [this.#clauses.order(0), this.#clauses.output(name, 0)]
    const select = (limit: number, offset: number): unknown[] =>
      this.#all(
        `SELECT ${output.sql} FROM (SELECT * ${from} ${order.sql} LIMIT ${limit} OFFSET ${offset}) t0 ${order.sql}`,
      )
    const [count] = this.#all(`SELECT json_quote(count(*)) ${from}`) as [number]
    const [limit, offset] = [
      random.pick([1, 5, 20]),
      random.pick([0, 0, random.below(Math.min(count, 9_000) + 1)]),
    ]
    const drawn = { ...matching, ...order.options, ...output.options, limit }
    const options: object = withOperators(drawn)
    const what = `${name} ${JSON.stringify({ ...drawn, offset })}`
    const check = async (table: Reads): Promise<void> =>
      assert.deepEqual(
        await Promise.all([table.count(withOperators(matching)), table.query({ ...options, offset })]),
        [count, select(limit, offset)],
        what,
      )
    return { check, options, select, count, limit, what }
  }

  #select(name: Name, tenant: string | null): Selection {
    const { options, sql } = this.#clauses.where(0, this.#random.between(1, 3))
    if (tenant === null) return { name, matching: { where: options }, from: `FROM ${name} t0 WHERE ${sql}` }
    const matching = this.#random.pick([
      { where: { tenant, ...options } },
      { where: options, filter: 'tenant == {tenant}', values: { tenant } },
    ])
    return { name, matching, from: `FROM ${name} t0 WHERE ${sql} AND tenant = '${tenant}'` }
  }

  #drawTenant(): string | null {
    return this.#options.isSharded ? this.#random.pick(['a', 'a', 'b', null, null]) : null
  }

  /** A call on all tenants can only run alone. */
  #drawMode(tenant: string | null, others: readonly string[]): string {
    return this.#options.isSharded && tenant === null ? 'alone' : this.#random.pick(['alone', ...others])
  }

  #drawRows(name: Name): Row[] {
    const [random, { isSharded, sizes }] = [this.#random, this.#options]
    return (isSharded ? ['a', 'b', 'c'] : ['a']).flatMap((tenant) =>
      Array.from(
        { length: tenant === 'a' ? sizes[name] : Math.min(sizes[name], OTHER_TENANT_ROWS) },
        (_, id) => ({
          id,
          tenant,
          ref: random.chance(0.1) ? null : random.below((1.1 * sizes[random.pick(NAMES)]) | 0),
          kind: random.pick([null, 0, 1]),
          // A low score is also a link that has a target.
          score: random.below(random.pick([sizes.small, 1_000])),
        }),
      ),
    )
  }

  async #insert(name: Name, table: Collection, rows: readonly Row[]): Promise<void> {
    await table.insert(
      name === SEARCHED_TABLE ? rows.map((row) => ({ ...row, vector: [row['id'], 0] })) : rows,
    )
    const insert = this.#sqlite.prepare(`INSERT INTO ${name} VALUES (:id, :tenant, :ref, :kind, :score)`)
    for (const row of rows) insert.run(row as never)
  }

  #rowsOf(name: Name): Row[] {
    const rows = this.#sqlite.prepare(`SELECT * FROM ${name} ORDER BY id, tenant`).all()
    return rows.map((row) => ({ ...row }))
  }

  /** Runs a statement that has one column of JSON. */
  #all(sql: string): unknown[] {
    const rows = this.#sqlite.prepare(sql).all()
    return rows.map((row) => JSON.parse(Object.values(row)[0] as string))
  }
}

function keyOf({ id, tenant }: Row): string {
  return JSON.stringify([id, tenant])
}
