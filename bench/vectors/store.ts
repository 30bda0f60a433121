/** What the benchmark needs from a store. Each driver follows its store's documentation. */
import { createRequire } from 'node:module'
import type { DataSet, Scope } from './data-set.ts'
import type { TenantFilter } from './tenant-filters.ts'

export type Place = {
  readonly data: DataSet
  /** Empty before `build`. Only libraries use it. */
  readonly directory: string
  /** The server's `host:port`; empty for a library. */
  readonly address: string
  /** Only a Holdfast node has one. */
  readonly redisAddress?: string | undefined
}

export const CLIENTS_MAX = 8
/** Steps of √2, up to pgvector's maximum. */
export const EFFORTS = [10, 14, 20, 28, 40, 56, 80, 112, 160, 224, 320, 448, 640, 1_000] as const

/**
 * Returns the ids of the nearest rows. `client` is below `CLIENTS_MAX`, and has one search in flight at a time.
 * `number` counts the searches, and selects the tenant.
 */
export type Search = (vector: Float32Array, client: number, number: number) => Promise<ArrayLike<number>>

/** Sets the effort (`ef`, the size of the candidate list) and the filter of the searches that follow. Null is the store's default. */
export type Configure = (effort: number | null, scope: Scope | TenantFilter) => Search | Promise<Search>

/** Times `work`, which inserts every row and ends when all of them are indexed. */
export type Timed = (work: () => Promise<void>) => Promise<void>

export type StoreDriver = {
  readonly build: (place: Place, timed: Timed) => Promise<void>
  /** Runs in a new process, after a server has restarted. */
  readonly open: (place: Place) => Configure | Promise<Configure>
}

/** Loads a package that setup.sh has installed. */
export const requirePeer = createRequire(
  new URL('../../.programs/vector-peers/package.json', import.meta.url),
)

/** Writes the batches with four in flight. */
export async function writeConcurrently<Item>(
  items: Generator<Item>,
  write: (item: Item) => Promise<unknown>,
): Promise<void> {
  const drain = async (): Promise<void> => {
    for (const item of items) await write(item)
  }
  await Promise.all([drain(), drain(), drain(), drain()])
}
