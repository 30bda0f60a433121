/**
 * Runs random writes on random schemas with unique constraints and `onDelete`, and on SQLite with foreign keys, partial indexes
 * and expression indexes. Each call must have the same result or the same refusal, and leave the same rows. In between,
 * constraints come and go, a field is renamed, and tables are rebuilt and restored.
 *
 *   SEED=7 SEEDS=20 STEPS=500 node --test test/integration/tables/integrity-model.test.ts
 */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { createSimRandom, type SimRandom } from '../../../sim/world/random.ts'
import { type Collection, type Database, increment, open, type Row } from '../../../src/index.ts'
import { temporaryDirectory } from '../holdfast-process.ts'
import {
  type Constraint,
  keysOf,
  type Link,
  Oracle,
  type Outcome,
  predicateOf,
  type Sql,
  TABLES,
} from './integrity-oracle.ts'

const FIRST_SEED = Number(process.env['SEED'] ?? 1)
const SEEDS = Number(process.env['SEEDS'] ?? 2)
const STEPS = Number(process.env['STEPS'] ?? 300)
const IDS = [1, 2, 3, 4, 5, 6, 7, 8]
/** The index truncates the two long values to one key. U+212A is the Kelvin sign, which folds to `k`. */
const EMAILS = [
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
const SCHEMA = {
  tenant: 'string',
  email: 'string?',
  state: 'string',
  gone: 'integer?',
  code: 'integer?',
  left: 'integer?',
  right: 'integer?',
} as const
const COLUMNS = ['id', 'email', 'state', 'gone', 'code', 'left', 'right']

type Writer = Pick<Collection, 'insert' | 'upsert' | 'update' | 'updateMany' | 'delete' | 'deleteMany'>
/** One call in both dialects. A call with rows has a variant for each prefix of them, and the whole call is the last. */
type Write = {
  readonly table: string
  readonly variants: readonly { readonly sql: Sql; readonly call: (rows: Writer) => Promise<unknown> }[]
}

function drawConstraint(random: SimRandom): Constraint {
  const fields = random.pick([['email'], ['email'], ['email', 'state'], ['left', 'email'], ['right']])
  const where = random.pick([
    {},
    { gone: null },
    { gone: { ne: null } },
    { state: 'new' },
    { gone: 1, state: 'old' },
  ])
  return { fields, where, ignoreCase: fields.includes('email') && random.chance(0.7) }
}

class Model {
  readonly outcomes = new Map<string, number>()
  readonly #db: Database
  readonly #random: SimRandom
  readonly #isSharded: boolean
  readonly #tenants: readonly string[]
  readonly #links: readonly Link[]
  readonly #oracle: Oracle
  #tables: Record<string, Collection> = {}
  #snapshots = 0

  constructor(db: Database, seed: number) {
    const random = createSimRandom(seed)
    this.#db = db
    this.#random = random
    this.#isSharded = seed % 2 === 0
    // Two spellings of a shard key are two tenants.
    this.#tenants = this.#isSharded ? ['acme', 'ACME'] : ['acme']
    this.#links = TABLES.flatMap((child) =>
      ['left', 'right'].map((from) => ({
        child,
        from,
        parent: random.pick(TABLES),
        to: random.pick(['id', 'id', 'code']),
        onDelete: random.pick(['cascade', 'cascade', 'restrict', 'setNull'] as const),
      })),
    )
    this.#oracle = new Oracle(this.#tenants, this.#links)
  }

  get #options() {
    return {
      schema: SCHEMA,
      defaults: { state: 'new' },
      ...(this.#isSharded && { shardBy: 'tenant' as const }),
    }
  }

  #withTenant(fields: readonly string[]): string[] {
    return this.#isSharded ? ['tenant', ...fields] : [...fields]
  }

  async create(): Promise<void> {
    for (const table of TABLES) {
      const constraint = drawConstraint(this.#random)
      this.#oracle.addConstraint(table, constraint)
      const unique = [
        this.#withTenant(['code']),
        { ...constraint, fields: this.#withTenant(constraint.fields) },
      ]
      await this.#db.tables.create(table, { ...this.#options, unique })
    }
    this.#relate()
  }

  #relate(): void {
    const handles = TABLES.map((table) => {
      const unique = this.#oracle
        .constraintsOf(table)
        .map((one) => ({ ...one, fields: this.#withTenant(one.fields) }))
      return [table, this.#db.tables.get(table, { ...this.#options, unique })]
    })
    const relations: Record<string, Row> = Object.fromEntries(TABLES.map((table) => [table, {}]))
    for (const { child, from, parent, to, onDelete } of this.#links)
      (relations[child] as Row)[`${from}Row`] = {
        one: parent,
        from: this.#withTenant([from]),
        to: this.#withTenant([to]),
        onDelete,
      }
    this.#tables = this.#db.tables.relate(Object.fromEntries(handles), relations as never) as never
  }

  #handle(table: string): Collection {
    return this.#tables[table] as Collection
  }

  #drawValue(field: string): string | number | null {
    const random = this.#random
    if (field === 'state') return random.pick(['new', 'old', 'OLD'])
    if (field === 'email') return random.chance(0.1) ? null : random.pick(EMAILS)
    if (field === 'gone') return random.pick([null, null, 1, 2])
    return random.chance(field === 'code' ? 0.3 : 0.55) ? null : random.pick(IDS)
  }

  #drawPut(table: string, tenant: string): Write {
    const random = this.#random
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
      const row: Row = Object.fromEntries(given.map((field) => [field, this.#drawValue(field)]))
      for (const field of rule?.fields ?? []) while (row[field] === null) row[field] = this.#drawValue(field)
      return { ...row, id, tenant } as Row
    })
    const field = random.pick(['gone', 'state', 'left', 'code'].filter((one) => !rule?.fields.includes(one)))
    const update = { [field]: this.#drawValue(field) }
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
    const returning = random.pick([undefined, undefined, true, ['email']])
    const variants = rows.map((_, last) => {
      const some = rows.slice(0, last + 1)
      const tuples = some.map(() => `(${given.map(() => '?').join()})`).join()
      const text = `INSERT INTO ${table} (${given.map((one) => `"${one}"`).join()}) VALUES ${tuples} ${clause} RETURNING id`
      const values = [
        ...some.flatMap((row) => given.map((one) => row[one])),
        ...('update' in options ? [update[field]] : []),
      ]
      const call = async (handle: Writer): Promise<unknown> =>
        this.#idsIn(
          await handle[method](some, { ...options, ...(returning && { returning }) } as never),
          returning,
        )
      return { sql: { text, values }, call }
    })
    return { table, variants }
  }

  /** Also checks that the result has the requested fields, and none of those that the handle has read for its checks. */
  #idsIn(result: unknown, returning: unknown): unknown {
    if (returning === undefined) return result
    const fields = returning === true ? ['tenant', ...COLUMNS] : this.#withTenant(['id', 'email'])
    for (const row of result as Row[]) assert.deepEqual(Object.keys(row).sort(), fields.toSorted())
    return (result as Row[]).map((row) => row['id'])
  }

  #drawChange(table: string, tenant: string): Write {
    const random = this.#random
    const [id, other, state] = [random.pick(IDS), random.pick(IDS), this.#drawValue('state') as string]
    const keyOf = (one: number): unknown => (this.#isSharded ? { tenant, id: one } : one)
    const [selection, condition, limit] = random.pick<[unknown, string, number?]>([
      [[keyOf(id)], `id = ${id}`],
      [[keyOf(id)], `id = ${id}`],
      [[...new Set([id, other])].map(keyOf), `id IN (${id}, ${other})`],
      [{ where: { tenant, state, id: { gte: id } } }, `state = '${state}' AND id >= ${id}`],
      [
        { where: { tenant, state } },
        `id IN (SELECT id FROM ${table} WHERE state = '${state}' ORDER BY id LIMIT 2)`,
        2,
      ],
    ])
    const returning = random.pick([undefined, undefined, true, ['email']])
    const options = { ...(limit && { limit }), ...(returning && { returning }) } as never
    const named = <Name extends string>(name: Name) =>
      (Array.isArray(selection) ? name : `${name}Many`) as Name
    const countOf = (result: unknown): unknown =>
      returning ? (this.#idsIn(result, returning) as unknown[]).length : result
    // SQLite does not count a selected row that a cascade has deleted before its turn.
    const count = `SELECT count(*) AS count FROM ${table} WHERE ${condition}`
    if (random.chance(0.3)) {
      const sql = { text: `DELETE FROM ${table} WHERE ${condition}`, values: [], count }
      return {
        table,
        variants: [
          {
            sql,
            call: async (rows) => countOf(await rows[named('delete')](selection as never, options)),
          },
        ],
      }
    }
    const fields = [...new Set([random.pick(COLUMNS.slice(1)), random.pick(COLUMNS.slice(1))])]
    const changes: Row = Object.fromEntries(fields.map((field) => [field, this.#drawValue(field)]))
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
    return {
      table,
      variants: [
        {
          sql,
          call: async (rows) => countOf(await rows[named('update')](selection as never, changes, options)),
        },
      ],
    }
  }

  /**
   * SQLite checks a unique index after each row, and Holdfast at the commit. So that both judge the same state, the writes end
   * with the first row at which SQLite finds a duplicate.
   */
  async write(): Promise<void> {
    const random = this.#random
    const tenant = random.pick(this.#tenants)
    const isTransaction = random.chance(0.3)
    const drawn = Array.from({ length: isTransaction ? random.between(1, 4) : 1 }, () =>
      random.chance(0.6)
        ? this.#drawPut(random.pick(TABLES), tenant)
        : this.#drawChange(random.pick(TABLES), tenant),
    )
    const calls: (Write['variants'][number] & { readonly table: string })[] = []
    for (const { table, variants } of drawn) {
      const isDuplicate = ({ sql }: Write['variants'][number]): boolean =>
        this.#oracle.run(tenant, [...calls.map((one) => one.sql), sql], 'rollback') === 'uniqueViolation'
      const last = isDuplicate(variants.at(-1) as never) ? variants.find(isDuplicate) : undefined
      calls.push({ table, ...(last ?? (variants.at(-1) as Write['variants'][number])) })
      if (last !== undefined) break
    }
    const runAll = async (handleOf: (table: string) => Writer): Promise<unknown[]> => {
      const results: unknown[] = []
      for (const { table, call } of calls) results.push(await call(handleOf(table)))
      return results
    }
    const actual = await outcomeOf(
      isTransaction
        ? this.#db.transaction((tx) => runAll((table) => tx.table(this.#handle(table)) as Writer))
        : runAll((table) => this.#handle(table)),
    )
    const statements = calls.map(({ sql }) => sql)
    let expected = this.#oracle.run(tenant, statements, 'commit')
    // A write can break both kinds of rule. SQLite then reports the duplicate, and Holdfast the reference.
    if (
      expected === 'uniqueViolation' &&
      actual === 'foreignKeyViolation' &&
      this.#oracle.breaksReference(tenant, statements)
    )
      expected = actual
    assert.deepEqual(
      actual,
      expected,
      JSON.stringify({ tenant, isTransaction, statements, links: this.#links }),
    )
    this.#count(typeof actual === 'string' ? actual : 'accepted')
  }

  #count(what: string): void {
    this.outcomes.set(what, (this.outcomes.get(what) ?? 0) + 1)
  }

  async changeConstraint(): Promise<void> {
    const table = this.#random.pick(TABLES)
    const existing = this.#oracle.constraintsOf(table)
    const isDrop = existing.length > 0 && this.#random.chance(existing.length / 3)
    const constraint = isDrop ? this.#random.pick(existing) : drawConstraint(this.#random)
    const { fields, ...options } = constraint
    if (isDrop) {
      this.#oracle.dropConstraint(table, constraint)
      const isPlain = !options.ignoreCase && Object.keys(options.where).length === 0
      await this.#handle(table).dropIndex(this.#withTenant(fields), isPlain ? {} : options)
    } else {
      const creation = this.#handle(table).createIndex(this.#withTenant(fields), { ...options, unique: true })
      const expected = this.#oracle.addConstraint(table, constraint)
      assert.deepEqual(await outcomeOf(creation.then(() => [])), expected, JSON.stringify(constraint))
      this.#count(`constraint ${typeof expected === 'string' ? 'refused' : 'added'}`)
    }
    this.#relate()
  }

  /** The handles keep the former name while the field has another. */
  async writeWhileRenamed(): Promise<void> {
    const [table, field] = [this.#random.pick(TABLES), this.#random.pick(['email', 'gone', 'left', 'code'])]
    await this.#db.tables.renameField(table, field, `${field}2`)
    for (let step = 0; step < 10; step++) await this.write()
    await this.#db.tables.renameField(table, `${field}2`, field)
  }

  /** The options declare no constraint, so the new table must inherit them. */
  async rebuild(): Promise<void> {
    await this.#db.tables.rebuild(this.#random.pick(TABLES), this.#options, undefined, { allowLoss: [] })
  }

  async restore(): Promise<void> {
    const [collection, snapshot] = [this.#random.pick(TABLES), `s${this.#snapshots++}`]
    await this.#db.snapshots.create(collection, snapshot)
    await this.#db.tables.drop(collection)
    await this.#db.snapshots.restore({ table: collection, snapshot }, collection)
  }

  async compareRows(): Promise<void> {
    for (const table of TABLES)
      for (const tenant of this.#tenants)
        assert.deepEqual(
          await this.#handle(table).query({ where: { tenant } }),
          this.#oracle
            .select(tenant, `SELECT * FROM ${table} ORDER BY id`)
            .map((row) => ({ ...row, tenant })),
        )
  }

  /** Compares the reads that the index of a constraint serves. */
  async compareReads(): Promise<void> {
    const random = this.#random
    const [table, tenant, email] = [random.pick(TABLES), random.pick(this.#tenants), random.pick(EMAILS)]
    const handle = this.#handle(table)
    const idsOf = (rows: readonly Row[]): unknown[] => rows.map((row) => row['id'])
    const select = (rest: string, ...values: unknown[]): unknown[] =>
      idsOf(this.#oracle.select(tenant, `SELECT id FROM ${table} ${rest}`, values))
    for (const [test, sql] of [
      [email, 'email = ?1'],
      [{ eq: email, ignoreCase: true }, 'fold(email) = fold(?1)'],
      [{ in: [email, 'A'], ignoreCase: true }, "fold(email) IN (fold(?1), 'a')"],
      [{ startsWith: email, ignoreCase: true }, 'substr(fold(email), 1, length(?1)) = fold(?1)'],
    ] as const)
      assert.deepEqual(
        idsOf(await handle.query({ where: { tenant, email: test } })),
        select(`WHERE ${sql} ORDER BY id`, email),
      )
    const [rule, ...others] = this.#oracle
      .constraintsOf(table)
      .filter(({ fields }) => fields.join() === 'email')
    if (rule !== undefined && others.length === 0) {
      const found = await handle.getBy({ email, ...(this.#isSharded && { tenant }) })
      const equal = rule.ignoreCase ? 'fold(email) = fold(?)' : 'email = ?'
      assert.deepEqual(
        idsOf(found ? [found] : []),
        select(`${predicateOf(rule) || 'WHERE true'} AND ${equal}`, email),
      )
    }
    const direction = random.pick(['asc', 'desc'] as const)
    const paged: Row[] = []
    for (let after: string | null | undefined; after !== null; ) {
      const page = await handle.page({
        where: { tenant },
        orderBy: { 'lower(email)': direction },
        limit: 2,
        ...(after && { after }),
      })
      paged.push(...page.rows)
      after = page.next
    }
    assert.deepEqual(
      idsOf(paged),
      select(`ORDER BY fold(email) ${direction} NULLS ${direction === 'asc' ? 'LAST' : 'FIRST'}, id`),
    )
  }

  close(): void {
    this.#oracle.close()
  }
}

function outcomeOf(call: Promise<unknown[]>): Promise<Outcome> {
  return call.catch((error: unknown) => {
    const { code } = error as { code?: string }
    if (code === 'uniqueViolation' || code === 'foreignKeyViolation') return code
    throw error
  })
}

async function runSeed(t: TestContext, seed: number): Promise<void> {
  await using db = await open({ dataDir: await temporaryDirectory(t), onLog: () => {} })
  const model = new Model(db, seed)
  t.after(() => model.close())
  await model.create()
  for (let step = 1; step <= STEPS; step++) {
    await model.write()
    if (step % 5 === 0) await model.compareReads()
    if (step % 20 === 0) await model.changeConstraint()
    if (step % 300 === 100) await model.writeWhileRenamed()
    if (step % 300 === 170) await model.rebuild()
    if (step % 300 === 230) await model.restore()
    await model.compareRows()
  }
  t.diagnostic(JSON.stringify(Object.fromEntries(model.outcomes)))
  for (const outcome of ['accepted', 'uniqueViolation', 'foreignKeyViolation'])
    assert((model.outcomes.get(outcome) ?? 0) > STEPS / 50, `too few calls ended as ${outcome}`)
}

for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++)
  test(`constraints and onDelete agree with SQLite, ${seed % 2 === 0 ? 'sharded' : 'unsharded'} (seed ${seed})`, (t) =>
    runSeed(t, seed))
