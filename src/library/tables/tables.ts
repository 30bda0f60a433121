/** The application's handles on tables. The node's thread validates and executes the calls. */

import type { Collection, CollectionOptions, Collections, Hit, QueryOptions } from '../../api/api.ts'
import { invalidArgument, isPlainObject } from '../../api/arguments.ts'
import type { HitLists } from '../../api/flat-hits.ts'
import { type FlatHits, toHits } from '../../api/flat-hits.ts'
import type { GroupOptions } from '../../api/operations/reads/grouped-counts.ts'
import type { Page } from '../../api/operations/reads/row-pages.ts'
import { type ResultRows, unpackRows } from '../../api/packed-rows.ts'
import { abortable, signalOf, withSignal } from '../abortable.ts'
import type { HandleOptions } from '../field-rules.ts'
import type { HandleTransport } from '../handle-policy.ts'
import { createRebuild } from '../migrations/rebuild.ts'
import { trace, traced } from '../tracing.ts'
import { checkUnknownOptions } from '../unknown-options.ts'
import { promiseOf } from '../when-settled.ts'
import { type ConstraintCheck, ConstraintChecks } from './constraint-check.ts'
import { type Declaration, declarationOf, splitOptions, UNTYPED } from './declaration.ts'
import { decodeGroups, senderOf } from './row-decoder.ts'
import { toPlainData, trim } from './row-inputs.ts'
import { createSchemaChanges, isPermanent } from './schema-changes.ts'
import { SchemaFollower } from './schema-follower.ts'
import { bindCalls, MAY_PACK, type RunStatement, sentOptions, TableCalls } from './table-calls.ts'
import { withUniqueOptions } from './unique-options.ts'

type Caller = Pick<HandleTransport, 'call'>

/**
 * A handle holds the key of its declaration in this property, so that a copy or a Proxy of the handle has the key too. The key is
 * a symbol, which a Proxy cannot wrap.
 */
const DECLARATION = Symbol('declaration')
const declarations = new WeakMap<symbol, Declaration>()

/** The fields and rules that a handle declares. A table's name declares none, nor does a copy of a handle with another name. */
export function declaredFields(table: string | object): Declaration {
  const { name, [DECLARATION]: key } = table as { name?: string; [DECLARATION]?: symbol }
  return (key !== undefined && key.description === name ? declarations.get(key) : undefined) ?? UNTYPED
}

/** Sets what `declaredFields` returns for `handle`. */
export function withDeclaration(handle: Collection, declaration: Declaration): Collection {
  const key = Symbol(handle.name)
  declarations.set(key, declaration)
  return Object.assign(handle, { [DECLARATION]: key })
}

export function createTables(thread: HandleTransport): Omit<Collections, 'relate'> {
  const { namedRules } = thread.policy
  const checks = new ConstraintChecks(thread)
  const handleOf = (name: string, options?: HandleOptions, constraints?: ConstraintCheck): Collection => {
    const declared = declarationOf(options)
    const followed =
      declared === UNTYPED
        ? declared
        : { follower: new SchemaFollower(thread, name, declared.fields), ...declared }
    const fields = constraints === undefined ? followed : { ...followed, constraints }
    return withDeclaration(traced('collection', createTable(thread, name, fields), name), fields)
  }
  const get = (name: string, options?: HandleOptions): Collection => {
    checkUnknownOptions('collections', 'get', [name, options])
    const handle = handleOf(name, options, checks.of(name, options))
    namedRules.declare(name, declaredFields(handle), false)
    return handle
  }
  const create = async (
    name: string,
    options: CollectionOptions & { readonly schema?: unknown },
  ): Promise<Collection> => {
    const { stored } = splitOptions(options)
    const given =
      stored?.defaults === undefined
        ? stored
        : { ...stored, defaults: toPlainData(stored.defaults, 'defaults') }
    for (const warning of (await thread.call('create', name, given)) ?? []) thread.policy.warnOnce(warning)
    const handle = handleOf(name, options)
    namedRules.declare(name, declaredFields(handle), true)
    return handle
  }
  // A rebuild may fail, so its rules apply to writes by name only afterwards.
  const rebuildTable = createRebuild(thread, handleOf) as (
    name: string,
    ...args: unknown[]
  ) => Promise<Collection>
  const rebuild = async (name: string, ...args: unknown[]): Promise<Collection> => {
    const handle = await rebuildTable(name, ...args)
    namedRules.forget(name)
    namedRules.declare(name, declaredFields(handle), true)
    return handle
  }
  // One handle serves every overload: the row types exist only for the compiler.
  return {
    get: get as Collections['get'],
    ...traced<Omit<Collections, 'get' | 'relate'>>('collections', {
      create: create as Collections['create'],
      ...createSchemaChanges(thread),
      rebuild: rebuild as Collections['rebuild'],
      list: async (options) => abortable(thread, options).call('list'),
      drop: (name) => thread.call('drop', name).then(() => namedRules.forget(name)),
      async rename(from, to, options) {
        await thread.call('rename', from, to, options)
        namedRules.copy(from, to)
        if (options?.keepAlias !== true) namedRules.forget(from)
      },
      setAlias: (alias, table) =>
        thread.call('setAlias', alias, table).then(() => namedRules.copy(table, alias)),
      dropAlias: (alias) => thread.call('dropAlias', alias).then(() => namedRules.forget(alias)),
      aliases: async (options) => abortable(thread, options).call('aliases'),
    }),
  }
}

/** Builds a table handle, whose calls go to `transport`. */
export function createTable(
  transport: Pick<HandleTransport, 'call' | 'policy'>,
  name: string,
  declaration: Declaration,
): Collection {
  const { constraints, fields, follower } = declaration
  const calls = new TableCalls(name, declaration, transport.policy.namedRules)
  const run: RunStatement = (statement, signal) =>
    statement[0] === 'Query'
      ? abortable(transport, signal && { signal }).call(
          statement[2] as 'count',
          name,
          ...(statement[3] as [never]),
        )
      : withSignal(transport, signal).call('change', statement)
  const thread = constraints?.guardReads(transport) ?? transport
  return {
    ...(bindCalls(calls, run, promiseOf) as Collection),
    async page(options = {}) {
      const page = await abortable(thread, options).call('page', name, sentOptions(options))
      return { rows: await calls.rowsOf(page.rows, options.fields), next: page.next }
    },
    countBy: async (field, options = {}) =>
      decodeGroups(
        name,
        fields.find((each) => each.name === field),
        await abortable(thread, options).call('countBy', name, field, sentOptions(options) as GroupOptions),
      ),
    async *scan(options = {}) {
      let cursor: Page['next'] = null
      const signal = signalOf(options)
      const readPage = (): Promise<Page<ResultRows>> =>
        abortable(thread, options).call('scan', name, sentOptions(options), cursor, MAY_PACK)
      do {
        const page = await trace('collection.scan', name, readPage)
        const found = unpackRows(page.rows)
        await follower?.follow(found, options.fields)
        for (const row of found) {
          signal?.throwIfAborted()
          calls.decode([row], options.fields)
          yield row
        }
        cursor = page.next
      } while (cursor !== null)
    },
    ...createSearches(thread, calls),
    explain: async (options) => abortable(thread, options).call('explain', name, sentOptions(options)),
    ...createIndexes(transport, name),
    load: () => transport.call('load', name),
    release: () => transport.call('release', name),
  }
}

function createSearches(
  thread: Caller,
  calls: TableCalls,
): Pick<Collection, 'search' | 'searchMany' | 'hybridSearch'> {
  const { name } = calls
  const hits = async (read: Promise<FlatHits>, options: QueryOptions): Promise<Hit[]> => {
    const found = toHits(await read)
    const decoding = calls.rowsOf(
      found.map(({ row }) => row),
      options?.fields,
    )
    if (decoding instanceof Promise) await decoding
    return found
  }
  return {
    async search(vector, options = {}) {
      const related = senderOf(name, options)?.('search', trim(vector), sentOptions(options))
      return hits(
        related?.then(flatOf) ??
          abortable(thread, options).call('search', name, trim(vector), sentOptions(options), MAY_PACK),
        options,
      )
    },
    async searchMany(queries, options = {}) {
      if (!Array.isArray(queries)) throw invalidArgument('queries must be an array')
      const args = [queries.map(trim), sentOptions(options)] as const
      const [counts, flat] = await (senderOf(name, options)?.('searchMany', ...args) ??
        abortable(thread, options).call('searchMany', name, ...args))
      const all = await hits(Promise.resolve(flat), options)
      let end = 0
      return counts.map((count) => all.slice(end, (end += count)))
    },
    async hybridSearch(queries, options = {}) {
      if (!Array.isArray(queries)) throw invalidArgument('queries must be an array')
      const args = [queries.map(trim), sentOptions(options)] as const
      const related = senderOf(name, options)?.('hybridSearch', ...args)
      return hits(
        related?.then(flatOf) ?? abortable(thread, options).call('hybridSearch', name, ...args),
        options,
      )
    },
  }
}

function flatOf([, flat]: HitLists): FlatHits {
  return flat
}

function createIndexes(
  thread: Caller,
  name: string,
): Pick<Collection, 'createIndex' | 'dropIndex' | 'listIndexes'> {
  return {
    async createIndex(field: string | readonly string[], options?: unknown) {
      const unique = (isPlainObject(options) ? options['unique'] : null) ?? false
      if (typeof unique !== 'boolean') throw invalidArgument('unique must be a boolean')
      const index = withUniqueOptions(field, options)
      if (!unique && index !== field)
        throw invalidArgument(
          'createIndex() takes ignoreCase and where only with unique: true; add that, or remove them',
        )
      return unique ? thread.call('createUnique', name, index) : thread.call('createIndex', name, field)
    },
    async dropIndex(field: string | readonly string[], options?: unknown) {
      const index = withUniqueOptions(field, options)
      if (isPermanent(options)) await thread.call('retireIndex', name, index)
      await thread.call('dropIndex', name, index)
    },
    listIndexes: async (options) => abortable(thread, options).call('listIndexes', name),
  }
}
