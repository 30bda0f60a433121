/**
 * Chooses the collection for a SQL table. The plan is built from options of `collections.create()`, so the printed declaration
 * matches it. Every difference from the table becomes a note.
 */

import { Buffer } from 'node:buffer'
import { parseSchema } from '../../../api/field-types.ts'
import { parseDefinition, schemaOf } from '../../../api/operations/collection-schema.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import { DEFAULT_BYTES_MAX } from '../../../collections/missing-values.ts'
import { makeDynamicField } from '../../../collections/request/schema-rules.ts'
import { DataType, FIELDS_MAX, type Field, MICROSECONDS_HINT } from '../../../collections/schema.ts'
import { fromMilvusField } from '../../../collections/values/bytes-fields.ts'
import { stringifyExactJson } from '../../../collections/values/exact-json.ts'
import { storedValues } from '../../../collections/values/stored-values.ts'
import { columnOf } from '../../../collections/values/value-columns.ts'
import { writableFields } from '../../../milvus/json/column-builder.ts'
import { encodeSchema } from '../../../milvus/schema-codec.ts'
import { AUTO_ID_MIN_LIMIT } from '../../../server/collections/statements/auto-ids.ts'
import { fieldNameFor, type NamingOptions } from '../files/column-names.ts'
import { type Definition, invalidInput } from '../source.ts'
import { planIndexes } from './plan-indexes.ts'
import {
  type ColumnRead,
  claimName,
  type ExportedTable,
  type Mapping,
  quoteName,
  type SqlColumn,
  type SqlDatabase,
  type SqlRow,
  type SqlTable,
} from './sql-database.ts'

export type TablePlan = {
  readonly table: SqlTable
  readonly collection: string
  readonly definition: Definition
  /** If no read yields the primary key, the rows are numbered from 1. */
  readonly reads: readonly ColumnRead[]
  readonly rowCount: number
  /** Generated IDs start above it. */
  readonly keyMax: number
  readonly notes: readonly string[]
  /** The options of `collections.create()`. Null for an exported collection, which its application declares. */
  readonly options: object | null
}

type Mapped = SqlColumn & Mapping
type Named = Mapped & { readonly field: string }

export async function planTable(
  database: SqlDatabase,
  table: SqlTable,
  collection: string,
  naming: NamingOptions,
): Promise<TablePlan> {
  const pathOf = ({ name }: SqlColumn): string => `${table.name}.${name}`
  const kept = table.columns.filter((column) => !naming.ignore.includes(pathOf(column)))
  const { exported } = table
  const notes = [...table.notes]
  if (exported !== undefined) {
    if (
      kept.map((column) => naming.rename.get(pathOf(column)) ?? column.name).join() ===
      exported.columns.join()
    )
      return planExported(database, table, collection, exported)
    notes.push('the exported definition is not used, because the columns differ from it')
  }
  const { mapped, rowCount } = await chooseMappings(database, table, kept)
  const columns = nameFields(table, mapped, (column) => naming.rename.get(pathOf(column)), notes)
  const [key, vector] = ['id', 'vector'].map((name) => columns.find(({ field }) => field === name))
  if (columns.length + Number(key === undefined) > FIELDS_MAX)
    throw invalidInput(
      `${table.name} has ${columns.length} columns, but a table has at most ${FIELDS_MAX} fields, including id`,
      'Omit columns with --ignore TABLE.COLUMN, or the table with --ignore TABLE.',
    )
  const keyMax = key === undefined ? rowCount : await lastGeneratedKey(database, table, key)
  if (keyMax === null && key?.lastGenerated !== undefined)
    notes.push('new rows need an explicit ID, because only an integer sequence below 2^48 is continued')
  const scalars = columns.filter((column) => column !== key && !isVectorColumn(column))
  const base = {
    id: keyMax !== null ? 'auto' : key?.type === 'string' ? 'string' : 'integer',
    ...(vector !== undefined && { dimension: vector.dimension as number }),
    ...(vector?.isNullable === true && { optionalVector: true }),
    schema: Object.fromEntries(
      scalars.map(({ field, type, isNullable }) => [field, isNullable ? `${type}?` : type]),
    ),
    defaults: await readDefaults(
      database,
      columns.filter((column) => column !== key || keyMax === null),
      notes,
    ),
  } as const
  const declared = schemaOf(collection, parseDefinition(base), FEATURE_VERSIONS.schemaChanges).fields
  const reads = columns.map((column) => ({
    column: column.name,
    select: column.select,
    field: fieldOf(column, declared),
  }))
  const fields = [
    declared[0] as Field,
    ...reads.map(({ field }) => field).filter(({ isPrimaryKey }) => !isPrimaryKey),
  ]
  const { options, ...indexing } = planIndexes(
    table,
    new Map(reads.map(({ column, field }) => [column, field])),
    notes,
  )
  const schema = encodeSchema({ name: collection, description: '', schema: { fields } })
  return {
    table,
    collection,
    reads,
    rowCount,
    notes,
    keyMax: keyMax ?? 0,
    definition: { schema, ...indexing },
    options: { ...base, ...options },
  }
}

async function planExported(
  database: SqlDatabase,
  table: SqlTable,
  collection: string,
  { definition, columns }: ExportedTable,
): Promise<TablePlan> {
  const reads = writableFields(definition.schema).map((field, at) => ({
    field: fromMilvusField(field),
    select: quoteName(columns[at] as string),
  }))
  const key = `CAST(${reads.find(({ field }) => field.isAutoId)?.select ?? 0} AS INTEGER)`
  const [rowCount = 0, keyMax = 0] = await database.aggregate(
    `SELECT count(*), max(${key}) FILTER (WHERE ${key} BETWEEN 0 AND ${AUTO_ID_MIN_LIMIT - 1}) FROM ${table.from}`,
  )
  return { table, collection, definition, reads, rowCount, keyMax, notes: table.notes, options: null }
}

/** Gives each column its first mapping that fits every row. One scan tests the next mapping of all undecided columns. */
async function chooseMappings(
  database: SqlDatabase,
  { from, indexes, primaryKey }: SqlTable,
  columns: readonly SqlColumn[],
): Promise<{ mapped: Mapped[]; rowCount: number }> {
  const count = (conditions: readonly string[]): Promise<number[]> =>
    database.aggregate(
      `SELECT ${conditions.map((one, at) => `count(*) FILTER (WHERE ${one}) AS c${at}`).join()} FROM ${from}`,
    )
  const candidates = columns.map((column) => {
    const isIndexed = indexes.some((index) => index.columns.includes(column.name))
    return {
      column,
      left: column.mappings.filter(
        (one, at, { length }) => one.type !== 'bytes' || !isIndexed || at === length - 1,
      ),
    }
  })
  const needsTest = ({ left }: (typeof candidates)[number]): boolean => left[0]?.fits !== undefined
  for (
    let undecided = candidates.filter(needsTest);
    undecided.length > 0;
    undecided = undecided.filter(needsTest)
  ) {
    const misfits = await count(
      undecided.map(({ column, left }) => `${quoteName(column.name)} IS NOT NULL AND NOT (${left[0]?.fits})`),
    )
    undecided = undecided.filter((_, at) => misfits[at] !== 0)
    for (const { left } of undecided) left.shift()
  }
  // SQLite allows nulls in a primary key.
  const [rowCount = 0, ...nulls] = await count([
    '1 = 1',
    ...primaryKey.map((name) => `${quoteName(name)} IS NULL`),
  ])
  const mapped = candidates.map(({ column, left: [mapping] }) => ({
    ...column,
    ...(mapping as Mapping),
    isNullable:
      column.isNullable || mapping?.isOptional === true || Boolean(nulls[primaryKey.indexOf(column.name)]),
  }))
  return { mapped, rowCount }
}

/** The library calls the primary key `id` and the vector `vector`, so other columns cannot keep those names. */
function nameFields(
  { primaryKey }: SqlTable,
  columns: readonly Mapped[],
  renamed: (column: Mapped) => string | undefined,
  notes: string[],
): Named[] {
  const wanted = (column: Mapped): string =>
    renamed(column) ?? fieldNameFor(column.name)?.replace(/^__proto__$/, '_proto') ?? 'column'
  const key = columns.find(
    ({ name, type, isNullable }) =>
      primaryKey.length === 1 &&
      name === primaryKey[0] &&
      !isNullable &&
      ['integer', 'bigint', 'string'].includes(type),
  )
  const vectors = columns.filter(({ type }) => type === 'vector')
  const vector = vectors.find((column) => wanted(column) === 'vector') ?? vectors[0]
  const names = new Map([
    [key, 'id'],
    [vector, 'vector'],
  ])
  const taken = new Set(['id', 'vector'])
  const unchanged = columns.filter((column) => wanted(column) === column.name && !taken.has(column.name))
  for (const column of [...unchanged, ...columns])
    if (!names.has(column)) names.set(column, claimName(taken, wanted(column)))
  if (key === undefined)
    notes.push('the rows get generated IDs, because the table has no primary key of one integer or string')
  if (key?.type === 'bigint')
    notes.push('IDs beyond 2^53 are read as bigints, although their TypeScript type is number')
  return columns.map((column) => {
    const field = names.get(column) as string
    const remarks = [
      field !== column.name && `becomes the field ${field}`,
      column.note,
      isVectorColumn(column) &&
        column !== vector &&
        'a declaration has one dense vector, so use this one through a handle without a schema',
    ].filter(Boolean)
    if (remarks.length > 0) notes.push(`column ${column.name}: ${remarks.join('; ')}`)
    return { ...column, field }
  })
}

function isVectorColumn({ type }: Mapping): boolean {
  return type === 'vector' || type === 'sparse'
}

/** Null if the database does not generate the key, or if Holdfast cannot continue from it. */
async function lastGeneratedKey(
  database: SqlDatabase,
  { from }: SqlTable,
  { name, type, lastGenerated }: Mapped,
): Promise<number | null> {
  if (lastGenerated === undefined || type !== 'integer') return null
  const last = Math.max(
    0,
    lastGenerated,
    ...(await database.aggregate(`SELECT max(${quoteName(name)}) FROM ${from}`)),
  )
  return last < AUTO_ID_MIN_LIMIT ? last : null
}

function fieldOf(
  { field: name, type, dimension = 0, hasMicroseconds }: Named,
  declared: readonly Field[],
): Field {
  const field = declared.find((one) => one.name === name)
  if (field !== undefined)
    return hasMicroseconds ? { ...field, hints: { [MICROSECONDS_HINT]: 'true' } } : field
  // A further vector is optional, because a typed handle cannot write it.
  return {
    ...makeDynamicField(0),
    name,
    dimension,
    type: type === 'vector' ? DataType.floatVector : DataType.sparseFloatVector,
    isDynamic: false,
    isNullable: true,
  }
}

async function readDefaults(
  database: SqlDatabase,
  columns: readonly Named[],
  notes: string[],
): Promise<Record<string, unknown>> {
  const defaults: Record<string, unknown> = {}
  for (const column of columns) {
    if (column.default === null) continue
    const { text, constant } = column.default
    const isAllowed =
      constant !== null && column.field !== 'id' && column.type !== 'bytes' && !isVectorColumn(column)
    const value = isAllowed ? await evaluate(database, column, constant) : undefined
    if (value === undefined) notes.push(`not copied: the default ${text} of column ${column.name}`)
    else if (value !== null) defaults[column.field] = value
  }
  return defaults
}

/** Reads a constant as the only row of a table, so that it is converted like a stored value. Undefined if it does not fit the field. */
async function evaluate(
  database: SqlDatabase,
  { name, type, select, fits = 'true' }: Mapped,
  constant: string,
): Promise<unknown> {
  const [declared] = parseSchema({ value: type })
  const field = { ...makeDynamicField(0), ...declared, isDynamic: false }
  const from = `(SELECT ${constant} AS ${quoteName(name)}) AS t WHERE ${quoteName(name)} IS NULL OR (${fits}) IS NOT FALSE`
  const rows: SqlRow[] = []
  for await (const block of database.rows(from, [{ select, field }])) rows.push(...block)
  const scalar = rows[0]?.[0]
  if (scalar === null || scalar === undefined) return scalar
  if (type === 'date' && (scalar as bigint) % 1_000n !== 0n) return undefined
  const [value] = storedValues(field, columnOf(field, [scalar]))
  return Buffer.byteLength(stringifyExactJson(value)) > DEFAULT_BYTES_MAX
    ? undefined
    : declared?.decode(value)
}
