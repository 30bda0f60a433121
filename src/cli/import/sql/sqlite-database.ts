/**
 * Reads a SQLite file in one read transaction.
 *
 * Failure model: the file is opened read-only. SQLite's errors, such as corruption, end the import.
 */
import { resolve } from 'node:path'
import type { DatabaseSync, SQLOutputValue } from 'node:sqlite'
import { DataType } from '../../../collections/schema.ts'
import { BadValue } from '../../../collections/values/bad-value.ts'
import { loadSqlite } from '../../../env-node/sqlite-lock-file.ts'
import { sizeOfValues } from '../../../milvus/json/column-builder.ts'
import { invalidInput } from '../source.ts'
import {
  BAD_ROW_HINT,
  type ColumnRead,
  EXPORT_TABLE,
  type ExportedTable,
  quoteName,
  type SqlDatabase,
  type SqlIndex,
  type SqlRow,
  type SqlTable,
} from './sql-database.ts'
import { fromSqlite, sqliteMappings, sqliteTime } from './sqlite-values.ts'

type Query = <Row>(sql: string, ...values: string[]) => Row[]
type ColumnRow = {
  name: string
  type: string
  notnull: number
  dflt_value: string | null
  pk: number
  hidden: number
}

const BUSY_TIMEOUT_MS = 30_000
const BLOCK_BYTES = 64 * 1024
const CONSTANT = /^(x?('[^']*')+|[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?|true|false|null)$/i
const QUOTED_OR_COMMENT = /'[^']*'|"[^"]*"|`[^`]*`|\[[^\]]*\]|--.*|\/\*[\s\S]*?\*\//g
const OTHER_FEATURES = `
  SELECT 'trigger ' || name AS feature FROM sqlite_schema WHERE type = 'trigger' AND tbl_name = ?
  UNION ALL SELECT 'the foreign key (' || group_concat("from", ', ') || ') to ' || "table" FROM pragma_foreign_key_list(?) GROUP BY id`

export async function openSqlite(path: string): Promise<SqlDatabase> {
  const attempt = <Result>(action: () => Result): Result => {
    try {
      return action()
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ERR_SQLITE_ERROR') throw error
      throw invalidInput(
        `${path}: ${(error as Error).message}`,
        'Check that the file is a readable SQLite database.',
      )
    }
  }
  const file = attempt(() => new (loadSqlite().DatabaseSync)(resolve(path), { readOnly: true }))
  const query: Query = <Row>(sql: string, ...values: string[]) =>
    attempt(() => file.prepare(sql).all(...values)) as Row[]
  file.function('holdfast_time', { deterministic: true, useBigIntArguments: true }, sqliteTime)
  query(`PRAGMA busy_timeout = ${BUSY_TIMEOUT_MS}`)
  query('BEGIN')
  // The first read of a table starts the snapshot.
  const all = query<{ name: string; type: string }>(
    "SELECT name, l.type FROM sqlite_schema s JOIN pragma_table_list l USING (name) WHERE s.type <> 'trigger' AND l.type <> 'shadow' ORDER BY name",
  )
  const names = all.filter(({ type }) => type === 'table').map(({ name }) => name)
  return {
    identity: resolve(path),
    tables: names.filter((name) => name !== EXPORT_TABLE && !name.startsWith('sqlite_')),
    notes: all
      .filter(({ type }) => type !== 'table')
      .map(({ type, name }) => `not copied: ${type === 'view' ? type : 'virtual table'} ${name}`),
    describe: async (name) => describeTable(query, name, names),
    aggregate: async (sql) => Object.values(query<object>(sql)[0] ?? {}).map(Number),
    async *rows(from, reads) {
      const blocks = readBlocks(file, from, reads)
      const next = (): IteratorResult<SqlRow[]> => attempt(() => blocks.next())
      for (let block = next(); block.done !== true; block = next()) yield block.value
    },
    close: async () => (file.isOpen ? file.close() : undefined),
  }
}

function describeTable(query: Query, name: string, tables: readonly string[]): SqlTable {
  const lookUp = (column: string, table: string): string | undefined =>
    query<{ value: string }>(`SELECT CAST(${column} AS TEXT) AS value FROM ${table} WHERE name = ?`, name)[0]
      ?.value
  const rows = query<ColumnRow>('SELECT * FROM pragma_table_xinfo(?)', name)
  const sql = lookUp('sql', 'sqlite_schema')?.replace(QUOTED_OR_COMMENT, '') ?? ''
  const notes = [
    ...query<{ feature: string }>(OTHER_FEATURES, name, name).map(({ feature }) => feature),
    ...['CHECK', 'COLLATE', 'ON CONFLICT']
      .filter((word) => new RegExp(`\\b${word}\\b`, 'i').test(sql))
      .map((word) => `its ${word} clauses`),
    ...rows
      .filter(({ hidden }) => hidden > 0)
      .map((row) => `the expression of the generated column ${row.name}; its values are copied`),
  ].map((feature) => `not copied: ${feature}`)
  const listed = query<{ name: string; unique: number; partial: number; origin: string }>(
    'SELECT * FROM pragma_index_list(?) ORDER BY name',
    name,
  )
  const indexes = listed.flatMap(({ name: index, unique, partial }): SqlIndex[] => {
    const keys = query<{ name: string | null; coll: string }>(
      'SELECT * FROM pragma_index_xinfo(?) WHERE key',
      index,
    )
    const columns = keys.flatMap((key) => key.name ?? [])
    const what = `${unique === 1 ? 'unique ' : ''}index ${index}`
    if (columns.length < keys.length) notes.push(`not copied: ${what}, which is on an expression`)
    else if (partial === 1) notes.push(`copied as a plain index on all rows: partial ${what}`)
    else if (keys.some(({ coll }) => coll.toUpperCase() !== 'BINARY'))
      notes.push(`not copied: the collation of the ${what} on ${columns.join(', ')}`)
    return columns.length < keys.length ? [] : [{ name: index, columns, isUnique: unique > partial }]
  })
  // A primary key without an index is the rowid, which SQLite generates.
  const isRowId = listed.every(({ origin }) => origin !== 'pk')
  const lastGenerated = tables.includes('sqlite_sequence') ? Number(lookUp('seq', 'sqlite_sequence') ?? 0) : 0
  const exported = tables.includes(EXPORT_TABLE) ? lookUp('definition', EXPORT_TABLE) : undefined
  return {
    name,
    indexes,
    notes,
    from: quoteName(name),
    primaryKey: rows
      .filter(({ pk }) => pk > 0)
      .toSorted((left, right) => left.pk - right.pk)
      .map((row) => row.name),
    columns: rows.map(({ name: column, type, notnull, pk, dflt_value: text }) => ({
      name: column,
      isNullable: notnull === 0 && pk === 0,
      mappings: sqliteMappings(quoteName(column), type),
      default: text === null ? null : { text, constant: constantOf(text, type) },
      lastGenerated: pk > 0 && isRowId ? lastGenerated : undefined,
    })),
    exported: exported === undefined ? undefined : (JSON.parse(exported) as ExportedTable),
  }
}

/** Applies the column's affinity, because schema builders write `INTEGER DEFAULT '0'`. */
function constantOf(text: string, type: string): string | null {
  if (!CONSTANT.test(text)) return null
  if (/CHAR|CLOB|TEXT/i.test(type)) return `CAST(${text} AS TEXT)`
  return /^$|BLOB/i.test(type) ? text : text.replace(/^'(-?\d+(\.\d+)?)'$/, '$1')
}

function* readBlocks(file: DatabaseSync, from: string, reads: readonly ColumnRead[]): Generator<SqlRow[]> {
  const isUtf8 = file.prepare('PRAGMA encoding').get()?.['encoding'] === 'UTF-8'
  // Read text as bytes, because node:sqlite replaces invalid UTF-8, and some releases end a string at U+0000.
  const raw: readonly DataType[] = isUtf8
    ? [DataType.varChar, DataType.text, DataType.json, DataType.bytes]
    : []
  const names = reads.map((_, at) => `c${at}`)
  const list = reads.map(
    ({ select, field }, at) =>
      `${raw.includes(field.type) ? `iif(typeof(${select}) = 'text', CAST(${select} AS BLOB), ${select})` : select} AS ${names[at]}`,
  )
  const statement = file.prepare(`SELECT ${list.join() || 'NULL'} FROM ${from}`)
  statement.setReadBigInts(true)
  let [block, bytes, number]: [SqlRow[], number, number] = [[], 0, 0]
  for (const values of statement.iterate()) {
    number++
    const row = reads.map(({ field }, at) => {
      const value = values[names[at] as string] as SQLOutputValue
      try {
        return value === null ? null : fromSqlite(field, value)
      } catch (error) {
        throw error instanceof BadValue
          ? invalidInput(
              `table ${from}, row ${number}, field '${field.name}': ${error.message}`,
              BAD_ROW_HINT,
            )
          : error
      }
    })
    block.push(row)
    bytes += 1 + sizeOfValues(row)
    if (bytes < BLOCK_BYTES) continue
    yield block
    block = []
    bytes = 0
  }
  yield block
  // Using the statement here keeps it reachable: Node.js 22 finalizes a collected statement during its iteration.
  statement.setReadBigInts(false)
}
