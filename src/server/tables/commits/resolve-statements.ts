/**
 * Names and grants can change while a commit is prepared. This module therefore authorizes, resolves and plans all row
 * statements of a frame against one version of the catalog.
 */

import assert from 'node:assert/strict'
import {
  type Collection,
  type Collections,
  collectionNamed,
} from '../../../state/tables/catalog/collections.ts'
import { authorized } from '../service/authorize.ts'
import { type Action, type Call, databaseOf, findCollection, type OfCollection } from '../service/call.ts'
import { planStatement } from '../statements/replanning.ts'
import type { Planner, ResultShape, RowPlan } from '../statements/row-plan.ts'
import type { Route } from '../statements/shard-routing.ts'
import { type Fenced, fenceCollections, fenceFormerTargets, formerTargets } from './former-targets.ts'

export type RowRequest = OfCollection &
  ResultShape & {
    /** The method whose privilege the statement needs. */
    readonly method: string
    /** The result reveals stored rows, so the statement also needs the privilege of `Query`. */
    readonly revealsRows?: boolean
    /**
     * Plans the statement. If it is absent, the statement changes no rows, but its collection is still resolved and
     * authorized.
     */
    readonly planner?: Planner | undefined
    /** In a transaction: the digest of the statement's preview, or the row count that the client has predicted. */
    readonly expected?: string | number | undefined
  }

export type PlannedStatement = Route & {
  readonly request: RowRequest
  readonly call: Call
  readonly collection: Collection
  readonly plan: RowPlan
}

export type Resolved = {
  readonly statements: readonly PlannedStatement[]
  readonly catalogVersion: number
} & Fenced
/** A call that has passed the privilege check of a statement. */
type Granted = { readonly request: RowRequest; readonly call: Call; readonly catalog: Collections }

const NO_ROWS: RowPlan = {
  shards: [],
  shardValues: [],
  operationIn: () => assert.fail('a statement without rows has no shard'),
  summarize: () => ({ count: 0, rows: null }),
}

/**
 * Returns the planned statements, or `applied` if an earlier attempt has left its `receipt` before a name moved.
 * Returns null if the catalog changed between two privilege checks; the caller then tries again.
 */
export async function resolveStatements(
  outer: Call,
  requests: readonly RowRequest[],
  receipt: string | null,
): Promise<Resolved | null> {
  if (requests.length === 0) return { statements: [], catalogVersion: 0, applied: undefined }
  const { distinct, positions } = distinctPrivileges(requests)
  await outer.catalog.read()
  const grant: Action<RowRequest, Granted> = async (call, request) => ({
    request,
    call,
    catalog: call.catalog.known,
  })
  const granted = await Promise.all(
    distinct.map((one) =>
      authorized(one.method, one.revealsRows ? authorized('Query', grant) : grant)(outer, one),
    ),
  )
  const { catalog } = granted[0] as Granted
  // The names, the fences and all writes must have one catalog version.
  if (granted.some((one) => one.catalog.version !== catalog.version)) return null
  const moved =
    receipt === null ? [] : distinct.filter((one) => formerTargets(outer, catalog, one).length > 0)
  for (const target of new Map(moved.map((one) => [`${one.db_name}.${one.collection_name}`, one])).values()) {
    const applied = (await fenceFormerTargets(outer, catalog, target, async () => receipt ?? undefined))
      ?.applied
    if (applied !== undefined) return { statements: [], catalogVersion: catalog.version, applied }
  }
  try {
    const collections = granted.map(({ call, request }) => findCollection(catalog, call, request))
    const statements = requests.map((request, at) => {
      const position = positions[at] as number
      return statementOf((granted[position] as Granted).call, collections[position] as Collection, request)
    })
    return { statements, catalogVersion: catalog.version, applied: undefined }
  } catch (error) {
    // Before reporting the error, look for the receipt of an attempt that was applied before a name moved. The commit
    // cannot reach its deduplication session, but its other tables may have that receipt.
    const current =
      moved.length === 0
        ? []
        : distinct.flatMap(
            (one) => collectionNamed(catalog, databaseOf(outer, one), one.collection_name) ?? [],
          )
    const applied = await fenceCollections(
      outer,
      catalog,
      [...new Set(current)],
      async () => receipt ?? undefined,
    )
    if (applied === undefined) throw error
    return { statements: [], catalogVersion: catalog.version, applied }
  }
}

/**
 * Deduplicates the privilege checks. `distinct` has one request for each name and set of privileges, and `positions`
 * maps every request to its index in `distinct`.
 */
function distinctPrivileges(requests: readonly RowRequest[]): {
  readonly distinct: RowRequest[]
  readonly positions: number[]
} {
  const distinct: RowRequest[] = []
  const byName = new Map<string, number[]>()
  const positions = requests.map((request) => {
    const known = byName.get(request.collection_name) ?? []
    for (const at of known) {
      const { method, revealsRows, db_name } = distinct[at] as RowRequest
      if (method === request.method && revealsRows === request.revealsRows && db_name === request.db_name)
        return at
    }
    byName.set(request.collection_name, [...known, distinct.length])
    return distinct.push(request) - 1
  })
  return { distinct, positions }
}

export function statementOf(call: Call, collection: Collection, request: RowRequest): PlannedStatement {
  const plan = request.planner === undefined ? NO_ROWS : planStatement(call, collection, request.planner)
  return { request, call, collection, plan, shards: plan.shards, shardValues: plan.shardValues }
}
