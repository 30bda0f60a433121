/**
 * Caches prepared searches, as a database caches prepared statements. An application repeats a few searches in which only the
 * query vector and the filter change, so the collection, the privilege and the plan are resolved once per version.
 *
 * Failure model: an entry belongs to one version of the catalog and one version of a user's permissions, and is stored only
 * after the privilege check has passed on both. A strong search still confirms the catalog with a linearizable read.
 */
import type { Permissions } from '../../../auth/access.ts'
import { rightsOf } from '../../../milvus/rbac/rights.ts'
import type { SearchInputs } from '../../../milvus/search-inputs.ts'
import type { SearchRequest } from '../../../milvus/search-request.ts'
import { type Collection, type Collections, collectionNamed } from '../../../vector/catalog/collections.ts'
import type { Call } from '../milvus/call.ts'
import { agreesWithGrants } from '../milvus/rbac/authorize.ts'
import { partitionIdsOf } from '../milvus/read-rows.ts'
import { type Found, type PreparedSearch, prepareSearch, runSearch } from './run-search.ts'

const ENTRIES_PER_USER_MAX = 256
const KEY_CHARS_MAX = 1_024
/** Empty inputs for a cached plan, so that the cache does not retain the real ones, which can be megabytes. */
const NO_INPUTS: SearchInputs = {
  queries: {
    kind: 'keys',
    column: { kind: 'longs', length: 0, validity: null, values: new BigInt64Array() },
  },
  filter: { expression: '', values: new Map() },
}

export type SearchName = {
  readonly database: string
  readonly collection: string
  /** Equal for searches that differ only in their inputs. Null: the search is not cached. */
  readonly key: string | null
}

/** A search from a caller that has no Milvus message. */
export type SearchSource = SearchName & {
  /** Builds the complete search request. Called only if no prepared search is cached. */
  readonly plan: (collection: Collection) => SearchRequest
  readonly inputs: (prepared: PreparedSearch) => SearchInputs
}

type Cached = PreparedSearch & { readonly catalogVersion: number }

const caches = new WeakMap<Collections, WeakMap<Permissions, Map<string, Cached>>>()

export function findPrepared(call: Call, name: SearchName): Cached | undefined {
  const {
    catalog: { known },
    principal,
  } = call
  if (name.key === null || principal.status !== 'active' || !agreesWithGrants(call, known)) return undefined
  return caches.get(known)?.get(principal.permissions)?.get(cacheKey(name))
}

/** Null: the catalog has changed, so the caller must prepare the search again. */
export async function runPrepared(
  call: Call,
  prepared: Cached,
  inputsOf: SearchSource['inputs'],
): Promise<Found | null> {
  if (prepared.isFresh) {
    call.earlySequences.request(call.reader, prepared.collection)
    if ((await call.catalog.read()).version !== prepared.catalogVersion) return null
  }
  return runSearch(call, prepared, inputsOf(prepared))
}

/** `call` must have passed the privilege check. */
export function prepareAndRun(
  call: Call,
  name: SearchName,
  collection: Collection,
  plan: SearchRequest,
): Promise<Found> {
  const prepared = prepareSearch(collection, { ...plan, search: { ...plan.search, ...NO_INPUTS } })
  // Throw for an unknown partition before the plan is cached, because only an uncached search is retried with a refreshed
  // catalog.
  partitionIdsOf(collection, plan.partitions)
  if (name.key !== null && name.key.length <= KEY_CHARS_MAX) remember(call, name, prepared)
  return runSearch(call, prepared, plan.search)
}

function remember(
  { catalog: { known }, principal: { permissions } }: Call,
  name: SearchName,
  prepared: PreparedSearch,
): void {
  // The permissions may have changed since the call was authorized.
  if (!rightsOf(permissions).allows('Search', name.database, prepared.collection.name)) return
  if (collectionNamed(known, name.database, name.collection) !== prepared.collection) return
  const users = caches.get(known) ?? new WeakMap<Permissions, Map<string, Cached>>()
  const entries = users.get(permissions) ?? new Map<string, Cached>()
  if (entries.size === ENTRIES_PER_USER_MAX) entries.clear()
  entries.set(cacheKey(name), { ...prepared, catalogVersion: known.version })
  caches.set(known, users.set(permissions, entries))
}

function cacheKey({ database, collection, key }: SearchName): string {
  return `${database.length}:${collection.length}:${database}${collection}${key}`
}
