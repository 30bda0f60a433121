/** Freezes the states of all groups for a cluster backup, consistently with respect to slot moves. */
import { storageError } from '../../base/errors/errors.ts'
import { CONTROL_GROUP, type GroupId } from '../../base/ids.ts'
import { type Catalog, decodeCatalog } from '../../cluster/catalog.ts'
import { CATALOG_KEY } from '../../cluster/cluster-machine.ts'
import { type Clock, sleep } from '../../env/clock.ts'
import { formatSlots, scopeOf, servedSlots } from '../../kv/slots/scope.ts'
import { decodeApplied } from '../../replica/state/engine-records.ts'
import type { StateSource } from '../../storage/backup/write-group.ts'
import { decodeSnapshotState } from '../../vector/snapshot/snapshot-state.ts'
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

/** Retries if slots move meanwhile, because they would appear in two of the states or in none. */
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
  // A group that is being created has no slots.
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
    // A restore that completed meanwhile would be in the control group's state, but only partly in the earlier ones.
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
  // The state may be another node's.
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
 * Whether no slot move overlapped the freezes. A partial move would never finish in the restored cluster. A move that
 * began and ended since `before` may be invisible: a group frozen early lacks the slots that it received.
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
    catalog.groups.every(({ group, slots, founding }) => {
      if (founding !== null) return true
      // A group without a state was added, or became ready, after the groups to freeze were chosen.
      const stored = storedScopeOf(group)
      if (stored === undefined) return false
      const scope = scopeOf(stored)
      const isQuiescent =
        scope?.ranges.every(({ state: range }) => range === 'serving' || range === 'leaving') !== false
      return isQuiescent && (scope === null || servedSlots(scope) === formatSlots(slots))
    })
  )
}

/** Scans the state, which is small for the control group. */
async function readRecord(state: FrozenState, wanted: string): Promise<string | null> {
  for await (const page of state.pages()) {
    const found = page.find(({ key }) => key === wanted)
    if (found !== undefined) return found.value
  }
  return null
}
