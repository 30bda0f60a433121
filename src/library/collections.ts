/** The application's handles on collections. The node's thread validates and executes the calls. */
import type { Collection, CollectionOptions, Collections, Hit, QueryOptions, Row } from '../api/api.ts'
import { invalidArgument, isPlainObject } from '../api/arguments.ts'
import { parseSchema, type SchemaField } from '../api/field-types.ts'
import { type FlatHits, toHits } from '../api/flat-hits.ts'
import type { Page } from '../api/operations/row-pages.ts'
import { createRowDecoder } from './row-decoder.ts'
import { plainRows, requiredNames, toPlainData, trim } from './row-inputs.ts'
import type { Transport } from './transport.ts'

const schemas = new WeakMap<object, readonly SchemaField[]>()

/** The fields that a handle's schema declares. A collection's name declares none. */
export function declaredFields(collection: string | object): readonly SchemaField[] {
  return schemas.get(collection as object) ?? []
}

export function createCollections(thread: Transport): Collections {
  const get = (name: string, options?: { readonly schema?: unknown }): Collection => {
    const fields = options?.schema === undefined ? [] : parseSchema(options.schema)
    const handle = createCollection(thread, name, fields)
    schemas.set(handle, fields)
    return handle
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

function createCollection(thread: Transport, name: string, fields: readonly SchemaField[]): Collection {
  const decode = fields.length === 0 ? null : createRowDecoder(name, fields)
  const required = requiredNames(fields)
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
    insert: async (rows) => thread.call('write', name, 'Insert', plainRows(rows, fields), required),
    upsert: async (rows) => thread.call('write', name, 'Upsert', plainRows(rows, fields), required),
    async update(rows, changes) {
      if (!isPlainObject(changes)) throw invalidArgument('update() takes an object with the new values')
      return thread.call('update', name, plain(rows), plainRows([changes], fields)[0] as Row, required)
    },
    get: async (ids, options = {}) => rows(thread.call('get', name, plain(ids), options), options),
    query: async (options) => rows(thread.call('query', name, plain(options)), options),
    async *scan(options = {}) {
      let cursor: Page['next'] = null
      do {
        const page: Page = await thread.call('scan', name, plain(options), cursor)
        for (const row of page.rows) yield decode?.(row, options.fields) ?? row
        cursor = page.next
      } while (cursor !== null)
    },
    count: async (options = {}) => thread.call('count', name, plain(options)),
    search: async (vector, options = {}) =>
      hits(thread.call('search', name, trim(vector), plain(options)), options),
    async hybridSearch(queries, options = {}) {
      if (!Array.isArray(queries)) throw invalidArgument('queries must be an array')
      return hits(thread.call('hybridSearch', name, queries.map(trim), plain(options)), options)
    },
    delete: async (rows) => thread.call('delete', name, plain(rows)),
    createIndex: (field) => thread.call('createIndex', name, field),
    dropIndex: (field) => thread.call('dropIndex', name, field),
    listIndexes: () => thread.call('listIndexes', name),
    explain: async (options) => thread.call('explain', name, plain(options)),
    load: () => thread.call('load', name),
  }
}

/** IDs and filter values are converted as the values of rows are, so that they match. */
function plain<Value>(argument: Value): Value {
  return toPlainData(argument, 'IDs and filter values')
}
