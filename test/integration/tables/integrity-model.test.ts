/**
 * Runs random writes on random schemas with unique constraints and references, and on SQLite with deferred foreign keys, partial
 * indexes and expression indexes. Each commit must have the same results or the same refusal, and leave the same rows, whichever
 * writer sends it (integrity-writers.ts). In between, constraints and references come and go, fields and tables are renamed, and
 * tables are rebuilt and restored.
 *
 *   SEED=7 SEEDS=20 STEPS=500 node --test test/integration/tables/integrity-model.test.ts
 */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { createSimRandom, type SimRandom } from '../../../sim/world/random.ts'
import {
  type Collection,
  type Database,
  eq,
  inArray,
  open,
  type Reference,
  type Row,
  startsWith,
} from '../../../src/index.ts'
import { withOperators } from '../../support/written-conditions.ts'
import { migrateAlone } from '../api/migrate-alone.ts'
import { temporaryDirectory } from '../holdfast-process.ts'
import { connectMilvus } from '../milvus-client.ts'
import { type Constraint, type Link, Oracle, type Outcome, predicateOf, TABLES } from './integrity-oracle.ts'
import { type Call, EMAILS, SCHEMA, Statements } from './integrity-statements.ts'
import {
  addressOf,
  type Clients,
  outcomeOf,
  type Writer,
  type WriterName,
  writersOf,
} from './integrity-writers.ts'

const FIRST_SEED = Number(process.env['SEED'] ?? 1)
const SEEDS = Number(process.env['SEEDS'] ?? 2)
const STEPS = Number(process.env['STEPS'] ?? 300)
/** The writers that know the former name of a renamed field. */
const HANDLE_WRITERS: readonly WriterName[] = ['handle', 'handle', 'transaction', 'commit']
const FAST_WRITERS: readonly WriterName[] = [...HANDLE_WRITERS, 'name', 'transactionByName', 'milvus', 'rest']

/** A commit that SQLite has run. It may have more than one valid outcome. */
type Commit = {
  readonly calls: readonly Call[]
  readonly tenant: string
  readonly expected: readonly Outcome[]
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

function drawLink(random: SimRandom, child: string, from: string): Link {
  const onDelete = random.pick(['cascade', 'cascade', 'restrict', 'setNull'] as const)
  return { child, from, parent: random.pick(TABLES), to: random.pick(['id', 'id', 'code']), onDelete }
}

class Model {
  readonly outcomes = new Map<string, number>()
  readonly #db: Database
  readonly #random: SimRandom
  readonly #isSharded: boolean
  readonly #tenants: readonly string[]
  readonly #oracle: Oracle
  readonly #writers: Readonly<Record<WriterName, Writer>>
  readonly #handles = new Map<string, Collection>()
  #snapshots = 0

  constructor(clients: Omit<Clients, 'isSharded' | 'handleOf'>, seed: number) {
    const random = createSimRandom(seed)
    this.#db = clients.db
    this.#random = random
    this.#isSharded = seed % 2 === 0
    // Two spellings of a shard key are two tenants.
    this.#tenants = this.#isSharded ? ['acme', 'ACME'] : ['acme']
    const links = TABLES.flatMap((child) => ['left', 'right'].map((from) => drawLink(random, child, from)))
    this.#oracle = new Oracle(this.#tenants, links)
    this.#writers = writersOf({
      ...clients,
      isSharded: this.#isSharded,
      handleOf: (table) => this.#handle(table),
    })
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

  #referenceOf({ from, parent, to, onDelete }: Link): Reference {
    return {
      from: this.#withTenant([from]),
      table: parent,
      onDelete,
      ...(to !== 'id' && { to: this.#withTenant([to]) }),
    }
  }

  /** Creates each table in one call, so a child may precede its parent. */
  async create(): Promise<void> {
    for (const table of TABLES) {
      const constraint = drawConstraint(this.#random)
      this.#oracle.addConstraint(table, constraint)
      const unique = [
        this.#withTenant(['code']),
        withOperators({ ...constraint, fields: this.#withTenant(constraint.fields) }),
      ]
      const references = this.#oracle.links
        .filter(({ child }) => child === table)
        .map((one) => this.#referenceOf(one))
      await this.#db.tables.create(table, { ...this.#options, unique, references } as never)
      this.#renewHandle(table)
    }
  }

  #renewHandle(table: string): void {
    const unique = this.#oracle
      .constraintsOf(table)
      .map((one) => withOperators({ ...one, fields: this.#withTenant(one.fields) }))
    this.#handles.set(table, this.#db.tables.get(table, { ...this.#options, unique }) as never)
  }

  #handle(table: string): Collection {
    return this.#handles.get(table) as Collection
  }

  #statements(): Statements {
    return new Statements(this.#random, this.#oracle, this.#random.pick(this.#tenants), this.#isSharded)
  }

  /**
   * SQLite checks a unique index after each row, and Holdfast at the commit. So that both judge the same state, the calls end
   * with the first row at which SQLite finds a duplicate.
   */
  #drawCalls({ callsMax, accepts, hasReads }: Writer, statements: Statements): Call[] {
    const random = this.#random
    const calls: Call[] = []
    const isDuplicate = (call: Call): boolean =>
      this.#oracle.run(
        statements.tenant,
        [...calls, call].map(({ sql }) => sql),
        'rollback',
      ) === 'uniqueViolation'
    for (let left = random.between(1, callsMax); left > 0;) {
      const table = random.pick(TABLES)
      const variants = random.chance(0.55) ? statements.put(table) : [statements.change(table)]
      const whole = variants.at(-1) as Call
      if (accepts?.(whole) === false) continue
      if (isDuplicate(whole)) return [...calls, variants.find(isDuplicate) as Call]
      calls.push(whole)
      left -= 1
      if (hasReads && whole.method.startsWith('delete'))
        calls.push(...TABLES.map((one) => statements.read(one)))
    }
    return calls
  }

  #commitInOracle(calls: readonly Call[], tenant: string): Commit {
    const oracle = this.#oracle
    const all = calls.map(({ sql }) => sql)
    if (Array.isArray(oracle.predict(tenant, all)) && oracle.appliesAction(tenant, all)) this.#count('action')
    const outcome = oracle.run(tenant, all, 'commit')
    this.#count(typeof outcome === 'string' ? outcome : 'accepted')
    // A commit can break both kinds of rule. SQLite then reports the duplicate, and Holdfast may report the reference.
    const breaksBoth = outcome === 'uniqueViolation' && oracle.breaksReference(tenant, all)
    return { calls, tenant, expected: breaksBoth ? [outcome, 'foreignKeyViolation'] : [outcome] }
  }

  #describe(name: WriterName, { calls, tenant }: Commit): string {
    return JSON.stringify({ name, tenant, sql: calls.map(({ sql }) => sql), links: this.#oracle.links })
  }

  async #send(name: WriterName, commit: Commit): Promise<void> {
    const [{ calls, tenant, expected }, context] = [commit, this.#describe(name, commit)]
    const actual = await outcomeOf(this.#writers[name].send(calls, tenant)).catch((cause: unknown) => {
      throw new Error(`the writer failed: ${context}`, { cause })
    })
    const [first] = expected
    if (actual === null) assert(Array.isArray(first), `SQLite reports ${String(first)}: ${context}`)
    else if (!expected.includes(actual))
      assert.deepEqual(actual, first, `${JSON.stringify([actual, first])}: ${context}`)
    this.#count(`${name} ${typeof actual === 'string' ? actual : 'accepted'}`)
    if (name === 'commit' && actual === null && calls.slice(1).some(({ method }) => method === 'deleteMany'))
      this.#count('commit with a late delete by filter')
  }

  /** Sends one commit, or several atomic commits at once, which the node may apply as a group. */
  async write(names: readonly WriterName[] = FAST_WRITERS): Promise<void> {
    const [name, statements] = [this.#random.pick(names), this.#statements()]
    const length = name === 'commit' ? this.#random.pick([1, 4]) : 1
    const commits = Array.from({ length }, () =>
      this.#commitInOracle(this.#drawCalls(this.#writers[name], statements), statements.tenant),
    )
    await Promise.all(commits.map((commit) => this.#send(name, commit)))
    await this.compareRows([statements.tenant]).catch((cause: unknown) => {
      throw new Error(`the rows differ after ${commits.map((one) => this.#describe(name, one)).join()}`, {
        cause,
      })
    })
  }

  /** Gives a slow writer only two commits: one that SQLite accepts, and one that it refuses for a reference. */
  async writeOnceEachWay(name: WriterName): Promise<void> {
    for (const isAccepted of [true, false])
      for (let draws = 0; draws < 200; draws++) {
        const statements = this.#statements()
        const calls = this.#drawCalls(this.#writers[name], statements)
        const outcome = this.#oracle.predict(
          statements.tenant,
          calls.map(({ sql }) => sql),
        )
        if (isAccepted ? typeof outcome === 'string' : outcome !== 'foreignKeyViolation') continue
        await this.#send(name, this.#commitInOracle(calls, statements.tenant))
        await this.compareRows()
        break
      }
  }

  /** The backfill changes one row, so its batches cannot be applied in part. */
  async backfill(): Promise<void> {
    const statements = this.#statements()
    const { tenant } = statements
    const [table, field] = [this.#random.pick(TABLES), this.#random.pick(['left', 'right'])]
    const [value, id] = [statements.value(table, field), this.#oracle.rowsOf(tenant, table)[0]?.['id']]
    const sql = { text: `UPDATE ${table} SET "${field}" = ? WHERE id IS ?`, values: [value, id ?? null] }
    const [{ expected }, actual] = [
      this.#commitInOracle([{ sql } as never], tenant),
      await outcomeOf(
        migrateAlone(this.#db, 'backfill', ({ backfill }) =>
          backfill(this.#handle(table), (row) =>
            row['tenant'] === tenant && row['id'] === id ? { [field]: value } : null,
          ),
        ),
      ),
    ]
    assert(
      typeof actual === 'string' ? expected.includes(actual) : Array.isArray(expected[0]),
      JSON.stringify(sql),
    )
    await this.compareRows()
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
      await this.#handle(table).dropIndex(this.#withTenant(fields), isPlain ? {} : withOperators(options))
    } else {
      const creation = this.#handle(table).createIndex(
        this.#withTenant(fields),
        withOperators({ ...options, unique: true }),
      )
      const expected = this.#oracle.addConstraint(table, constraint)
      assert.deepEqual(await outcomeOf(creation.then(() => [])), expected, JSON.stringify(constraint))
      this.#count(`constraint ${typeof expected === 'string' ? 'refused' : 'added'}`)
    }
    this.#renewHandle(table)
  }

  async #dropLink(link: Link): Promise<void> {
    this.#oracle.setLinks(this.#oracle.links.filter((one) => one !== link))
    await this.#db.tables.dropReference(link.child, this.#referenceOf(link))
  }

  /** If the stored rows have orphans, both stores must refuse the rule. They must accept it once the orphans are cleared. */
  async #addLink(link: Link): Promise<void> {
    const { child, from, parent, to } = link
    const add = async (): Promise<Outcome> => {
      const expected = this.#oracle.setLinks([...this.#oracle.links, link])
      const actual = this.#db.tables.addReference(child, this.#referenceOf(link)).then(() => [])
      assert.deepEqual(await outcomeOf(actual), expected, JSON.stringify(link))
      this.#count(`reference ${typeof expected === 'string' ? 'refused' : 'added'}`)
      return expected
    }
    if (typeof (await add()) !== 'string') return
    for (const tenant of this.#tenants) {
      const text = `UPDATE ${child} SET "${from}" = NULL WHERE "${from}" NOT IN (SELECT ${to} FROM ${parent} WHERE ${to} NOT NULL) RETURNING id`
      const ids = this.#oracle.select(tenant, text).map(({ id }) => id as number)
      await this.#handle(child).updateMany({ where: { tenant, id: inArray(ids) } }, { [from]: null })
    }
    assert.deepEqual(await add(), [])
  }

  /** Replaces a rule with another, and writes while the field has none. */
  async changeLink(): Promise<void> {
    const link = this.#random.pick(this.#oracle.links)
    await this.#dropLink(link)
    for (let step = 0; step < 3; step++) await this.write()
    await this.#addLink(drawLink(this.#random, link.child, link.from))
  }

  /** The handles keep the former name while the field has another. */
  async writeWhileRenamed(): Promise<void> {
    const [table, field] = [this.#random.pick(TABLES), this.#random.pick(['email', 'gone', 'left', 'code'])]
    await this.#db.tables.renameField(table, field, `${field}2`)
    for (let step = 0; step < 10; step++) await this.write(HANDLE_WRITERS)
    await this.#db.tables.renameField(table, `${field}2`, field)
  }

  /** The rules must follow the table, and must not bind to another that takes its name meanwhile. */
  async renameTable(): Promise<void> {
    const { tables } = this.#db
    const table = this.#random.pick(TABLES)
    await tables.rename(table, 'renamed')
    await tables.create(table, this.#options)
    await tables.drop(table)
    await tables.rename('renamed', table)
  }

  /** `replace` must be refused while the table has rules. Afterwards, each rule is checked against the new rows. */
  async #replaceRows(table: string, replace: () => Promise<unknown>, inOracle: () => void): Promise<void> {
    const links = this.#oracle.links.filter(({ child, parent }) => child === table || parent === table)
    await assert.rejects(replace(), { message: /first call db.tables.dropReference/ })
    await this.compareRows()
    for (const link of links) await this.#dropLink(link)
    await replace()
    inOracle()
    for (const link of links) await this.#addLink(link)
    await this.compareRows()
  }

  /** The options declare no rule, so the new table must inherit its constraints and its references in both directions. */
  async rebuild(): Promise<void> {
    await this.#db.tables.rebuild(this.#random.pick(TABLES), this.#options, undefined, { allowLoss: [] })
    await this.compareRows()
  }

  /** Restores an earlier state of one table, in place or after a drop. */
  async restore(isInPlace: boolean): Promise<void> {
    const { snapshots, tables } = this.#db
    const [table, snapshot] = [this.#random.pick(TABLES), `s${this.#snapshots++}`]
    await snapshots.create(table, snapshot)
    const restoreOracle = this.#oracle.snapshot(table)
    for (let step = 0; step < 10; step++) await this.write()
    const restore = async (): Promise<void> => {
      if (!isInPlace) await tables.drop(table)
      await snapshots.restore({ table, snapshot }, table, { replace: isInPlace })
    }
    await this.#replaceRows(table, restore, restoreOracle)
  }

  async compareRows(tenants = this.#tenants): Promise<void> {
    const reads = TABLES.flatMap((table) =>
      tenants.map(async (tenant) =>
        assert.deepEqual(
          await this.#handle(table).query({ where: { tenant } }),
          this.#oracle.rowsOf(tenant, table).map((row) => ({ ...row, tenant })),
        ),
      ),
    )
    await Promise.all(reads)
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
      [eq(email, { ignoreCase: true }), 'fold(email) = fold(?1)'],
      [inArray([email, 'A'], { ignoreCase: true }), "fold(email) IN (fold(?1), 'a')"],
      [startsWith(email, { ignoreCase: true }), 'substr(fold(email), 1, length(?1)) = fold(?1)'],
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
    for (let after: string | null | undefined; after !== null;) {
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

async function runSeed(t: TestContext, seed: number): Promise<void> {
  const directory = await temporaryDirectory(t)
  const listen = { redis: 0, milvus: 0, http: 0 }
  await using db = await open({ dataDir: ':memory:', listen, onLog: () => {} })
  const milvus = await connectMilvus(t, { address: addressOf(db, 'milvus') })
  const model = new Model({ db, milvus, directory }, seed)
  t.after(() => model.close())
  await model.create()
  const rare = new Map<number, () => Promise<void>>([
    [60, () => model.writeOnceEachWay('import')],
    [80, () => model.writeOnceEachWay('migration')],
    [90, () => model.backfill()],
    [100, () => model.writeWhileRenamed()],
    [130, () => model.renameTable()],
    [170, () => model.rebuild()],
    [230, () => model.restore(seed % 4 < 2)],
  ])
  for (let step = 1; step <= STEPS; step++) {
    await model.write()
    if (step % 5 === 0) await model.compareReads()
    if (step % 20 === 0) await model.changeConstraint()
    if (step % 50 === 25) await model.changeLink()
    await rare.get(step % 240)?.()
  }
  await model.compareRows()
  t.diagnostic(
    JSON.stringify(
      Object.fromEntries([...model.outcomes].sort(([left], [right]) => left.localeCompare(right))),
    ),
  )
  for (const outcome of ['accepted', 'action', 'uniqueViolation', 'foreignKeyViolation'])
    assert((model.outcomes.get(outcome) ?? 0) > STEPS / 50, `too few commits had the outcome ${outcome}`)
  assert(model.outcomes.has('commit with a late delete by filter'))
  for (const name of [...FAST_WRITERS, 'import', 'migration'])
    assert(model.outcomes.has(`${name} accepted`), `the writer ${name} wrote nothing`)
}

for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++)
  test(`constraints and references agree with SQLite, ${seed % 2 === 0 ? 'sharded' : 'unsharded'} (seed ${seed})`, (t) =>
    runSeed(t, seed))
