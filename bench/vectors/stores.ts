/** The stores that are compared. Drivers load lazily, so that one library's memory does not include another's code. */
import type { StoreDriver } from './store.ts'

export type Store = {
  readonly title: string
  /** Null for a library, which runs in the process that searches it. */
  readonly server: 'holdfast' | 'postgres' | null
  /** Searches the server that this store has built, through another protocol. */
  readonly guestOf?: 'holdfast'
  readonly driver: () => Promise<StoreDriver>
}

export const STORES = {
  holdfast: {
    title: 'Holdfast gRPC',
    server: 'holdfast',
    driver: async () => (await import('./stores/milvus.ts')).holdfast,
  },
  connect: {
    title: 'Holdfast connect()',
    server: 'holdfast',
    guestOf: 'holdfast',
    driver: async () => (await import('./stores/library.ts')).remote,
  },
  pgvector: {
    title: 'pgvector',
    server: 'postgres',
    driver: async () => (await import('./stores/pgvector.ts')).pgvector,
  },
  library: {
    title: 'Holdfast open()',
    server: null,
    driver: async () => (await import('./stores/library.ts')).library,
  },
  zvec: { title: 'zvec', server: null, driver: async () => (await import('./stores/zvec.ts')).zvec },
} as const satisfies Readonly<Record<string, Store>>

export type StoreName = keyof typeof STORES
export const STORE_NAMES = Object.keys(STORES) as readonly StoreName[]

export function isLibrary(name: StoreName): boolean {
  return STORES[name].server === null
}
