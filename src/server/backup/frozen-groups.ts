/** Freezes the states of all groups for a cluster backup, consistently with respect to slot moves. */
import { storageError } from '../../base/errors/errors.ts'
import { CONTROL_GROUP, type GroupId } from '../../base/ids.ts'
import { type Catalog, decodeCatalog } from '../../cluster/catalog.ts'
import { CATALOG_KEY } from '../../cluster/cluster-machine.ts'
import { decodeSnapshotState } from '../../collections/snapshot/snapshot-state.ts'
import { type Clock, sleep } from '../../env/clock.ts'
import { formatSlots, scopeOf, servedSlots, servesBuckets } from '../../kv/slots/scope.ts'
import { decodeApplied } from '../../replica/state/engine-records.ts'
import type { StateSource } from '../../storage/backup/write-group.ts'
import { SNAPSHOTS_KEY } from '../control/snapshot-machine.ts'
import type { Machines } from '../machines.ts'
import type { FrozenState } from './frozen-state.ts'

const PAUSE_MS = 100
const MOVES_TIMEOUT_MS = 600_000

export type FrozenGroups = {
  readonly sources: readonly StateSource[]
  /** Throws if a source replica has found corruption since it was frozen. */
  assertSound(): Promise<void>
  close(): Promise<void>
}

export type FreezeRequest = {
  /** This node's view of the catalog. */
  readonly catalog: () => Catalog
  /** The number of completed restore jobs, as this node knows it. */
  readonly publishedRestores: () => number
  readonly isStopped: () => boolean
  readonly freeze: (group: GroupId) => Promise<FrozenState>
  readonly machines: Machines
  readonly clock: Clock
}

/**
 * Freezes all groups. Retries if slots move meanwhile, because a moving slot could appear in two of the frozen states or in
 * none.
 */
export async function freezeGroups(request: FreezeRequest): Promise<FrozenGroups> {
  const endMs = request.clock.monotonicMs() + MOVES_TIMEOUT_MS
  for (;;) {
    const frozen = await freezeOnce(request)
    if (frozen !== null) return frozen
    if (request.isStopped()) throw storageError('cancelled', { message: 'the node is stopping' })
    if (request.clock.monotonicMs() >= endMs) {
      throw storageError('groupUnavailable', {
        message: `backup failed: slots have been migrating for ${MOVES_TIMEOUT_MS / 60_000} minutes`,
      })
    }
    await sleep(request.clock, PAUSE_MS)
  }
}

/** Returns null if the frozen states do not match the catalog. */
async function freezeOnce({
  catalog,
  publishedRestores,
  freeze,
  machines,
}: FreezeRequest): Promise<FrozenGroups | null> {
  const before = catalog()
  const published = publishedRestores()
  // Skip groups that are still being created, because they have no slots.
  const founded = before.groups.filter(({ founding }) => founding === null)
  const wanted = [CONTROL_GROUP, ...founded.map(({ group }) => group)]
  const states = new Map<GroupId, FrozenState>()
  const close = async (): Promise<void> => {
    for (const state of states.values()) await state.close()
  }
  const assertSound = async (): Promise<void> => {
    for (const state of states.values()) await state.assertSound()
  }
  try {
    // Freeze the control group last, so that it knows of every move that the other states may reflect.
    for (const id of wanted.toSorted((left, right) => right - left)) states.set(id, await freeze(id))
    const sources = [...states].map(([group, state]) => sourceOf(group, state, machines)).toReversed()
    // Retry if a collection restore or rebuild completed meanwhile: the control group's state would include it, but the groups frozen
    // earlier would hold only part of it.
    const snapshots = decodeSnapshotState(
      await readRecord(states.get(CONTROL_GROUP) as FrozenState, SNAPSHOTS_KEY),
    )
    if (snapshots.published === published && (await isSteady(states, before)))
      return { sources, assertSound, close }
    await close()
    return null
  } catch (error) {
    await close()
    throw error
  }
}

function sourceOf(group: GroupId, state: FrozenState, machines: Machines): StateSource {
  const { machine } = machines.of(group)
  // Check the version, because the state may come from another node that runs a newer release.
  if (decodeApplied(state.encoded).machineVersion > machine.version) {
    const message = `backup failed: group ${group} uses an unsupported state machine version`
    throw storageError('newerFormat', { message })
  }
  return {
    group,
    applied: state.encoded,
    digest: state.digest,
    partitionOf: (key) => machine.partitionOf(key),
    pages: () => state.pages(),
  }
}

async function isSteady(states: ReadonlyMap<GroupId, FrozenState>, before: Catalog): Promise<boolean> {
  const encoded = await readRecord(states.get(CONTROL_GROUP) as FrozenState, CATALOG_KEY)
  if (encoded === null) return false
  return areSlotsSteady(before, decodeCatalog(encoded), (group) => {
    const state = states.get(group)
    return state && decodeApplied(state.encoded).scope
  })
}

/**
 * Whether no slot moved while the groups were being frozen. A partial move would never finish in the restored cluster. A
 * move that began and ended since `before` matters too, because a group that was frozen early lacks the slots that it
 * received afterwards.
 */
export function areSlotsSteady(
  before: Catalog,
  catalog: Catalog,
  storedScopeOf: (group: GroupId) => string | undefined,
): boolean {
  return (
    before.moves.length === 0 &&
    catalog.moves.length === 0 &&
    catalog.nextMove === before.nextMove &&
    catalog.groups.every(({ group, slots, buckets = [], founding }) => {
      if (founding !== null) return true
      // A group without a state was added, or became ready, after the groups to freeze were chosen.
      const stored = storedScopeOf(group)
      if (stored === undefined) return false
      const scope = scopeOf(stored)
      if (scope !== null && !servesBuckets(scope, buckets)) return false
      const isQuiescent =
        scope?.ranges.every(({ state: range }) => range === 'serving' || range === 'leaving') !== false
      return isQuiescent && (scope === null || servedSlots(scope) === formatSlots(slots))
    })
  )
}

/** Finds one record by scanning the state, which is cheap because the control group's state is small. */
async function readRecord(state: FrozenState, wanted: string): Promise<string | null> {
  for await (const page of state.pages()) {
    const found = page.find(({ key }) => key === wanted)
    if (found !== undefined) return found.value
  }
  return null
}
