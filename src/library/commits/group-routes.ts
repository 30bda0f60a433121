/**
 * A frame must stay within one Raft group, so a handle caches where each bucket is and divides its members accordingly
 * (docs/internals/design/tables/commit-queue.md#frames). A node reports the placement whenever it returns a frame, so an
 * outdated cache costs one request.
 */
import { isDeepStrictEqual } from 'node:util'
import { isPlainObject } from '../../api/arguments.ts'
import type { RowChange } from '../../api/operations/write-operations.ts'
import { partsOf } from '../../api/write-arguments.ts'
import type { Placement } from '../../server/tables/commits/commit-request.ts'
import { bucketOf } from '../../state/tables/columns/sharding.ts'

const TABLES_MAX = 4_096

export class GroupRoutes {
  /** Counts the changes of the known placement. */
  version: number = 0
  #routes: Placement['routes'] = []
  readonly #shardKeys = new Map<string, string | null>()

  learn(placement: Placement): void {
    const known = this.placementOf(placement.shardKeys.map(([name]) => name))
    if (this.#shardKeys.size > TABLES_MAX) this.#shardKeys.clear()
    this.#routes = placement.routes
    for (const [name, field] of placement.shardKeys) this.#shardKeys.set(name, field)
    if (!isDeepStrictEqual(known, placement)) this.version += 1
  }

  /** Returns the cached placement of these tables, or undefined if one of them is unknown. */
  placementOf(names: readonly string[]): Placement | undefined {
    if (this.#routes.length === 0 || !names.every((name) => this.#shardKeys.has(name))) return undefined
    return {
      routes: this.#routes,
      shardKeys: [...new Set(names)].sort().map((name) => [name, this.#shardKeys.get(name) ?? null]),
    }
  }

  routeOfTenant(value: string | undefined): number {
    return value === undefined ? 0 : (this.#routes[bucketOf(value)] ?? 0)
  }

  routeOfChanges(changes: readonly RowChange[]): number {
    for (const change of changes) {
      const { table, rows } = partsOf(change)
      const field = this.#shardKeys.get(table)
      const tenant = field ? firstTenantOf(rows, field) : undefined
      if (tenant !== undefined) return this.routeOfTenant(tenant)
    }
    return 0
  }
}

/** The value of the shard key in the first row or key of an unvalidated selection, or in its `where`. */
export function firstTenantOf(selection: unknown, shardKey: string): string | undefined {
  const row: unknown = Array.isArray(selection)
    ? selection[0]
    : (selection as { where?: unknown } | null)?.where
  const value = isPlainObject(row) ? row[shardKey] : row
  const isKey = typeof value === 'string' || typeof value === 'number' || typeof value === 'bigint'
  return isKey ? String(value) : undefined
}
