/**
 * Keeps an instance that has lost the writer's lease from changing its object stores. Its successor continues the same cluster, so a late
 * manifest or deletion would affect the successor's backups and snapshots.
 */
import type { ObjectStore, ObjectStores } from '../../../env/object-store.ts'
import { windowsOf } from '../../../env/pipelining.ts'
import type { WriterLease } from './writer-lease.ts'

/** The chunks of runs are named by their content, and mean nothing without a manifest. They need no check. */
const CHUNK = /(^|\/)runs\//

/** Confirms the lease with the store before each write and deletion. */
export function fenceStores(stores: ObjectStores, lease: Pick<WriterLease, 'confirm'>): ObjectStores {
  const fence = (store: ObjectStore): ObjectStore => ({
    location: store.location,
    windows: windowsOf(store),
    put: async (name, bytes, condition) => {
      if (!CHUNK.test(name)) await lease.confirm()
      return store.put(name, bytes, condition)
    },
    delete: async (names) => {
      await lease.confirm()
      return store.delete(names)
    },
    get: (name, range) => store.get(name, range),
    head: (name) => store.head(name),
    list: (prefix, page) => store.list(prefix, page),
    ...(store.listFolders && { listFolders: store.listFolders.bind(store) }),
    probe: () => store.probe(),
    close: () => store.close(),
  })
  return { open: async (url) => fence(await stores.open(url)) }
}
