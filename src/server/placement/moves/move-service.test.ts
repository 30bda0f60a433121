import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { createSimLog } from '../../../../sim/world/logger.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import { makeGroupId } from '../../../base/ids.ts'
import type { Catalog, SlotMove } from '../../../state/cluster/catalog.ts'
import { moveProgressKey } from '../../../state/keys/record-keys.ts'
import type { SlotState } from '../../../state/keys/slots/scope.ts'
import { MoveService } from './move-service.ts'
import type { MoveSource } from './slot-mover.ts'

const MOVE: SlotMove = {
  number: 7,
  first: 5,
  last: 6,
  from: makeGroupId(1),
  to: makeGroupId(2),
  isCancelled: false,
}
const EARLIER = [1, 2, 3, 4, 5, 6].map((number) => ({
  ...MOVE,
  number,
  first: number * 10,
  last: number * 10,
}))
/** The record of a move whose slots were released. */
const TAKEN = `${'\0'.repeat(24)}\x01`

/** Creates a service on the leader of a group whose `MOVE` slots are in `state`. No group replies to its requests. */
function lead(moves: readonly SlotMove[], state: SlotState | 'gone', isReachable = (): boolean => false) {
  const scheduler = createScheduler()
  const handOvers: number[] = []
  const resignations: number[] = []
  const clusterCommands: unknown[] = []
  const moving = state === 'gone' ? [] : [[5, 6, state, MOVE.number, 2]]
  const raft = { term: 3, isTransferring: true, canElect: true }
  const source = {
    isLeader: true,
    health: { kind: 'healthy' },
    raft,
    store: {
      applied: { machineVersion: 1 },
      scope: JSON.stringify([...moving, [10, 60, 'serving', 0, 0]]),
      fetch: async () => ({ values: new Map() }),
      get: (key: string) => (state === 'gone' && key === moveProgressKey(MOVE.number) ? TAKEN : null),
    },
    handOver: () => raft.canElect && handOvers.push(Math.round(scheduler.nowMs)) > 0,
    resign: () => raft.canElect && resignations.push(Math.round(scheduler.nowMs)) > 0,
  } as unknown as MoveSource
  const fails: (() => void)[] = []
  const service = new MoveService({
    clock: createSimClock(scheduler),
    logger: createSimLog(scheduler).logger('node'),
    catalog: () => ({ moves, groups: [] }) as unknown as Catalog,
    isReachable,
    groupHere: () => source,
    keys: { submit: (_request, responder) => fails.push(() => responder.fail({ kind: 'noLeader' })) },
    cluster: { submit: ({ command }) => clusterCommands.push(command) },
  })
  return { scheduler, service, raft, handOvers, resignations, fails, clusterCommands }
}

test('moves queue behind the concurrency limit, except one whose slots are frozen', async () => {
  const driven = async (state: SlotState): Promise<readonly number[]> => {
    const { scheduler, service } = lead([...EARLIER, MOVE], state)
    await scheduler.run({ untilMs: 500 })
    return service.movers.map(({ move }) => move.number)
  }
  assert.deepEqual(await driven('sending'), [1, 2, 3, 4])
  assert.deepEqual(await driven('frozen'), [1, 2, 3, 4, MOVE.number])
})

test('released slots are reported to the catalog immediately, even if the target does not reply (seed 548178)', async () => {
  const { scheduler, clusterCommands } = lead([...EARLIER, MOVE], 'gone')
  await scheduler.run({ untilMs: 500 })
  assert.deepEqual(clusterCommands, [{ kind: 'endMove', move: MOVE.number, isDone: true }])
})

test('the leader of released slots transfers leadership if the control group does not reply (seed 541987)', async () => {
  const { scheduler, handOvers } = lead([MOVE], 'gone')
  await scheduler.run({ untilMs: 3_000 })
  assert.deepEqual(handOvers, [2_100])
})

test('the leader of frozen slots resigns as soon as its leadership transfer times out (seed 616564)', async () => {
  const { scheduler, raft, handOvers, resignations } = lead([MOVE], 'frozen')
  await scheduler.run({ untilMs: 2_450 })
  raft.isTransferring = false
  await scheduler.run({ untilMs: 9_000 })
  assert.deepEqual([handOvers, resignations], [[2_100], [2_500]])
})

test('the leader of frozen slots delays resigning until another replica can be elected', async () => {
  const { scheduler, raft, resignations } = lead([MOVE], 'frozen')
  await scheduler.run({ untilMs: 2_150 })
  Object.assign(raft, { isTransferring: false, canElect: false })
  await scheduler.run({ untilMs: 3_450 })
  raft.canElect = true
  await scheduler.run({ untilMs: 9_000 })
  assert.deepEqual(resignations, [3_500])
})

test('the leader does not resign if it was re-elected meanwhile, or if its request has ended', async () => {
  const [elected, ended] = [lead([MOVE], 'frozen'), lead([MOVE], 'frozen')]
  for (const { scheduler } of [elected, ended]) await scheduler.run({ untilMs: 2_450 })
  elected.raft.term = 5
  for (const fail of ended.fails.splice(0)) fail()
  for (const { scheduler, raft, resignations } of [elected, ended]) {
    raft.isTransferring = false
    await scheduler.run({ untilMs: 4_000 })
    assert.deepEqual(resignations, [])
  }
})

test('the leadership transfer starts as soon as a successor is available', async () => {
  const { scheduler, raft, handOvers } = lead([MOVE], 'frozen')
  raft.canElect = false
  await scheduler.run({ untilMs: 3_450 })
  raft.canElect = true
  await scheduler.run({ untilMs: 9_000 })
  assert.deepEqual(handOvers, [3_500])
})

for (const [state, expected] of [
  ['frozen', [2_100, 6_400]],
  ['sending', []],
] as const) {
  test(`the leader of ${state} slots ${expected.length > 0 ? 'transfers' : 'keeps'} leadership if the target does not reply`, async () => {
    const { scheduler, service, handOvers, fails, clusterCommands } = lead([MOVE], state)
    // The node is still the leader, so it retries with a longer timeout.
    await scheduler.run({ untilMs: 2_200 })
    for (const fail of fails.splice(0)) fail()
    await scheduler.run({ untilMs: 9_000 })
    assert.deepEqual([handOvers, clusterCommands], [expected, []])
    service.stop()
  })
}

test('the leader keeps its leadership while the group that it waits for is slow but reachable', async () => {
  for (const state of ['frozen', 'gone'] as const) {
    let isReachable = true
    const { scheduler, handOvers } = lead([MOVE], state, () => isReachable)
    await scheduler.run({ untilMs: 7_950 })
    isReachable = false
    await scheduler.run({ untilMs: 9_000 })
    assert.deepEqual(handOvers, [8_000])
  }
})
