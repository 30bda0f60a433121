/** The messages between the benchmark and a store's process, and how either reads the store's resource use. */
import {
  cpuMicroseconds,
  processTreeCpuMicroseconds,
  processTreeMib,
  residentMib,
} from '../probes/process-usage.ts'
import type { Scope } from './data-set.ts'
import type { Place } from './store.ts'
import { STORES, type StoreName } from './stores.ts'
import type { TenantFilter } from './tenant-filters.ts'

/** `pid` is the process that holds the data: the server, or for a library the store's process itself. */
export type Subject = { readonly store: StoreName; readonly pid: number }

export type Searches = {
  readonly effort: number | null
  readonly scope: Scope | TenantFilter
  readonly clients: number
  /** Searches continue until this time has passed and `searchesMin` of them have started. */
  readonly measureMs: number
  readonly searchesMin: number
}

export type StoreTask =
  | ({ readonly kind: 'build'; readonly place: Place } & Subject)
  | ({ readonly kind: 'open'; readonly place: Place } & Subject)
  | ({ readonly kind: 'search' } & Searches)

export type SearchCost = {
  readonly perSecond: number
  readonly p99Ms: number
  /** The store's CPU time per search. */
  readonly cpuUs: number
  /** That of the searching process, which for a library is the same process. */
  readonly clientCpuUs: number
}

export type StoreAnswers = {
  readonly build: { readonly seconds: number; readonly cpuSeconds: number }
  readonly open: null
  /** `answers` has the first answer to each query that ran. */
  readonly search: { readonly cost: SearchCost; readonly answers: readonly (readonly number[])[] }
}

export type StoreReply = { readonly answer: StoreAnswers[StoreTask['kind']] } | { readonly failure: string }

export function cpuUsOf({ store, pid }: Subject): number {
  return STORES[store].server === 'postgres' ? processTreeCpuMicroseconds(pid) : cpuMicroseconds([pid])
}

export function memoryMibOf({ store, pid }: Subject): number {
  return STORES[store].server === 'postgres' ? processTreeMib(pid) : residentMib([pid])
}
