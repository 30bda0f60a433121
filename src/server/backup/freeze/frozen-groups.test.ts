import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { driveUntilSettled } from '../../../../sim/world/drive.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import { CLUSTER_VERSION_MAX } from '../../../base/format-versions.ts'
import { CONTROL_GROUP, type GroupId, makeGroupId, makeReplicaId } from '../../../base/ids.ts'
import { emptyApplied } from '../../../replica/lifecycle/open-group.ts'
import { encodeApplied } from '../../../replica/state/engine-records.ts'
import { type Catalog, encodeCatalog, shareSlots } from '../../../state/cluster/catalog.ts'
import { CATALOG_KEY } from '../../../state/cluster/cluster-machine.ts'
import { endMove, moveSlots } from '../../../state/cluster/placement.ts'
import { SNAPSHOTS_KEY } from '../../../state/machines/snapshot-machine.ts'
import { encodeSnapshotState, NO_SNAPSHOTS } from '../../../state/tables/snapshot/snapshot-state.ts'
import { makeMachines } from '../../routing/machines.ts'
import { type FreezeRequest, freezeGroups } from './frozen-groups.ts'
import type { FrozenReplica } from './frozen-replica.ts'

const NO_CUTS = { pause: async () => null, mayRetry: () => false }
const GROUPS = [1, 2].map(makeGroupId)
const INITIAL_SLOTS: Catalog = {
  clusterId: 'c',
  replicationFactor: 3,
  nextReplicaId: 2,
  nodes: [],
  groups: shareSlots(GROUPS, [makeReplicaId(1)]),
  configuration: 1,
  moves: [],
  nextMove: 1,
  nextGroup: 3,
  displacedTokens: [],
}

function stateWith(catalog: Catalog | null): FrozenReplica {
  const records = catalog === null ? [] : [{ key: CATALOG_KEY, value: encodeCatalog(catalog) }]
  return {
    encoded: encodeApplied(emptyApplied(new Uint8Array(0))),
    digest: '',
    async *pages() {
      yield records
    },
    assertSound: async () => undefined,
    close: async () => undefined,
  }
}

test('a slot move while the groups are being frozen makes the backup freeze all groups again', async () => {
  const scheduler = createScheduler()
  const moving = moveSlots(INITIAL_SLOTS, 0, 9, GROUPS[1] as GroupId)
  assert.ok('catalog' in moving)
  const moved = endMove(moving.catalog, 1, true)
  let present = INITIAL_SLOTS
  const frozen: number[] = []
  const request = {
    catalog: () => present,
    publishedRestores: () => 0,
    cuts: NO_CUTS,
    isStopped: () => false,
    clock: createSimClock(scheduler),
    machines: makeMachines(1),
    freeze: async (group: GroupId) => {
      frozen.push(group)
      // The whole move happens while the receiving group is frozen.
      if (group === GROUPS[1]) present = moved
      return stateWith(group === CONTROL_GROUP ? present : null)
    },
  }
  const { sources } = await driveUntilSettled(scheduler, () => freezeGroups(request))
  assert.deepEqual(
    sources.map(({ group }) => group),
    [0, 1, 2],
  )
  assert.deepEqual(frozen, [1, 2, 0, 1, 2, 0])
})

test('a restore that completes while the groups are being frozen makes the backup freeze them again', async () => {
  const scheduler = createScheduler()
  const frozen: number[] = []
  const control = stateWith(INITIAL_SLOTS)
  async function* pages(): ReturnType<typeof control.pages> {
    yield* control.pages()
    yield [{ key: SNAPSHOTS_KEY, value: encodeSnapshotState({ ...NO_SNAPSHOTS, published: 1 }) }]
  }
  const request = {
    catalog: () => INITIAL_SLOTS,
    publishedRestores: () => (frozen.length === 0 ? 0 : 1),
    cuts: NO_CUTS,
    isStopped: () => false,
    clock: createSimClock(scheduler),
    machines: makeMachines(1),
    freeze: async (group: GroupId) => {
      frozen.push(group)
      return group === CONTROL_GROUP ? { ...control, pages } : stateWith(null)
    },
  }
  await driveUntilSettled(scheduler, () => freezeGroups(request))
  assert.deepEqual(frozen, [1, 2, 0, 1, 2, 0])
})

test('a remote state with a newer state machine version fails the backup', async () => {
  const encoded = encodeApplied({
    ...emptyApplied(new Uint8Array(0)),
    machineVersion: CLUSTER_VERSION_MAX + 1,
  })
  const request = {
    catalog: () => INITIAL_SLOTS,
    publishedRestores: () => 0,
    cuts: NO_CUTS,
    isStopped: () => false,
    clock: createSimClock(createScheduler()),
    machines: makeMachines(1),
    freeze: async (group: GroupId) =>
      group === CONTROL_GROUP ? stateWith(INITIAL_SLOTS) : { ...stateWith(null), encoded },
  }
  await assert.rejects(freezeGroups(request), { name: 'newerFormat' })
})

test('a backup that misses its cut retries, and finally keeps the states without one', async () => {
  for (const [misses, isConsistent] of [
    [2, true],
    [3, false],
  ] as const) {
    const scheduler = createScheduler()
    let open = 0
    const request: FreezeRequest = {
      catalog: () => INITIAL_SLOTS,
      publishedRestores: () => 0,
      cuts: {
        pause: async (_, retries) => ({
          skewMs: 0,
          includes: (group) => group !== CONTROL_GROUP || retries >= misses,
          pin: () => assert.fail(),
          resume: () => {},
        }),
        mayRetry: (retries) => retries < 2,
      },
      isStopped: () => false,
      clock: createSimClock(scheduler),
      machines: makeMachines(1),
      freeze: async () => {
        open += 1
        return { ...stateWith(INITIAL_SLOTS), close: async () => void open-- }
      },
    }
    const frozen = await driveUntilSettled(scheduler, () => freezeGroups(request))
    assert.deepEqual([frozen.isConsistent, frozen.sources.length, open], [isConsistent, 3, 3])
  }
})
