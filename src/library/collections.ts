/** The application's handles on collections. The node's thread validates and executes the calls. */
import { isTypedArray } from 'node:util/types'
import type { Collection, CollectionOptions, Collections, Hit, QueryOptions, Row } from '../api/api.ts'
import { invalidArgument, isPlainObject } from '../api/arguments.ts'
import { parseSchema } from '../api/field-types.ts'
import { type FlatHits, toHits } from '../api/flat-hits.ts'
import type { Page } from '../api/operations/row-pages.ts'
import { createRowDecoder, type RowDecoder } from './row-decoder.ts'
import type { Transport } from './transport.ts'

export function createCollections(thread: Transport): Collections {
  const get = (name: string, options?: { readonly schema?: unknown }): Collection => {
    const fields = options?.schema === undefined ? null : parseSchema(options.schema)
    return createCollection(thread, name, fields === null ? null : createRowDecoder(name, fields))
  }
  const create = async (
    name: string,
    options: CollectionOptions & { readonly schema?: unknown },
  ): Promise<Collection> => {
    await thread.call('create', name, options)
    return get(name, options)
  }
  // One handle serves every overload: the row types exist only for the compiler.
  return {
    get: get as Collections['get'],
    create: create as Collections['create'],
    list: () => thread.call('list'),
    drop: (name) => thread.call('drop', name),
  }
}

function createCollection(thread: Transport, name: string, decode: RowDecoder | null): Collection {
  const rows = async (read: Promise<Row[]>, options: QueryOptions): Promise<Row[]> => {
    const found = await read
    if (decode !== null) for (const row of found) decode(row, options.fields)
    return found
  }
  const hits = async (read: Promise<FlatHits>, options: QueryOptions): Promise<Hit[]> => {
    const found = toHits(await read)
    if (decode !== null) for (const { row } of found) decode(row, options.fields)
    return found
  }
  return {
    name,
    insert: async (rows) => thread.call('write', name, 'Insert', trimRows(rows)),
    upsert: async (rows) => thread.call('write', name, 'Upsert', trimRows(rows)),
    async update(rows, changes) {
      if (!isPlainObject(changes)) throw invalidArgument('update() takes an object with the new values')
      return thread.call('update', name, rows, trimRows([changes])[0] as Row)
    },
    get: (ids, options = {}) => rows(thread.call('get', name, ids, options), options),
    query: (options) => rows(thread.call('query', name, options), options),
    async *scan(options = {}) {
      let cursor: Page['next'] = null
      do {
        const page: Page = await thread.call('scan', name, options, cursor)
        for (const row of page.rows) yield decode?.(row, options.fields) ?? row
        cursor = page.next
      } while (cursor !== null)
    },
    count: (options = {}) => thread.call('count', name, options),
    search: (vector, options = {}) => hits(thread.call('search', name, trim(vector), options), options),
    async hybridSearch(queries, options = {}) {
      if (!Array.isArray(queries)) throw invalidArgument('queries must be an array')
      return hits(thread.call('hybridSearch', name, queries.map(trim), options), options)
    },
    delete: (rows) => thread.call('delete', name, rows),
    createIndex: (field) => thread.call('createIndex', name, field),
    dropIndex: (field) => thread.call('dropIndex', name, field),
    listIndexes: () => thread.call('listIndexes', name),
    explain: (options) => thread.call('explain', name, options),
    load: () => thread.call('load', name),
  }
}

export function trimRows(rows: readonly object[], convert = trim): Row[] {
  if (!Array.isArray(rows)) throw invalidArgument('rows must be an array of objects')
  return Array.from(rows, (row: unknown, at) => {
    if (!isPlainObject(row)) throw invalidArgument(`row ${at} is not an object`)
    return Object.fromEntries(Object.entries(row).map(([name, value]) => [name, convert(value)]))
  })
}

/**
 * Copies a typed array that is a view of a larger buffer. Sending the view to a thread would copy the whole buffer, which
 * may be a matrix of all the caller's vectors.
 */
function trim(value: unknown): unknown {
  const isPart = isTypedArray(value) && value.byteLength < value.buffer.byteLength
  // Buffer overrides slice() with a version that does not copy.
  return isPart ? Uint8Array.prototype.slice.call(value) : value
}
