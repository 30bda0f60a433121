/** Loads an application's rows into Holdfast or PostgreSQL, and runs its reads there. */
import { createSimRandom } from '../../sim/world/random.ts'
import type { Database, Row } from '../../src/index.ts'
import { GENERIC_PLANS, Postgres } from '../stores/postgres.ts'
import type { Application, FieldType, Read, TableOptions } from './application.ts'

/** Only PostgreSQL uses `forcesGenericPlan`. */
export type RunRead = (
  read: Read<unknown>,
  args: unknown[],
  forcesGenericPlan?: boolean,
) => Promise<unknown[]>

const BATCH_ROWS = 5_000
const COLUMN_TYPES: Readonly<Record<FieldType, string>> = {
  string: 'text',
  integer: 'integer',
  date: 'timestamptz',
}

function* batchesOf(application: Application): Generator<[table: string, rows: Row[]]> {
  const batches = new Map<string, Row[]>()
  for (const [table, row] of application.rows(createSimRandom('rows'))) {
    const batch = batches.get(table) ?? []
    batches.set(table, batch)
    if (batch.push(row) < BATCH_ROWS) continue
    batches.delete(table)
    yield [table, batch]
  }
  yield* batches
}

export async function loadHoldfast(db: Database, application: Application): Promise<RunRead> {
  const handles = await application.relate(db)
  for (const [table, rows] of batchesOf(application)) await db.tables.get(table).insert(rows)
  return (read, args) => read.call(handles, ...(args as never[]))
}

export async function loadPostgres(url: string, callers: number, application: Application): Promise<RunRead> {
  const settings = { TimeZone: 'UTC' }
  const pool = await Postgres.connect(url, callers, settings)
  const genericPool = await Postgres.connect(url, callers, { ...settings, ...GENERIC_PLANS })
  const tables = Object.entries(application.tables)
  await pool.first.execute(...tables.map(createTable).map(quoted))
  for (const [table, rows] of batchesOf(application)) {
    // No value has a quote or a backslash, so its JSON text is valid CSV.
    const lines = rows.map((row) => JSON.stringify(Object.values(row)).slice(1, -1))
    const columns = Object.keys(rows[0] as Row).join()
    await pool.first.copy(quoted(`COPY ${table} (${columns}) FROM STDIN CSV NULL 'null'`), [lines.join('\n')])
  }
  await pool.first.execute(
    ...tables.flatMap(createIndexes).map(quoted),
    'VACUUM ANALYZE',
    'CHECKPOINT',
    `CREATE EXTENSION pg_prewarm; SELECT pg_prewarm(oid) FROM pg_class WHERE relnamespace = 'public'::regnamespace`,
  )
  const statements = new Map(Object.values(application.reads).map((read) => [read, quoted(read.sql)]))
  return (read, args, forcesGenericPlan) =>
    (forcesGenericPlan ? genericPool : pool).rows(statements.get(read) as string, ...args)
}

function createTable([name, { id, schema, analyzer }]: [string, TableOptions]): string {
  const columns = Object.entries({ id, ...schema, ...(analyzer && { text: 'string' }) }).map(
    ([field, type]) =>
      `${field} ${COLUMN_TYPES[type.replace('?', '') as FieldType]} ${type.endsWith('?') ? '' : 'NOT NULL'}`,
  )
  if (analyzer !== undefined)
    columns.push(`words tsvector GENERATED ALWAYS AS (to_tsvector('simple', text)) STORED`)
  return `CREATE TABLE ${name} (${columns.join()})`
}

function createIndexes([name, { indexes = [], unique = [], analyzer }]: [string, TableOptions]): string[] {
  return [
    `ALTER TABLE ${name} ADD PRIMARY KEY (id)`,
    ...indexes.map((fields) => `CREATE INDEX ON ${name} (${[fields].flat().join()})`),
    ...unique.map(({ fields }) => `CREATE UNIQUE INDEX ON ${name} (lower(${fields[0]}))`),
    ...(analyzer === undefined ? [] : [`CREATE INDEX ON ${name} USING gin (words)`]),
  ]
}

/** Quotes the names in camel case, which PostgreSQL would otherwise fold to lower case. */
function quoted(sql: string): string {
  return sql.replace(/\b[a-z]+[A-Z]\w*/g, '"$&"')
}
