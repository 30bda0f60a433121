/** Reads the definitions of tables from the system catalogs of PostgreSQL 12 or later. */

import { invalidInput } from '../source.ts'
import type { Note } from './notes.ts'
import { type PostgresType, postgresMappings, postgresText } from './postgres-types.ts'
import type { SqlRule } from './sql-database.ts'
import { type ForeignKey, quoteName, type SqlColumn, type SqlIndex, type SqlTable } from './sql-database.ts'
import {
  isUtcClock,
  omitsOnlyNulls,
  parseAllowedValues,
  parseIndexKey,
  parseTests,
} from './sql-expressions.ts'

export type Query = <Row>(sql: string, ...values: unknown[]) => Promise<Row[]>
export type Relation = {
  readonly oid: number
  readonly name: string
  readonly from: string
  readonly schema: string
  readonly kind: string
}

type ColumnRow = PostgresType & {
  readonly name: string
  readonly isNullable: boolean
  readonly expression: string | null
  readonly sequence: string | null
  readonly isReference: boolean
  readonly hasLooseEquality: boolean
  readonly labels: readonly string[] | null
  readonly checks: readonly string[]
}
type IndexRow = Omit<SqlIndex, 'metric'> & {
  readonly isPrimary: boolean
  readonly predicate: string | null
  readonly hasExpression: boolean
  readonly operators: string
  readonly method: string
  /** The SQL of each key. */
  readonly keys: readonly string[]
  readonly sql: string
}

/** A partitioned table is copied whole, and an inheriting table by itself. The objects of extensions are omitted. */
export const RELATIONS = `
  SELECT o.oid, nspname AS schema, CASE nspname WHEN 'public' THEN '' ELSE nspname || '.' END || name AS name,
    format('%s%I.%I', CASE code WHEN 'r' THEN 'ONLY ' END, nspname, name) AS "from",
    CASE WHEN code IN ('r', 'p') THEN 'table' WHEN code IN ('v', 'm') THEN 'view' WHEN code = 'f' THEN 'foreign table'
      WHEN code = 'S' THEN 'sequence' ELSE 'function' END AS kind
  FROM (
    SELECT oid, tableoid AS catalog, relnamespace AS space, relname AS name, relkind::text AS code FROM pg_class
    WHERE relkind IN ('r', 'p', 'v', 'm', 'f', 'S') AND NOT relispartition
    UNION ALL SELECT oid, tableoid, pronamespace, proname, '' FROM pg_proc
  ) o JOIN pg_namespace n ON n.oid = space
  WHERE nspname !~ '^pg_' AND nspname <> 'information_schema' AND NOT EXISTS (
    SELECT FROM pg_depend WHERE classid = catalog AND objid = o.oid AND (deptype = 'e' OR code = 'S' AND deptype IN ('a', 'i')))
  ORDER BY 2`

const COLUMNS = `
  WITH RECURSIVE resolved AS (
    SELECT attnum, atttypid AS type, atttypmod AS modifier, attnotnull AS required FROM pg_attribute
    WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped
    UNION ALL SELECT attnum, typbasetype, typtypmod, required OR typnotnull FROM resolved JOIN pg_type ON oid = type AND typtype = 'd'
  )
  SELECT attname AS name, NOT required AS "isNullable", format_type(type, modifier) AS declared, modifier,
    t.typcategory = 'A' AS "isArray",
    EXISTS (SELECT FROM pg_constraint WHERE conrelid = $1 AND contype = 'f' AND confrelid <> $1 AND conkey = ARRAY[r.attnum]) AS "isReference",
    item.typname = 'citext' OR EXISTS (SELECT FROM pg_collation WHERE oid = attcollation AND NOT collisdeterministic) AS "hasLooseEquality",
    (SELECT array_agg(enumlabel::text ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = item.oid) AS labels,
    ARRAY(SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE contype = 'c' AND t.typname IN ('text', 'varchar')
      AND (conrelid = $1 AND conkey = ARRAY[r.attnum] OR contypid = atttypid) ORDER BY conname) AS checks,
    CASE item.typtype WHEN 'e' THEN 'enum' WHEN 'c' THEN 'composite' ELSE item.typname END AS base,
    CASE attgenerated WHEN '' THEN coalesce(pg_get_expr(adbin, adrelid), own.typdefault) END AS expression,
    coalesce(pg_get_serial_sequence(attrelid::regclass::text, attname),
      replace(substring(pg_get_expr(adbin, adrelid) FROM '^nextval[(]''(.*)''::regclass[)]$'), '''''', '''')) AS sequence
  FROM resolved r JOIN pg_type t ON t.oid = type AND t.typtype <> 'd'
  JOIN pg_type item ON item.oid = CASE t.typcategory WHEN 'A' THEN t.typelem ELSE t.oid END
  JOIN pg_attribute a ON attrelid = $1 AND a.attnum = r.attnum
  JOIN pg_type own ON own.oid = atttypid
  LEFT JOIN pg_attrdef ON adrelid = $1 AND adnum = r.attnum
  ORDER BY r.attnum`

const INDEXES = `
  SELECT relname AS name, indisunique AS "isUnique", indisprimary AS "isPrimary", pg_get_expr(indpred, indrelid) AS predicate,
    indexprs IS NOT NULL AS "hasExpression", opcname AS operators, amname AS method, pg_get_indexdef(indexrelid) AS sql,
    ARRAY(SELECT pg_get_indexdef(indexrelid, k, false) FROM generate_series(1, indnkeyatts) k ORDER BY k) AS keys,
    ARRAY(SELECT attname::text FROM generate_series(0, indnkeyatts - 1) k
      JOIN pg_attribute ON attrelid = $1 AND attnum = indkey[k] ORDER BY k) AS columns
  FROM pg_index JOIN pg_class c ON c.oid = indexrelid JOIN pg_am m ON m.oid = relam JOIN pg_opclass o ON o.oid = indclass[0]
  WHERE indrelid = $1 AND indisvalid ORDER BY relname`

const OTHER_FEATURES = `
  SELECT format('constraint %I, %s', conname, pg_get_constraintdef(oid)) AS text, 'rule' AS effect FROM pg_constraint
    WHERE contype IN ('c', 'x') AND (conrelid = $1 OR contypid IN (SELECT atttypid FROM pg_attribute WHERE attrelid = $1 AND NOT attisdropped))
    AND pg_get_constraintdef(oid) <> ALL ($2)
  UNION ALL SELECT pg_get_indexdef(indexrelid), CASE WHEN indisunique THEN 'unique' END FROM pg_partition_tree($1) JOIN pg_index ON indrelid = relid
    JOIN pg_class c ON c.oid = indexrelid WHERE level > 0 AND NOT relispartition
  UNION ALL SELECT format('constraint %I of partition %s, %s', conname, relid, pg_get_constraintdef(oid)), 'rule'
    FROM pg_partition_tree($1) JOIN pg_constraint ON conrelid = relid WHERE level > 0 AND contype IN ('c', 'f') AND coninhcount = 0
  UNION ALL SELECT format('trigger %I', tgname), 'rule' FROM pg_trigger WHERE tgrelid = $1 AND NOT tgisinternal
  UNION ALL SELECT format('row security policy %I', polname), 'rule' FROM pg_policy WHERE polrelid = $1
  UNION ALL SELECT format('the inheritance from %s', inhparent::regclass), NULL FROM pg_inherits WHERE inhrelid = $1
  UNION ALL SELECT format('the expression of the generated column %I; its values are copied', attname), 'default' FROM pg_attribute
    WHERE attrelid = $1 AND attgenerated <> ''
  UNION ALL SELECT format('the collation %I of column %I', collname, attname), 'collation' FROM pg_attribute JOIN pg_collation c ON c.oid = attcollation
    WHERE attrelid = $1 AND NOT attisdropped AND collname NOT IN ('default', 'C', 'POSIX')`

/** A key to a partitioned table has a derived constraint for each partition, which this omits. */
const FOREIGN_KEYS = `
  SELECT CASE nspname WHEN 'public' THEN '' ELSE nspname || '.' END || relname AS "table",
    ARRAY(SELECT attname::text FROM generate_subscripts(conkey, 1) k JOIN pg_attribute ON attrelid = conrelid AND attnum = conkey[k] ORDER BY k) AS columns,
    ARRAY(SELECT attname::text FROM generate_subscripts(confkey, 1) k JOIN pg_attribute ON attrelid = confrelid AND attnum = confkey[k] ORDER BY k) AS "references",
    CASE WHEN confmatchtype = 'f' AND cardinality(conkey) > 1
      OR to_jsonb(pg_constraint) ->> 'conenforced' = 'false' OR to_jsonb(pg_constraint) ->> 'conperiod' = 'true' THEN NULL
      WHEN confdeltype = 'c' THEN 'cascade' WHEN confdeltype = 'n' THEN 'setNull' WHEN confdeltype IN ('a', 'r') THEN 'restrict' END AS "onDelete",
    ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = conrelid AND to_jsonb(pg_constraint) -> 'confdelsetcols' @> to_jsonb(attnum)) AS clears,
    confupdtype NOT IN ('a', 'r') AS "followsUpdates"
  FROM pg_constraint JOIN pg_class c ON c.oid = confrelid JOIN pg_namespace n ON n.oid = relnamespace
  WHERE conrelid = $1 AND contype = 'f' AND conparentid = 0 ORDER BY conkey, conname`

const CHILDREN = `
  WITH RECURSIVE tree AS (SELECT $1::oid AS id UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = id)
  SELECT CASE nspname WHEN 'public' THEN '' ELSE nspname || '.' END || relname AS name,
    format('%s WHERE tableoid = %s', $1::regclass, id) AS "from"
  FROM tree JOIN pg_class c ON c.oid = id JOIN pg_namespace n ON n.oid = relnamespace WHERE id <> $1 AND NOT relispartition ORDER BY 1`

/** The names of the locale columns depend on the release, so the query reads them from JSON. */
export const COLLATION = `
  SELECT name FROM pg_database d, to_jsonb(d) j, coalesce(j ->> 'datlocale', j ->> 'daticulocale', datcollate::text) name
  WHERE datname = current_database() AND name !~ '^(C|POSIX|PG_UNICODE_FAST)([.]|$)'`

const METRICS: Readonly<Record<string, SqlIndex['metric']>> = { cosine: 'COSINE', ip: 'IP', l2: 'L2' }
const CONSTANT_PARTS =
  /'(?!now')[^']*'|::(?:"[^"]*"|[a-z\d_ .])+(?:\([\d,]+\)[a-z ]*)?|\b(?:ARRAY|true|false|NULL)\b|[\d\s.,()[\]+-]/g

export async function describeTable(
  query: Query,
  { oid, name, from }: Relation,
  timeZone: string | undefined,
): Promise<SqlTable> {
  // As pg_dump does, keep out TRUNCATE and table rewrites, after which the snapshot would see an empty table.
  await query(`LOCK TABLE ${from} IN ACCESS SHARE MODE`)
  const [current] = await query<{ isSame: boolean | null }>(
    'SELECT relfilenode = pg_relation_filenode(oid) AS "isSame" FROM pg_class WHERE oid = $1',
    oid,
  )
  if (current?.isSame === false)
    throw invalidInput(`${name} was rewritten after the snapshot began`, 'Run the same command again.')
  const columnRows = await query<ColumnRow>(COLUMNS, oid)
  const copiedChecks = columnRows.flatMap(({ checks }) => checks.find(parseAllowedValues) ?? [])
  const notes = (await query<Note>(OTHER_FEATURES, oid, copiedChecks)).map((note) => ({
    ...note,
    text: `not copied: ${note.text}`,
  }))
  const children = await query<Pick<Relation, 'name' | 'from'>>(CHILDREN, oid)
  if (children.length > 0)
    notes.push({
      text: `its copy lacks the rows of its children: ${children.map((child) => child.name).join(', ')}`,
      effect: 'rows',
    })
  const columns: SqlColumn[] = []
  for (const row of columnRows) columns.push(await describeColumn(query, from, { ...row, timeZone }, notes))
  const rows = await query<IndexRow>(INDEXES, oid)
  const rules: SqlRule[] = []
  const indexes = rows.flatMap((index) => {
    const noteCount = notes.length
    const { isUnique, predicate, operators, sql } = index
    const isPartial = predicate !== null && !omitsOnlyNulls(predicate, index.columns)
    const note = (text: string): number => notes.push({ text, effect: isUnique ? 'unique' : null })
    const metric = METRICS[/_(\w+)_ops$/.exec(operators)?.[1] ?? '']
    const isCopied =
      !index.hasExpression &&
      (['btree', 'hash', 'brin'].includes(index.method) || operators === 'array_ops' || metric !== undefined)
    if (!isCopied) note(`not copied: ${sql}`)
    else if (isPartial) note(`copied as a plain index on all rows: ${sql}`)
    else if (sql.includes('NULLS NOT DISTINCT')) note(`index ${index.name}: nulls become distinct`)
    else if (isUnique && columnRows.some((row) => row.hasLooseEquality && index.columns.includes(row.name)))
      note(`index ${index.name}: its strings are compared by their bytes`)
    rules.push(...ruleOf(index, isPartial, columnRows, notes[noteCount]))
    return isCopied ? { ...index, isUnique: isUnique && !isPartial, metric } : []
  })
  return {
    name,
    from,
    columns,
    indexes,
    rules,
    notes,
    children,
    foreignKeys: await query<ForeignKey>(FOREIGN_KEYS, oid),
    primaryKey: rows.find(({ isPrimary }) => isPrimary)?.columns ?? [],
  }
}

/** A column of type citext ignores case by itself. */
function ruleOf(
  index: IndexRow,
  isPartial: boolean,
  columns: readonly ColumnRow[],
  loss: Note | undefined,
): SqlRule[] {
  const { name, isUnique, predicate, sql } = index
  const keys = index.keys.map(parseIndexKey)
  const tests = isPartial ? parseTests(predicate ?? '') : []
  if (!isUnique || tests === null || sql.includes('NULLS NOT DISTINCT') || !keys.every((key) => key !== null))
    return []
  const isCaseless = (column: string): boolean =>
    columns.some((one) => one.name === column && one.base === 'citext')
  const folded = keys
    .filter(({ column, isLower }) => isLower || isCaseless(column))
    .map(({ column }) => column)
  // A nondeterministic collation can ignore more than case.
  const hasOwnEquality = (column: string): boolean =>
    !isCaseless(column) && columns.some((one) => one.name === column && one.hasLooseEquality)
  if (folded.length + tests.length === 0 || keys.some(({ column }) => hasOwnEquality(column))) return []
  const difference =
    folded.length > 0
      ? `index ${name} ignores case by Unicode's case folding, instead of the rules of the server's locale`
      : undefined
  return [{ name, columns: keys.map(({ column }) => column), folded, tests, predicate, loss, difference }]
}

async function describeColumn(query: Query, from: string, row: ColumnRow, notes: Note[]): Promise<SqlColumn> {
  const { name, isNullable, isReference, expression, sequence, declared, labels, checks } = row
  const column = quoteName(name)
  const value = async (sql: string, ...args: unknown[]): Promise<number> =>
    Number((await query<{ value: unknown }>(sql, ...args))[0]?.value)
  const modifier =
    row.modifier < 0 && !row.isArray && ['vector', 'halfvec'].includes(row.base)
      ? await value(
          `SELECT CASE min(size) WHEN max(size) THEN min(size) END AS value FROM (SELECT cardinality(${column}::float4[]) AS size FROM ${from}) sizes`,
        )
      : row.modifier
  const values = labels ?? checks.map(parseAllowedValues).find(Boolean)?.values
  const timeZone = isUtcClock(expression ?? '') ? 'UTC' : row.timeZone
  const described = {
    name,
    isNullable,
    isReference,
    hasLooseEquality: row.hasLooseEquality,
    timeZone,
    asText: postgresText(column, row),
    allowed: values && ({ type: row.isArray ? 'string[]' : 'string', values } as const),
    mappings: postgresMappings(column, { ...row, modifier, timeZone }),
  }
  if (sequence === null) {
    const constant = expression?.replace(CONSTANT_PARTS, '') === '' ? `(${expression})::${declared}` : null
    if (expression === null) return { ...described, default: null }
    // PostgreSQL omits the cast with which a date column truncates now().
    const isTruncated = declared === 'date' && /^(now\(\)|CURRENT_TIMESTAMP)$/.test(expression)
    return { ...described, default: { text: isTruncated ? 'CURRENT_DATE' : expression, constant } }
  }
  const isReadable = (await value("SELECT has_sequence_privilege($1, 'SELECT') AS value", sequence)) === 1
  if (!isReadable)
    notes.push({ text: `not copied: the position of ${sequence}, which the user may not read` })
  const lastGenerated = isReadable
    ? await value(`SELECT last_value - (NOT is_called)::int AS value FROM ${sequence}`)
    : 0
  return { ...described, lastGenerated, default: { text: expression ?? 'IDENTITY', constant: null } }
}
