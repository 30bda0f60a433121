/** The stores that are compared, in the order of the tables, and how each is used. */
import { QUERIES } from './data-set.ts'
import type { StoreDriver } from './store.ts'
import { hnswlib } from './stores/hnswlib.ts'
import { holdfast, holdfastEncoded } from './stores/holdfast.ts'
import { lancedb } from './stores/lancedb.ts'
import { sqliteVec } from './stores/sqlite-vec.ts'
import { usearch } from './stores/usearch.ts'
import { zvec } from './stores/zvec.ts'

/** What a store looks at while it searches; the least that reaches the wanted recall is taken. */
const EFFORTS = [
  10, 12, 14, 16, 20, 24, 28, 32, 40, 48, 56, 64, 80, 96, 128, 160, 192, 256, 384, 512, 1024,
] as const

export type Store = {
  readonly driver: StoreDriver
  readonly settings: string
  /** Of `effort`, the least first. */
  readonly efforts: readonly number[]
  /** Its searches wait for nothing: eight at one time are eight in turn. */
  readonly isSynchronous: boolean
  readonly hasFilters: boolean
  /** For its recall: fewer where each takes long. */
  readonly queries: number
  /** It is one of the packages of install-peers.sh. */
  readonly isPeer: boolean
}

const common = {
  efforts: EFFORTS,
  isSynchronous: false,
  hasFilters: true,
  isPeer: true,
  queries: QUERIES,
} as const

export const STORES = {
  holdfast: {
    ...common,
    driver: holdfast,
    settings: 'one node in a separate process, through @zilliz/milvus2-sdk-node; AUTOINDEX, explicit `ef`',
    isPeer: false,
  },
  'holdfast-encoded': {
    ...common,
    driver: holdfastEncoded,
    settings: 'the same node with pre-encoded requests, through @grpc/grpc-js',
    isPeer: false,
  },
  lancedb: {
    ...common,
    driver: lancedb,
    settings:
      'in-process; HNSW_SQ in one partition, explicit `ef`, `refineFactor` 1, BTREE and BITMAP for filters',
  },
  zvec: {
    ...common,
    driver: zvec,
    settings: 'in-process; HNSW with default settings, explicit `ef`, inverted indexes for filters',
  },
  'sqlite-vec': {
    ...common,
    driver: sqliteVec,
    settings: 'in-process, through node:sqlite; always exact; metadata columns for filters',
    efforts: [0],
    queries: 50,
    isSynchronous: true,
  },
  hnswlib: {
    ...common,
    driver: hnswlib,
    settings: 'hnswlib-node, in-process; index only, not durable until saved',
    isSynchronous: true,
  },
  usearch: {
    ...common,
    driver: usearch,
    settings: 'in-process; index only, with Holdfast’s settings',
    isSynchronous: true,
    hasFilters: false,
    isPeer: false,
  },
} as const satisfies Readonly<Record<string, Store>>

export type StoreName = keyof typeof STORES
export const STORE_NAMES = Object.keys(STORES) as readonly StoreName[]

export function storeNamed(name: StoreName): Store {
  return STORES[name]
}
