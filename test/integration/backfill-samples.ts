/**
 * Backfills whose `where` takes every form that the library accepts. Each copies the field `source` to a target, and its
 * step then drops `source`. The application inserts and deletes rows while the step is interrupted.
 */
import assert from 'node:assert/strict'
import type { Database, MigrationStep, Row } from '../../src/index.ts'

type Target = {
  /** The field or JSON path that receives the value. */
  readonly path: string
  readonly fill: (row: Row) => Row
  /** Conditions on `path` that select the rows without the value. */
  readonly conditions: readonly unknown[]
}
export type BackfillSample = { readonly target: Target; readonly where: Row | undefined }

const OPTIONS = {
  id: 'string',
  schema: {
    tenant: 'string',
    source: 'integer?',
    optional: 'string?',
    text: 'string',
    word: 'string',
    number: 'integer',
    flag: 'boolean',
    day: 'date',
    list: 'string[]?',
    settings: 'json?',
  },
  defaults: { text: '', word: 'None', number: 0, flag: false, day: new Date(0) },
} as const
/** The value of `source` in every row, and its text. */
const SOURCE = 7
const TEXT = `v${SOURCE}`

const textOf = ({ source }: Row): string => `v${String(source)}`
export const TARGETS = {
  optional: {
    path: 'optional',
    fill: (row) => ({ optional: textOf(row) }),
    conditions: [null, { eq: null }, { in: [null, ''] }, { ne: TEXT }],
  },
  text: {
    path: 'text',
    fill: (row) => ({ text: textOf(row) }),
    conditions: ['', { eq: '' }, { in: [''] }, { notIn: [TEXT] }],
  },
  word: {
    path: 'word',
    fill: (row) => ({ ...row, word: textOf(row) }),
    conditions: [
      { startsWith: 'No' },
      { endsWith: 'ne' },
      { contains: 'on' },
      { eq: 'none', ignoreCase: true },
    ],
  },
  number: {
    path: 'number',
    fill: ({ source }) => ({ number: -Number(source) }),
    conditions: [0, { gt: -1 }, { gte: 0 }, { gte: 0, lte: 0 }],
  },
  flag: {
    path: 'flag',
    fill: ({ source }) => ({ flag: source === SOURCE }),
    conditions: [false, { ne: true }],
  },
  day: {
    path: 'day',
    fill: ({ source }) => ({ day: new Date(Number(source)) }),
    conditions: [new Date(0), { lt: new Date(1) }, { lte: new Date(0) }],
  },
  list: {
    path: 'list',
    fill: (row) => ({ list: [textOf(row)] }),
    conditions: [['todo'], { contains: 'todo' }, { containsAny: ['todo'] }, { containsAll: ['todo'] }],
  },
  settings: {
    path: 'settings["theme"]',
    fill: (row) => ({ settings: { ...(row['settings'] as Row), theme: textOf(row) } }),
    conditions: [null, { eq: null }],
  },
  /** A conversion in place: no value shows whether a row has been converted. */
  converted: {
    path: 'number',
    fill: (row) => ({ number: Number(row['number']) + Number(row['source']) }),
    conditions: [{ lt: 100 }],
  },
} as const satisfies Record<string, Target>

const NESTINGS: readonly ((condition: Row) => Row)[] = [
  (condition) => ({ and: [condition] }),
  (condition) => ({ or: [condition, { tenant: 'nobody' }] }),
  (condition) => ({ not: { not: condition } }),
  (condition) => ({ ...condition, source: { ne: null } }),
]

/** For each target: each condition alone and in one of the nestings, and two selections that ignore the target. */
export const BACKFILL_SAMPLES: readonly BackfillSample[] = Object.values<Target>(TARGETS).flatMap(
  (target, first) => {
    const plain = target.conditions.map((condition) => ({ [target.path]: condition }))
    const nested = plain.map((where, at) => NESTINGS[(first + at) % NESTINGS.length]?.(where))
    return [...plain, ...nested, { source: { gt: 0 } }, undefined].map((where) => ({ target, where }))
  },
)

/** More than the first batch of a backfill. */
const OLD_ROWS = 24

/** Creates the table of a sample, and returns the calls that a test makes on it. */
export async function setUpBackfill(
  root: Database,
  name: string,
  { target, where }: BackfillSample,
  shardBy?: 'tenant',
) {
  await root.tables.create(name, { ...OPTIONS, ...(shardBy && { shardBy }) })
  const table = root.tables.get(name)
  const idAt = (at: number): string => `k${String(at).padStart(2, '0')}`
  const add = (ids: readonly string[], tenant = 'a') =>
    table.insert(ids.map((id) => ({ id, tenant, source: SOURCE, list: ['todo'], settings: { size: 1 } })))
  await add(Array.from({ length: OLD_ROWS }, (_, at) => idAt(at)))
  const [first = {}] = await table.query({ limit: 1 })
  const [[field, value] = []] = Object.entries(target.fill(first)).filter(([one]) =>
    target.path.startsWith(one),
  )
  const expected = value instanceof Date ? value.getTime() : value

  const migrate = (db: Database, change: Target['fill'], then: (step: MigrationStep) => unknown) => {
    const run = async (step: MigrationStep): Promise<void> => {
      await step.backfill(name, change, { name: 'copy', ...(where && { where: where as never }) })
      await then(step)
    }
    return db.migrate([{ name, run }])
  }
  const stop = (): never => assert.fail('interrupted')
  return {
    table,
    add,
    migrate,
    /** Interrupts the step in the second batch of its backfill, or after the backfill. */
    interrupt: (db: Database, point: 'during' | 'after') =>
      assert.rejects(
        migrate(
          db,
          (row) => (point === 'during' && row['id'] === idAt(20) ? stop() : target.fill(row)),
          stop,
        ),
        /interrupted/,
      ),
    /** Inserts rows behind the backfill's position, as random IDs do, and deletes rows that it has passed. */
    write: async (inserts: number, deletes: number): Promise<void> => {
      await add(Array.from({ length: inserts }, (_, at) => `${idAt(at)}+`))
      if (deletes > 0)
        await table.deleteMany({
          where: { id: { in: Array.from({ length: deletes }, (_, at) => idAt(at)) } },
        })
    },
    /** Runs the whole step. Asserts that it has either stopped with `source` intact, or given every row its value once. */
    finish: async (db: Database, table = name): Promise<'finished' | 'stopped'> => {
      try {
        await migrate(db, target.fill, async ({ once }) => {
          if (table !== name) await db.tables.rename(name, table)
          await once('drop', () => db.tables.dropField(table, 'source'))
        })
      } catch (error) {
        assert.match(String(error), /stops before it drops/)
        assert.equal(await root.tables.get(table).count({ where: { source: { ne: SOURCE } } }), 0)
        return 'stopped'
      }
      for await (const row of root.tables.get(table).scan()) {
        const stored = row[field as string]
        assert.deepEqual(
          field === 'day' ? Date.parse(stored as string) : stored,
          expected,
          `row ${String(row['id'])} has lost its value`,
        )
      }
      return 'finished'
    },
  }
}
