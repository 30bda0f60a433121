/** Access to the part of an object store below a prefix. */
import {
  type ListPage,
  OBJECT_LIST_MAX,
  type ObjectInfo,
  type ObjectStore,
} from '../../../env/object-store.ts'
import { windowsOf } from '../../../env/pipelining.ts'

/** All objects whose names start with `prefix` and follow `after`, in order. */
export async function* objectsUnder(
  store: ObjectStore,
  prefix: string,
  after?: string,
): AsyncGenerator<ObjectInfo> {
  let page: ListPage = { ...(after !== undefined && { after }), limit: OBJECT_LIST_MAX }
  for (;;) {
    const found = await store.list(prefix, page)
    yield* found
    const last = found.at(-1)
    if (last === undefined) return
    page = { after: last.name, limit: OBJECT_LIST_MAX }
  }
}

/** Deletes the objects under `prefix` that `selects` accepts, a batch at a time. */
export async function deleteUnder(
  store: ObjectStore,
  prefix: string,
  selects: (object: ObjectInfo) => boolean = () => true,
): Promise<void> {
  async function* names(): AsyncGenerator<string> {
    for await (const object of objectsUnder(store, prefix)) if (selects(object)) yield object.name
  }
  for await (const batch of inBatches(names())) await store.delete(batch)
}

/** Groups names into batches that S3 deletes with one request. */
export async function* inBatches(names: AsyncIterable<string>): AsyncGenerator<readonly string[]> {
  let batch: string[] = []
  for await (const name of names) {
    if (batch.push(name) < OBJECT_LIST_MAX) continue
    yield batch
    batch = []
  }
  if (batch.length > 0) yield batch
}

/** A view of `directory` with names relative to it. Closing the view closes `store`. */
export function subStore(store: ObjectStore, directory: string): ObjectStore {
  const full = (name: string): string => `${directory}/${name}`
  const relative = (info: ObjectInfo): ObjectInfo => ({
    ...info,
    name: info.name.slice(directory.length + 1),
  })
  return {
    location: `${store.location.replace(/\/$/, '')}/${directory}`,
    windows: windowsOf(store),
    put: async (name, bytes, condition) => relative(await store.put(full(name), bytes, condition)),
    get: (name, range) => store.get(full(name), range),
    head: (name) => store.head(full(name)).then((info) => (info === null ? null : relative(info))),
    list: async (prefix, page = {}) => {
      const inner = page.after === undefined ? page : { ...page, after: full(page.after) }
      return (await store.list(full(prefix), inner)).map(relative)
    },
    delete: (names) => store.delete(names.map(full)),
    probe: () => store.probe(),
    close: () => store.close(),
  }
}
