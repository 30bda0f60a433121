/** The stores that are compared. Drivers load lazily, so that one library's memory does not include another's code. */
import { LATEST_RELEASE } from '../../tools/previous-release.ts'
import type { StoreDriver } from './store.ts'

export type Store = {
  readonly title: string
  /** Null for a library, which runs in the process that searches it. */
  readonly server: 'holdfast' | 'released' | 'postgres' | null
  /** Searches the server that this store has built, through another protocol. */
  readonly guestOf?: 'holdfast' | 'released'
  /** With `--reuse`, it opens a copy of this store's directory, so that both search the same graph. */
  readonly copyOf?: 'released' | 'released-library'
  readonly driver: () => Promise<StoreDriver>
}

const libraryDrivers = async (version: 'current' | 'released') =>
  (await import('./stores/library.ts')).driversOf(version)

export const STORES = {
  holdfast: {
    title: 'Holdfast gRPC',
    server: 'holdfast',
    copyOf: 'released',
    driver: async () => (await import('./stores/milvus.ts')).holdfast,
  },
  connect: {
    title: 'Holdfast connect()',
    server: 'holdfast',
    guestOf: 'holdfast',
    driver: async () => (await libraryDrivers('current')).remote,
  },
  released: {
    title: `${LATEST_RELEASE.name} gRPC`,
    server: 'released',
    driver: async () => (await import('./stores/milvus.ts')).holdfast,
  },
  'released-connect': {
    title: `${LATEST_RELEASE.name} connect()`,
    server: 'released',
    guestOf: 'released',
    driver: async () => (await libraryDrivers('released')).remote,
  },
  pgvector: {
    title: 'pgvector',
    server: 'postgres',
    driver: async () => (await import('./stores/pgvector.ts')).pgvector,
  },
  library: {
    title: 'Holdfast open()',
    server: null,
    copyOf: 'released-library',
    driver: async () => (await libraryDrivers('current')).library,
  },
  'released-library': {
    title: `${LATEST_RELEASE.name} open()`,
    server: null,
    driver: async () => (await libraryDrivers('released')).library,
  },
  zvec: { title: 'zvec', server: null, driver: async () => (await import('./stores/zvec.ts')).zvec },
} as const satisfies Readonly<Record<string, Store>>

export type StoreName = keyof typeof STORES
export const STORE_NAMES = Object.keys(STORES) as readonly StoreName[]

export function isLibrary(name: StoreName): boolean {
  return STORES[name].server === null
}
