/** Writes collections as the tables of a SQLite database: docs/internals/formats/collections.md, "Export". */

import type { DatabaseSync, SQLInputValue } from 'node:sqlite'
import { compoundIndexesOf } from '../../collections/catalog/compound-indexes.ts'
import { UNIQUE_PROPERTY } from '../../collections/catalog/constraints.ts'
import type { Column, Rows } from '../../collections/column.ts'
import { DataType, type Field, isComparable, isVector } from '../../collections/schema.ts'
import { storedValues } from '../../collections/values/stored-values.ts'
import { formatTimestamp } from '../../collections/values/timestamps.ts'
import { shardByOf } from '../../milvus/sharded-tables.ts'
import type { Definition } from '../import/source.ts'
import { claimName, EXPORT_TABLE, type ExportedTable, quoteName } from '../import/sql/sql-database.ts'
import { columnValues, doubleText, floatText, type Value } from './column-values.ts'

/** `fields` are the writable ones. */
export type ExportSource = {
  readonly collection: string
  readonly createdMs: number
  readonly definition: Definition
  readonly fields: readonly Field[]
}

const foldCase = (name: string): string => name.toLowerCase()

export class SqliteTables {
  readonly #file: DatabaseSync
  /** Tables and indexes share a namespace, which ignores case. */
  readonly #names = new Set([EXPORT_TABLE])
  readonly #indexes: {
    readonly table: string
    readonly columns: readonly string[]
    readonly isUnique: boolean
  }[] = []

  /** The file needs no journal, because it gets its name only when it is complete. The commit still syncs it. */
  constructor(file: DatabaseSync) {
    this.#file = file
    file.exec(
      `PRAGMA journal_mode = MEMORY; BEGIN; CREATE TABLE ${EXPORT_TABLE} (name TEXT PRIMARY KEY, definition TEXT NOT NULL)`,
    )
  }

  /** Creates a table, and returns its name and the function that fills it. */
  add({ collection, createdMs, definition, fields }: ExportSource): {
    readonly table: string
    readonly insert: (rows: Rows) => void
  } {
    const table = claimName(this.#names, collection.replace(/^(?=sqlite_)/i, '_'), foldCase)
    const taken = new Set<string>()
    const columns = fields.map(({ name }) => claimName(taken, name, foldCase))
    const shardKey =
      columns[fields.findIndex(({ name, isPrimaryKey }) => !isPrimaryKey && name === shardByOf(definition))]
    const declared = fields.map(
      (field, at) => `  ${quoteName(columns[at] as string)} ${declarationOf(field, shardKey === undefined)}`,
    )
    const id = columns[fields.findIndex(({ isPrimaryKey }) => isPrimaryKey)] as string
    if (shardKey !== undefined) declared.push(`  PRIMARY KEY (${quoteName(shardKey)}, ${quoteName(id)})`)
    this.#file.exec(`CREATE TABLE ${quoteName(table)} (\n${declared.join(',\n')}\n)`)
    const exported: ExportedTable = { collection, createdMs, columns, definition }
    this.#file.prepare(`INSERT INTO ${EXPORT_TABLE} VALUES (?, ?)`).run(table, JSON.stringify(exported))
    const properties = Object.fromEntries((definition.properties ?? []).map(({ key, value }) => [key, value]))
    const indexes = [
      ...definition.indexes.map(({ field_name, params }) => ({
        names: field_name.split(','),
        isUnique: params.some(({ value }) => value === UNIQUE_PROPERTY),
      })),
      ...compoundIndexesOf({ schema: { fields }, properties }).map((index) => ({
        names: index.columns.map(({ field }) => field.name),
        isUnique: false,
      })),
    ]
    for (const { names, isUnique } of indexes) {
      const indexed = names.flatMap(
        (name) =>
          columns[
            fields.findIndex((field) => field.name === name && isComparable(field.type) && !isJson(field))
          ] ?? [],
      )
      if (indexed.length === names.length) this.#indexes.push({ table, columns: indexed, isUnique })
    }
    const statement = this.#file.prepare(
      `INSERT INTO ${quoteName(table)} VALUES (${fields.map(() => '?').join()})`,
    )
    const insert = (rows: Rows): void => {
      const values = fields.map((field) => sqlValues(field, rows))
      for (let row = 0; row < rows.count; row++) statement.run(...values.map((column) => column[row] ?? null))
    }
    return { table, insert }
  }

  /** Builds the indexes and commits. */
  finish(onProgress: (progress: number) => void): void {
    for (const [at, { table, columns, isUnique }] of this.#indexes.entries()) {
      onProgress(at / this.#indexes.length)
      const name = claimName(this.#names, ['index', table, ...columns].join('_'), foldCase)
      this.#file.exec(
        `CREATE ${isUnique ? 'UNIQUE ' : ''}INDEX ${quoteName(name)} ON ${quoteName(table)} (${columns.map(quoteName).join(', ')})`,
      )
    }
    this.#file.exec('COMMIT')
  }
}

function isJson({ type }: Field): boolean {
  return type === DataType.json || type === DataType.array || isVector(type)
}

function declarationOf(field: Field, hasUniqueIds: boolean): string {
  const { isNullable, isPrimaryKey, defaultValue } = field
  const value =
    defaultValue === null
      ? null
      : toSql(field, field.type === DataType.timestamptz ? BigInt(defaultValue) : defaultValue)
  const literal =
    typeof value === 'string'
      ? `'${value.replaceAll("'", "''").replaceAll('\0', "' || char(0) || '")}'`
      : value
  return [
    typeOf(field),
    !isNullable && 'NOT NULL',
    isPrimaryKey && hasUniqueIds && 'PRIMARY KEY',
    literal !== null && `DEFAULT (${literal})`,
  ]
    .filter(Boolean)
    .join(' ')
}

function typeOf(field: Field): string {
  const { type } = field
  // A plain JSON column would have numeric affinity, and turn the text 1.0 into the integer 1.
  if (isJson(field)) return 'JSON TEXT'
  if (type === DataType.bool) return 'BOOLEAN'
  if (type <= DataType.double) return type <= DataType.int64 ? 'INTEGER' : 'REAL'
  if (type === DataType.timestamptz) return 'TIMESTAMP'
  return type === DataType.bytes ? 'BLOB' : 'TEXT'
}

function sqlValues(field: Field, rows: Rows): SQLInputValue[] {
  if (field.type !== DataType.bytes) return columnValues(field, rows).map((value) => toSql(field, value))
  // node:sqlite binds an empty array that has no memory as NULL.
  const empty = new Uint8Array(new ArrayBuffer(1), 0, 0)
  return (storedValues(field, rows.columns.get(field.id) as Column) as (Uint8Array | null)[]).map((bytes) =>
    bytes?.length === 0 ? empty : bytes,
  )
}

function toSql({ type, elementType }: Field, value: Value): string | number | bigint | null {
  if (value === null) return null
  if (typeof value === 'boolean') return Number(value)
  if (type === DataType.timestamptz) {
    // With a fixed number of digits, the text sorts in the order of time.
    const text = formatTimestamp(value as bigint)
    return `${text.slice(0, 19)}.${text.slice(20, -1).padEnd(6, '0')}Z`
  }
  if (typeof value !== 'object') return value
  const itemText = (item: Value): string => {
    if (typeof item !== 'number') return typeof item === 'bigint' ? String(item) : JSON.stringify(item)
    if (elementType === DataType.double) return doubleText(item)
    return Number.isSafeInteger(item) && !Object.is(item, -0) ? String(item) : floatText(item)
  }
  return `[${value.map(itemText).join()}]`
}
