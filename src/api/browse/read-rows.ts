/** Reads a page of rows, by default in primary key order. No page costs more than the first, because none uses an offset. */

import { createHash } from 'node:crypto'
import {
  DataType,
  fieldNamed,
  isVector,
  primaryKeyOf,
  type Schema,
} from '../../state/tables/columns/schema.ts'
import { declaredSchema, idFieldOf } from '../../state/tables/columns/sharding.ts'
import type { Id, Row } from '../api.ts'
import { checkOptions, invalidArgument } from '../arguments.ts'
import { byIds, outputOf } from '../operations/reads/read-options.ts'
import { afterKey } from '../operations/reads/row-pages.ts'
import { cursorOfRow, type RowOperations, rowOperations } from '../operations/row-operations.ts'
import type { ServiceClient } from '../operations/service-client.ts'
import { unpackRows } from '../packed-rows.ts'
import type { OrderBy } from '../schema-types.ts'
import { checkLimit, checkStrings } from './read-command.ts'
import { readableValue } from './readable-values.ts'
import { linksOf, type RowLink } from './row-links.ts'
import { type KeyNames, keyNamesOf, parseReference, referenceOf } from './row-references.ts'

const CURSOR_CHARS_MAX = 2_048

export type RowSelection = {
  readonly filter?: string | undefined
  /** The fields to return. Default: all except the vector fields. `*` includes those too. */
  readonly fields?: readonly string[] | undefined
  readonly limit: number
}

/** Rows are named as in row-references.ts. `id` selects one row, and ignores the filter. */
export type RowsQuery = RowSelection & {
  readonly after?: string | undefined
  readonly id?: string | undefined
  /** With an order, `after` and `next` are opaque cursors. */
  readonly orderBy?: OrderBy | undefined
}

export type RowTable = KeyNames & {
  /** The primary key, the declared fields, and then the dynamic fields of these rows. */
  readonly columns: readonly string[]
  readonly rows: readonly Row[]
  /** The columns whose type is declared, and is not JSON. */
  readonly typedColumns: readonly string[]
  readonly searchFields: readonly { readonly name: string; readonly isText: boolean }[]
}

/** `next` is the `after` of the next page, or null at the end. `links` are those of the row that `id` selects. */
export type RowsPage = RowTable & { readonly next: string | null; readonly links?: readonly RowLink[] }

export async function readRows(call: ServiceClient, name: string, query: RowsQuery): Promise<RowsPage> {
  checkOptions('browse.rows', query, ['filter', 'fields', 'limit', 'after', 'id', 'orderBy'])
  const { filter = '', limit, after, id, orderBy } = query
  checkStrings({ filter, after, id })
  checkLimit(limit)
  const { schema } = await call.describe(name)
  if (orderBy !== undefined && id === undefined)
    return readSortedPage(call, name, schema, {
      filter,
      limit,
      after,
      orderBy,
      fields: selectFields(schema, query),
    })
  const key = primaryKeyOf(schema).name
  const matching = after === undefined ? { filter } : afterKey({ filter }, key, parseId(schema, after))
  const rows = unpackRows(
    await rowOperations(call).query(name, {
      ...(id === undefined ? matching : byIds(schema, [parseId(schema, id)])),
      fields: selectFields(schema, query),
      limit: limit + 1,
    }),
  )
  const next = rows.length > limit ? referenceOf(keyNamesOf(schema), rows[limit - 1] as Row) : null
  const links = id === undefined || rows[0] === undefined ? undefined : await linksOf(call, name, rows[0])
  return { ...toTable(schema, rows.slice(0, limit)), next, ...(links && { links }) }
}

/**
 * A cursor of `page()` contains the last row's sort value, which can be too long for a URL. Such a cursor is abbreviated to
 * `HASH.ID` and recomputed from that row. The hash detects a changed value, which would skip or repeat rows.
 */
async function readSortedPage(
  call: ServiceClient,
  name: string,
  schema: Schema,
  query: Parameters<RowOperations['page']>[1] & { readonly orderBy: OrderBy },
): Promise<RowsPage> {
  let { after } = query
  const [, hash, id] = /^([\w-]+)\.(.*)$/s.exec(after ?? '') ?? []
  if (id !== undefined) {
    after = await cursorOfRow(call, name, parseId(schema, id), query.orderBy)
    if (after === null || hashOf(after) !== hash)
      throw invalidArgument('the last row of the previous page has changed; open that page again')
  }
  const { rows: packed, next } = await rowOperations(call).page(name, { ...query, after })
  const rows = unpackRows(packed)
  if (next === null || next.length <= CURSOR_CHARS_MAX) return { ...toTable(schema, rows), next }
  return {
    ...toTable(schema, rows),
    next: `${hashOf(next)}.${referenceOf(keyNamesOf(schema), rows.at(-1) as Row)}`,
  }
}

function hashOf(cursor: string): string {
  return createHash('sha256').update(cursor).digest('base64url')
}

/** The stored primary key of the row that `text` names. */
export function parseId(schema: Schema, text: string): Id {
  return parseReference(keyNamesOf(schema).shardKey, text, (id) => parseIdField(schema, id))
}

function parseIdField(schema: Schema, text: string): Id {
  const { name, type } = idFieldOf(schema)
  if (type !== DataType.int64) return text
  if (/^-?\d{1,19}$/.test(text) && BigInt.asIntN(64, BigInt(text)) === BigInt(text)) return BigInt(text)
  throw invalidArgument(`the primary key '${name}' is a 64-bit integer, and ${JSON.stringify(text)} is not`)
}

export function selectFields(schema: Schema, { fields }: RowSelection): readonly string[] {
  if (fields !== undefined) return outputOf({ fields })
  return declaredSchema(schema)
    .fields.filter(({ type }) => !isVector(type))
    .map(({ name }) => name)
}

export function toTable(schema: Schema, rows: readonly Row[]): RowTable {
  const keys = keyNamesOf(schema)
  const present = new Set(rows.flatMap((row) => Object.keys(row)))
  const declared = schema.fields.map(({ name }) => name).filter((name) => present.has(name))
  const columns = [...new Set([keys.primaryKey, keys.shardKey ?? keys.primaryKey, ...declared, ...present])]
  const readable = (row: Row): Row =>
    Object.fromEntries(
      Object.entries(row).map(([name, value]) => {
        const field = fieldNamed(schema, name)
        return [name, field === null ? value : readableValue(field, value)]
      }),
    )
  const searchFields = schema.fields
    .filter(({ type }) => isVector(type))
    .map(({ name, bm25 }) => ({ name, isText: bm25 !== undefined }))
  const typedColumns = declared.filter((name) => fieldNamed(schema, name)?.type !== DataType.json)
  return { ...keys, columns, typedColumns, rows: rows.map(readable), searchFields }
}
