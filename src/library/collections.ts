/** The application's handles on collections. The node's thread validates and executes the calls. */

import type { Collection, CollectionOptions, Collections, Hit, QueryOptions, Row } from '../api/api.ts'
import { invalidArgument, isPlainObject } from '../api/arguments.ts'
import { parseSchema, type SchemaField } from '../api/field-types.ts'
import { type FlatHits, toHits } from '../api/flat-hits.ts'
import type { Page } from '../api/operations/row-pages.ts'
import { abortable, signalOf, withoutSignal } from './abortable.ts'
import { createRowDecoder, decodeGroups } from './row-decoder.ts'
import { plainRows, requiredNames, toPlainData, trim } from './row-inputs.ts'
import { trace, traced } from './tracing.ts'
import type { Transport } from './transport.ts'

const schemas = new WeakMap<object, readonly SchemaField[]>()

/** The fields that a handle's schema declares. A collection's name declares none. */
export function declaredFields(collection: string | object): readonly SchemaField[] {
  return schemas.get(collection as object) ?? []
}

export function createCollections(thread: Transport): Collections {
  const get = (name: string, options?: { readonly schema?: unknown }): Collection => {
    const fields = options?.schema === undefined ? [] : parseSchema(options.schema)
    const handle = traced('collection', createCollection(thread, name, fields), name)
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
    ...traced<Omit<Collections, 'get'>>('collections', {
      create: create as Collections['create'],
      list: async (options) => abortable(thread, options).call('list'),
      drop: (name) => thread.call('drop', name),
      rename: (from, to, options) => thread.call('rename', from, to, options),
      setAlias: (alias, collection) => thread.call('setAlias', alias, collection),
      dropAlias: (alias) => thread.call('dropAlias', alias),
      aliases: async (options) => abortable(thread, options).call('aliases'),
    }),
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
    get: async (ids, options = {}) =>
      rows(abortable(thread, options).call('get', name, plain(ids), withoutSignal(options)), options),
    query: async (options) => rows(abortable(thread, options).call('query', name, sent(options)), options),
    async page(options = {}) {
      const page = await abortable(thread, options).call('page', name, sent(options))
      for (const row of page.rows) decode?.(row, options.fields)
      return page
    },
    async *scan(options = {}) {
      let cursor: Page['next'] = null
      const signal = signalOf(options)
      const readPage = (): Promise<Page> =>
        abortable(thread, options).call('scan', name, sent(options), cursor)
      do {
        const page = await trace('collection.scan', name, readPage)
        for (const row of page.rows) {
          signal?.throwIfAborted()
          yield decode?.(row, options.fields) ?? row
        }
        cursor = page.next
      } while (cursor !== null)
    },
    count: async (options = {}) => abortable(thread, options).call('count', name, sent(options)),
    countBy: async (field, options = {}) =>
      decodeGroups(
        name,
        fields.find((each) => each.name === field),
        await abortable(thread, options).call('countBy', name, field, sent(options)),
      ),
    search: async (vector, options = {}) =>
      hits(abortable(thread, options).call('search', name, trim(vector), sent(options)), options),
    async hybridSearch(queries, options = {}) {
      if (!Array.isArray(queries)) throw invalidArgument('queries must be an array')
      return hits(
        abortable(thread, options).call('hybridSearch', name, queries.map(trim), sent(options)),
        options,
      )
    },
    // A node of release 0.4 returns no count.
    delete: async (rows) => (await thread.call('delete', name, plain(rows))) ?? null,
    createIndex: (field) => thread.call('createIndex', name, field),
    dropIndex: (field) => thread.call('dropIndex', name, field),
    listIndexes: async (options) => abortable(thread, options).call('listIndexes', name),
    explain: async (options) => abortable(thread, options).call('explain', name, sent(options)),
    load: () => thread.call('load', name),
    release: () => thread.call('release', name),
  }
}

/** IDs and filter values are converted as the values of rows are, so that they match. */
function plain<Value>(argument: Value): Value {
  return toPlainData(argument, 'IDs and filter values')
}

function sent<Options>(options: Options): Options {
  return plain(withoutSignal(options))
}
