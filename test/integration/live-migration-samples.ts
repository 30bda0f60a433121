/**
 * Migration steps between whose runs the application writes. The table `a` has people with a `name`, which most steps copy
 * to `first` or to the table `b` before they drop it.
 */
import assert from 'node:assert/strict'
import { type Collection, type Database, increment, type MigrationStep, type Row } from '../../src/index.ts'

const PEOPLE = {
  id: 'string',
  schema: { name: 'string?', first: 'string?', note: 'string?', fax: 'string?', price: 'integer?' },
} as const

type Scene = MigrationStep & { readonly db: Database; readonly a: Collection; readonly b: Collection }
type Call = (scene: Scene) => Promise<unknown>
type LiveSample = {
  /** The step may be interrupted in any of these calls. */
  readonly before: readonly Call[]
  /** Only the second run reaches these. */
  readonly after: readonly Call[]
  readonly isNamed?: true
  /** The step drops a source of its copy, which it then cannot repeat, so it may stop before it drops `name`. */
  readonly mayStop?: true
}

const firstOf = ({ name }: Row): Row => ({ first: String(name).toUpperCase() })
const eachRow =
  (write: (scene: Scene, row: Row & { id: string }) => Promise<unknown>): Call =>
  async (scene) => {
    for await (const row of scene.a.scan()) await write(scene, row as never)
  }
const copy = eachRow(({ b }, { id, name, note }) => b.upsert([{ id, name, note }]))
const copyWithFax = eachRow(({ b }, { id, name, fax }) => b.upsert([{ id, name, fax }]))
const copyInTransaction: Call = ({ db, a, b }) =>
  db.transaction(async (tx) => {
    const rows = await tx.table(db.tables.get(a.name, PEOPLE)).query({ limit: 99 })
    await tx.table(b).upsert(rows.map(({ id, name }) => ({ id, name })))
  })
const backfillWithFax: Call = ({ backfill, a }) =>
  backfill(a, ({ name, fax }) => ({ first: [name, fax].join() }), { where: { first: null } })
const copyInPlace = eachRow(({ a }, row) => a.update([row.id], firstOf(row)))
const fill: Call = ({ a }) => a.updateMany({ where: { price: null } }, { price: 1 })
const backfillWith =
  (options: Parameters<Scene['backfill']>[2]): Call =>
  ({ backfill, a }) =>
    backfill(a, firstOf, options)
const backfillNulls = backfillWith({ where: { first: null } })
const rename =
  (field: string): Call =>
  ({ db, a }) =>
    db.tables.renameField(a.name, field, 'renamed')
const drop =
  (field: string): Call =>
  ({ db, a }) =>
    db.tables.dropField(a.name, field)
const requirePrice: Call = ({ db, a }) => db.tables.alterField(a.name, 'price', { optional: false })
const seed: Call = async ({ a }) => {
  const [row] = await a.upsert([{ id: 'admin', name: 'root', price: 3 }], { returning: true })
  assert.equal(row?.['name'], 'root')
}
const raise: Call = ({ transaction, a }) =>
  transaction((tx) => tx.table(a).updateMany({ where: { fax: 'old' } }, { price: increment(1) }), {
    name: 'raise',
  })
const cents: Call = ({ backfill, a }) =>
  backfill(a, ({ price }) => ({ price: Number(price) * 100 }), { name: 'cents', where: { fax: 'old' } })

export const LIVE_SAMPLES: Readonly<Record<string, LiveSample>> = {
  'one backfill': { before: [backfillNulls], after: [], isNamed: true },
  'named backfills, a transaction and a drop': {
    before: [backfillWith({ name: 'first', where: { first: null } }), raise, cents],
    after: [(scene) => scene.once('drop', () => drop('name')(scene))],
    isNamed: true,
  },
  'a copy to another table and a rename': { before: [copy, rename('note')], after: [drop('name')] },
  'a copy to another field and a rename': { before: [copyInPlace, rename('note')], after: [drop('name')] },
  'a fill and a rename': { before: [fill, rename('note')], after: [requirePrice] },
  'a fill, a backfill and a drop': { before: [fill, backfillNulls], after: [drop('fax'), requirePrice] },
  'returning and a backfill': { before: [seed, backfillNulls], after: [drop('name')] },
  'a backfill of all rows': { before: [backfillWith({})], after: [drop('name')] },
  'a backfill and a rename of its source': {
    before: [backfillNulls, rename('name')],
    after: [drop('renamed')],
  },
  'a copy and the drop of another field': { before: [copy, drop('fax')], after: [drop('name')] },
  'a copying transaction and the drop of another field': {
    before: [copyInTransaction, drop('fax')],
    after: [drop('name')],
  },
  'a backfill and the drop of another field': { before: [backfillNulls, drop('fax')], after: [drop('name')] },
  'a copy and the drop of one of its sources': {
    before: [copyWithFax, drop('fax')],
    after: [drop('name')],
    mayStop: true,
  },
  'a backfill and the drop of one of its sources': {
    before: [backfillWithFax, drop('fax')],
    after: [drop('name')],
    mayStop: true,
  },
}

type Trial = Readonly<Record<'interrupt' | 'finish', (db: Database) => Promise<string[]>>> & {
  readonly a: Collection
  /** The application's writes: three new rows, and a changed one. */
  readonly write: () => Promise<void>
  /** Returns the rows of both tables, and drops the tables. */
  readonly takeRows: () => Promise<Row[][]>
}

/** Creates the tables of a sample, and returns the calls that a test makes on them. */
export async function setUpLive(
  root: Database,
  name: string,
  sample: LiveSample,
  keys: 'rising' | 'random',
): Promise<Trial> {
  const [a, b] = [`${name}a`, `${name}b`].map((one) => root.tables.get(one)) as [Collection, Collection]
  // The second order scatters the newer rows among the older ones, as UUIDs do.
  const person = (at: number): Row => ({
    id: `k${keys === 'rising' ? at : (at * 3 + 2) % 7}`,
    name: `n${at}`,
    note: 'x',
  })
  for (const table of [a, b]) await root.tables.create(table.name, PEOPLE)
  await a.insert([0, 1, 2].map((at) => ({ ...person(at), fax: 'old', price: 5 })))
  const migrate = (db: Database, calls: readonly Call[]): Promise<string[]> => {
    const tables = { a: db.tables.get(a.name), b: db.tables.get(b.name) }
    const run = async (step: MigrationStep): Promise<void> => {
      for (const call of calls) await call({ ...step, ...tables, db })
    }
    return db.migrate([{ name, run }], sample.isNamed ? { requireNames: true } : {})
  }
  return {
    a,
    interrupt: (db: Database) => migrate(db, [...sample.before, () => assert.fail('interrupted')]),
    finish: (db: Database) => migrate(db, [...sample.before, ...sample.after]),
    async write() {
      await a.insert([3, 4, 5].map(person))
      await a.updateMany({ where: { name: 'n1' } }, { name: 'changed', first: null })
    },
    async takeRows() {
      const rows = await Promise.all([a, b].map((table) => table.query({ limit: 99 })))
      for (const table of [a, b]) await root.tables.drop(table.name)
      return rows
    },
  }
}
