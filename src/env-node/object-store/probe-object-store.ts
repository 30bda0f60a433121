/**
 * Tests a store's real behaviour by writing, reading and deleting one object, which needs no extra
 * permissions. Some stores accept conditions and ignore them; trusting one would let two writers each believe
 * that it is the only one.
 *
 * The object is always deleted. A later probe removes the leftovers of one that crashed.
 */
import { Buffer } from 'node:buffer'
import { StorageError } from '../../base/errors/errors.ts'
import {
  type ObjectInfo,
  type ObjectStore,
  type ObjectStoreAbilities,
  PROBE_PREFIX,
  type PutCondition,
} from '../../env/object-store.ts'

const LEFTOVER_MS = 60 * 60 * 1_000

/** `id` must be unique, or two probes would read each other's bytes. */
export async function probeObjectStore(
  store: ObjectStore,
  id: string,
  nowMs: () => number,
): Promise<ObjectStoreAbilities> {
  const startedMs = nowMs()
  const name = `${PROBE_PREFIX}${id}`
  const bytes = Buffer.from(`the first of probe ${id}`)
  // This write is outside the `try`: if it fails, either there is nothing to delete or the store is unreachable.
  const created = await store.put(name, bytes)
  try {
    const readsBack = (await store.get(name)).equals(bytes)
    const readsRanges = (await store.get(name, { offset: 4, length: 5 })).equals(bytes.subarray(4, 9))
    const createsOnce = await refuses(store, name, { kind: 'ifAbsent' }, 'objectExists')
    const comparesVersions = await compares(store, name)
    await removeLeftovers(store, created)
    return { createsOnce, comparesVersions, readsRanges, readsBack, tookMs: Math.round(nowMs() - startedMs) }
  } finally {
    await store.delete([name])
  }
}

/** A write conditional on the current version must succeed once, and then fail. */
async function compares(store: ObjectStore, name: string): Promise<boolean> {
  const version = (await store.head(name))?.version
  if (version === undefined) return false
  const condition = { kind: 'ifVersion', version } as const
  if (await refuses(store, name, condition, 'objectChanged')) return false
  return refuses(store, name, condition, 'objectChanged')
}

/** Whether the store evaluates `condition`, and finds that it does not hold. */
async function refuses(
  store: ObjectStore,
  name: string,
  condition: PutCondition,
  expected: 'objectExists' | 'objectChanged',
): Promise<boolean> {
  try {
    await store.put(name, Buffer.from(`on the condition ${JSON.stringify(condition)}`), condition)
    return false
  } catch (error) {
    if (!(error instanceof StorageError)) throw error
    // The store has accepted the same write without a condition, so it lacks the feature. Many answer with status 501.
    if (error.name === 'requestRefused') return false
    if (error.name === expected) return true
    throw error
  }
}

async function removeLeftovers(store: ObjectStore, present: ObjectInfo): Promise<void> {
  const probes = await store.list(PROBE_PREFIX)
  const old = probes.filter(({ modifiedMs }) => modifiedMs < present.modifiedMs - LEFTOVER_MS)
  await store.delete(old.map(({ name }) => name))
}
