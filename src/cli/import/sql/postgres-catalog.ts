/** Reads the definitions of tables from the system catalogs of PostgreSQL 12 or later. */
import { invalidInput } from '../source.ts'
import { type PostgresType, postgresMappings } from './postgres-types.ts'
import { quoteName, type SqlColumn, type SqlIndex, type SqlTable } from './sql-database.ts'

export type Query = <Row>(sql: string, ...values: unknown[]) => Promise<Row[]>
export type Relation = {
  readonly oid: number
  readonly name: string
  readonly from: string
  readonly kind: string
}

type ColumnRow = PostgresType & {
  readonly name: string
  readonly isNullable: boolean
  readonly expression: string | null
  readonly sequence: string | null
}
type IndexRow = Omit<SqlIndex, 'metric'> & {
  readonly isPrimary: boolean
  readonly isPartial: boolean
  readonly hasExpression: boolean
  readonly operators: string
  readonly method: string
  readonly sql: string
}

/** A partitioned table is copied whole, and an inheriting table by itself. The objects of extensions are omitted. */
export const RELATIONS = `
  SELECT o.oid, CASE nspname WHEN 'public' THEN '' ELSE nspname || '.' END || name AS name,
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
  SELECT relname AS name, indisunique AS "isUnique", indisprimary AS "isPrimary", indpred IS NOT NULL AS "isPartial",
    indexprs IS NOT NULL AS "hasExpression", opcname AS operators, amname AS method, pg_get_indexdef(indexrelid) AS sql,
    ARRAY(SELECT attname::text FROM generate_series(0, indnkeyatts - 1) k
      JOIN pg_attribute ON attrelid = $1 AND attnum = indkey[k] ORDER BY k) AS columns
  FROM pg_index JOIN pg_class c ON c.oid = indexrelid JOIN pg_am m ON m.oid = relam JOIN pg_opclass o ON o.oid = indclass[0]
  WHERE indrelid = $1 AND indisvalid ORDER BY relname`

const OTHER_FEATURES = `
  SELECT format('constraint %I, %s', conname, pg_get_constraintdef(oid)) AS feature FROM pg_constraint
    WHERE contype IN ('c', 'f', 'x') AND (conrelid = $1 OR contypid IN (SELECT atttypid FROM pg_attribute WHERE attrelid = $1 AND NOT attisdropped))
  UNION ALL SELECT pg_get_indexdef(indexrelid) FROM pg_partition_tree($1) JOIN pg_index ON indrelid = relid
    JOIN pg_class c ON c.oid = indexrelid WHERE level > 0 AND NOT relispartition
  UNION ALL SELECT format('constraint %I of partition %s, %s', conname, relid, pg_get_constraintdef(oid))
    FROM pg_partition_tree($1) JOIN pg_constraint ON conrelid = relid WHERE level > 0 AND contype IN ('c', 'f') AND coninhcount = 0
  UNION ALL SELECT format('trigger %I', tgname) FROM pg_trigger WHERE tgrelid = $1 AND NOT tgisinternal
  UNION ALL SELECT format('row security policy %I', polname) FROM pg_policy WHERE polrelid = $1
  UNION ALL SELECT format('the inheritance from %s', inhparent::regclass) FROM pg_inherits WHERE inhrelid = $1
  UNION ALL SELECT format('the expression of the generated column %I; its values are copied', attname) FROM pg_attribute
    WHERE attrelid = $1 AND attgenerated <> ''
  UNION ALL SELECT format('the collation %I of column %I', collname, attname) FROM pg_attribute JOIN pg_collation c ON c.oid = attcollation
    WHERE attrelid = $1 AND NOT attisdropped AND collname NOT IN ('default', 'C', 'POSIX')`

const METRICS: Readonly<Record<string, SqlIndex['metric']>> = { cosine: 'COSINE', ip: 'IP', l2: 'L2' }
const CONSTANT_PARTS =
  /'(?!now')[^']*'|::(?:"[^"]*"|[a-z\d_ .])+(?:\([\d,]+\)[a-z ]*)?|\b(?:ARRAY|true|false|NULL)\b|[\d\s.,()[\]+-]/g

export async function describeTable(query: Query, { oid, name, from }: Relation): Promise<SqlTable> {
  // As pg_dump does, keep out TRUNCATE and table rewrites, after which the snapshot would see an empty table.
  await query(`LOCK TABLE ${from} IN ACCESS SHARE MODE`)
  const [current] = await query<{ isSame: boolean | null }>(
    'SELECT relfilenode = pg_relation_filenode(oid) AS "isSame" FROM pg_class WHERE oid = $1',
    oid,
  )
  if (current?.isSame === false)
    throw invalidInput(`${name} was rewritten after the snapshot began`, 'Run the same command again.')
  const notes = (await query<{ feature: string }>(OTHER_FEATURES, oid)).map(
    ({ feature }) => `not copied: ${feature}`,
  )
  const columns: SqlColumn[] = []
  for (const row of await query<ColumnRow>(COLUMNS, oid))
    columns.push(await describeColumn(query, from, row, notes))
  const rows = await query<IndexRow>(INDEXES, oid)
  const indexes = rows.flatMap((index) => {
    const { isUnique, isPartial, operators, sql } = index
    const metric = METRICS[/_(\w+)_ops$/.exec(operators)?.[1] ?? '']
    const isCopied =
      !index.hasExpression &&
      (['btree', 'hash', 'brin'].includes(index.method) || operators === 'array_ops' || metric !== undefined)
    if (!isCopied) notes.push(`not copied: ${sql}`)
    else if (isPartial) notes.push(`copied as a plain index on all rows: ${sql}`)
    else if (sql.includes('NULLS NOT DISTINCT')) notes.push(`index ${index.name}: nulls become distinct`)
    return isCopied ? { ...index, isUnique: isUnique && !isPartial, metric } : []
  })
  return {
    name,
    from,
    columns,
    indexes,
    notes,
    primaryKey: rows.find(({ isPrimary }) => isPrimary)?.columns ?? [],
  }
}

async function describeColumn(
  query: Query,
  from: string,
  row: ColumnRow,
  notes: string[],
): Promise<SqlColumn> {
  const { name, isNullable, expression, sequence, declared } = row
  const column = quoteName(name)
  const value = async (sql: string, ...values: unknown[]): Promise<number> =>
    Number((await query<{ value: unknown }>(sql, ...values))[0]?.value)
  const modifier =
    row.modifier < 0 && !row.isArray && ['vector', 'halfvec'].includes(row.base)
      ? await value(
          `SELECT CASE min(size) WHEN max(size) THEN min(size) END AS value FROM (SELECT cardinality(${column}::float4[]) AS size FROM ${from}) sizes`,
        )
      : row.modifier
  const described = { name, isNullable, mappings: postgresMappings(column, { ...row, modifier }) }
  if (sequence === null) {
    const constant = expression?.replace(CONSTANT_PARTS, '') === '' ? `(${expression})::${declared}` : null
    return { ...described, default: expression === null ? null : { text: expression, constant } }
  }
  const isReadable = (await value("SELECT has_sequence_privilege($1, 'SELECT') AS value", sequence)) === 1
  if (!isReadable) notes.push(`not copied: the position of ${sequence}, which the user may not read`)
  const lastGenerated = isReadable
    ? await value(`SELECT last_value - (NOT is_called)::int AS value FROM ${sequence}`)
    : 0
  return { ...described, lastGenerated, default: { text: expression ?? 'IDENTITY', constant: null } }
}
