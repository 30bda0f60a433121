/** Reads the definition of a SQLite table from its pragmas, and from the statements that created it. */

import type { Effect, Note } from './notes.ts'
import type { SqlRule } from './sql-database.ts'
import {
  EXPORT_TABLE,
  type ExportedTable,
  type ForeignKey,
  quoteName,
  type SqlIndex,
  type SqlTable,
} from './sql-database.ts'
import { omitsOnlyNulls, parseAllowedValues, parseIndexKey, parseTests } from './sql-expressions.ts'
import { sqliteMappings } from './sqlite-values.ts'

export type Query = <Row>(sql: string, ...values: string[]) => Row[]
type ColumnRow = {
  name: string
  type: string
  notnull: number
  dflt_value: string | null
  pk: number
  hidden: number
}

type KeyRow = {
  id: number
  from: string
  table: string
  to: string | null
  on_delete: string
  on_update: string
}
type IndexRow = { name: string; unique: number; partial: number; origin: string; sql: string | null }

const CONSTANT = /^(x?('[^']*')+|[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?|true|false|null)$/i
const QUOTED_OR_COMMENT = /'[^']*'|"[^"]*"|`[^`]*`|\[[^\]]*\]|--.*|\/\*[\s\S]*?\*\//g
const ACTIONS: Readonly<Record<string, ForeignKey['onDelete']>> = {
  CASCADE: 'cascade',
  'SET NULL': 'setNull',
  RESTRICT: 'restrict',
  'NO ACTION': 'restrict',
}
const TRIGGERS = "SELECT name FROM sqlite_schema WHERE type = 'trigger' AND tbl_name = ?"
/** A key may spell its target in another case, omit the columns of a primary key, or name a table that does not exist. */
const FOREIGN_KEYS = `
  SELECT k.id, k."from", k.on_delete, k.on_update, coalesce(s.name, k."table") AS "table",
    (SELECT c.name FROM pragma_table_xinfo(s.name) c WHERE iif(k."to" IS NULL, c.pk = k.seq + 1, c.name = k."to" COLLATE NOCASE)) AS "to"
  FROM pragma_foreign_key_list(?) k LEFT JOIN sqlite_schema s ON s.type = 'table' AND s.rootpage > 0 AND s.name = k."table" COLLATE NOCASE
  ORDER BY k.id DESC, k.seq`
/** A check with one inner pair of parentheses, as a list of values has, or else the keyword alone. */
const CHECK = /\bCHECK\b(\s*\([^()]*\([^()]*\)\s*\))?/gi

export function describeTable(query: Query, name: string, tables: readonly string[]): SqlTable {
  const lookUp = (column: string, table: string): string | undefined =>
    query<{ value: string }>(`SELECT CAST(${column} AS TEXT) AS value FROM ${table} WHERE name = ?`, name)[0]
      ?.value
  const rows = query<ColumnRow>('SELECT * FROM pragma_table_xinfo(?)', name)
  const sql = lookUp('sql', 'sqlite_schema') ?? ''
  const keywords = blankQuoted(sql)
  const checks = [...keywords.matchAll(CHECK)].map(({ 0: { length }, index }) =>
    parseAllowedValues(sql.slice(index, index + length)),
  )
  const lists = rows.map((row) => {
    const check = checks.find((one) => one?.column.toLowerCase() === row.name.toLowerCase())
    // A collation or a disabled check can have admitted other values.
    const others = `SELECT 1 FROM ${quoteName(name)} WHERE +${quoteName(row.name)} COLLATE BINARY NOT IN (SELECT value FROM json_each(?)) LIMIT 1`
    return check && query(others, JSON.stringify(check.values)).length === 0 ? check : undefined
  })
  const notes: Note[] = []
  const omit = (feature: string, effect: Effect): number =>
    notes.push({ text: `not copied: ${feature}`, effect })
  for (const trigger of query<{ name: string }>(TRIGGERS, name)) omit(`trigger ${trigger.name}`, 'rule')
  const foreignKeys = foreignKeysOf(query, name)
  if (checks.length > lists.filter(Boolean).length) omit('its CHECK clauses', 'rule')
  if (/\bCOLLATE\b/i.test(keywords)) omit('its COLLATE clauses', 'collation')
  if (/\bON CONFLICT\b/i.test(keywords)) omit('its ON CONFLICT clauses', 'rule')
  for (const row of rows)
    if (row.hidden > 0)
      omit(`the expression of the generated column ${row.name}; its values are copied`, 'default')
  const listed = query<IndexRow>(
    "SELECT l.*, sql FROM pragma_index_list(?) l LEFT JOIN sqlite_schema s ON s.name = l.name AND type = 'index' ORDER BY l.name",
    name,
  )
  const rules: SqlRule[] = []
  const indexes = listed.flatMap((index) => describeIndex(query, index, { notes, rules, columns: rows }))
  const references = foreignKeys.flatMap(({ columns, table }) =>
    columns.length === 1 && table !== name ? columns : [],
  )
  const rowIds = lookUp('wr', 'pragma_table_list') === '0' ? ['rowid', '_rowid_', 'oid'] : []
  // A primary key without an index is the rowid, which SQLite generates.
  const isRowId = listed.every(({ origin }) => origin !== 'pk')
  const lastGenerated = tables.includes('sqlite_sequence') ? Number(lookUp('seq', 'sqlite_sequence') ?? 0) : 0
  const exported = tables.includes(EXPORT_TABLE) ? lookUp('definition', EXPORT_TABLE) : undefined
  return {
    name,
    indexes,
    rules,
    foreignKeys,
    notes,
    from: quoteName(name),
    rowId: rowIds.find((alias) => rows.every((row) => row.name.toLowerCase() !== alias)),
    primaryKey: rows
      .filter(({ pk }) => pk > 0)
      .toSorted((left, right) => left.pk - right.pk)
      .map((row) => row.name),
    columns: rows.map(({ name: column, type, notnull, pk, dflt_value: text }, at) => ({
      name: column,
      isNullable: notnull === 0 && pk === 0,
      isReference: references.includes(column),
      hasLooseEquality: hasCollation(keywords, at),
      asText: quoteName(column),
      allowed: lists[at] && { type: 'string', values: lists[at].values },
      mappings: sqliteMappings(column, type, text ?? ''),
      default: text === null ? null : { text, constant: constantOf(text, type) },
      lastGenerated: pk > 0 && isRowId ? lastGenerated : undefined,
    })),
    exported: exported === undefined ? undefined : (JSON.parse(exported) as ExportedTable),
  }
}

/** No pragma reports the collation of a column. The statement defines the columns in order, before any table constraint. */
function hasCollation(keywords: string, column: number): boolean {
  return /\bCOLLATE\b(?!\s+BINARY\b)/i.test(splitList(keywords)[column] ?? '')
}

function foreignKeysOf(query: Query, name: string): ForeignKey[] {
  return Array.from(Map.groupBy(query<KeyRow>(FOREIGN_KEYS, name), ({ id }) => id).values(), (rows) => ({
    columns: rows.map(({ from }) => from),
    table: (rows[0] as KeyRow).table,
    references: rows.flatMap(({ to }) => to ?? []),
    onDelete: ACTIONS[(rows[0] as KeyRow).on_delete] ?? null,
    followsUpdates: ACTIONS[(rows[0] as KeyRow).on_update] !== 'restrict',
  }))
}

function describeIndex(
  query: Query,
  { name, unique, partial, sql }: IndexRow,
  table: { readonly notes: Note[]; readonly rules: SqlRule[]; readonly columns: readonly ColumnRow[] },
): SqlIndex[] {
  const { notes } = table
  const noteCount = notes.length
  const keys = query<{ name: string | null; coll: string }>(
    'SELECT * FROM pragma_index_xinfo(?) WHERE key',
    name,
  )
  const columns = keys.flatMap((key) => key.name ?? [])
  const predicate = sql?.slice(blankQuoted(sql).search(/(?<=\bWHERE)\b/i)) ?? ''
  const isPartial = partial === 1 && !omitsOnlyNulls(predicate, columns, (column) => column.toLowerCase())
  const what = `${unique === 1 ? 'unique ' : ''}index ${name}`
  const note = (text: string): number => notes.push({ text, effect: unique === 1 ? 'unique' : null })
  if (columns.length < keys.length) note(`not copied: ${what}, which is on an expression`)
  else if (isPartial) note(`copied as a plain index on all rows: partial ${what}`)
  else if (keys.some(({ coll }) => coll.toUpperCase() !== 'BINARY'))
    note(`not copied: the collation of the ${what} on ${columns.join(', ')}`)
  const loss = notes[noteCount]
  // An index may spell a column in another case.
  const spelled = (column: string): string =>
    table.columns.find((one) => one.name.toLowerCase() === column.toLowerCase())?.name ?? column
  const written = splitList(sql ?? '')
  const parsed = keys.map(({ name: column, coll }, at) => {
    const key = column === null ? parseIndexKey(written[at] ?? '') : { column, isLower: false }
    return key && /^(BINARY|NOCASE)$/i.test(coll)
      ? { column: spelled(key.column), isFolded: key.isLower || /NOCASE/i.test(coll) }
      : null
  })
  const tests = isPartial ? parseTests(predicate) : []
  if (unique === 1 && loss !== undefined && tests !== null && parsed.every((key) => key !== null)) {
    const folded = parsed.filter(({ isFolded }) => isFolded).map(({ column }) => column)
    table.rules.push({
      name,
      columns: parsed.map(({ column }) => column),
      folded,
      tests: tests.map((test) => ({ ...test, column: spelled(test.column) })),
      predicate: partial === 1 ? predicate : null,
      loss,
      difference: folded.length > 0 ? `${what} also ignores the case of letters beyond ASCII` : undefined,
    })
  }
  return columns.length < keys.length ? [] : [{ name, columns, isUnique: unique === 1 && !isPartial }]
}

/** Splits the list in a CREATE TABLE or CREATE INDEX statement at the commas outside quotes and parentheses. */
function splitList(sql: string): string[] {
  const items: string[] = []
  let [depth, start] = [0, 0]
  for (const { 0: mark, index } of blankQuoted(sql).matchAll(/[(),]/g)) {
    if (mark === '(' && ++depth === 1) start = index + 1
    else if (mark !== '(' && depth === 1) {
      items.push(sql.slice(start, index))
      start = index + 1
    }
    if (mark === ')' && --depth === 0) break
  }
  return items
}

/** Replaces quoted text and comments with spaces, so that a search finds only keywords, at their offsets in `sql`. */
function blankQuoted(sql: string): string {
  return sql.replace(QUOTED_OR_COMMENT, ({ length }) => ' '.repeat(length))
}

/** Applies the column's affinity, because schema builders write `INTEGER DEFAULT '0'`. */
function constantOf(text: string, type: string): string | null {
  if (!CONSTANT.test(text)) return null
  if (/CHAR|CLOB|TEXT/i.test(type)) return `CAST(${text} AS TEXT)`
  return /^$|BLOB/i.test(type) ? text : text.replace(/^'(-?\d+(\.\d+)?)'$/, '$1')
}
