import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { type GroupId, makeGroupId, SLOT_COUNT } from '../../base/ids.ts'
import {
  type Catalog,
  type Decision,
  decodeCatalog,
  encodeCatalog,
  groupOfSlot,
  shareSlots,
} from './catalog.ts'
import { cancelMove, endMove, moveSlots, rebalance } from './placement.ts'

function catalogOf(groups: number): Catalog {
  return {
    clusterId: 'c',
    replicationFactor: 3,
    nextReplicaId: 2,
    nodes: [],
    groups: shareSlots(
      Array.from({ length: groups }, (_, at) => makeGroupId(at + 1)),
      [],
    ),
    configuration: 1,
    moves: [],
    nextMove: 1,
    nextGroup: groups + 1,
    displacedTokens: [],
  }
}

function placed(result: Decision): Catalog {
  return 'catalog' in result ? result.catalog : assert.fail(result.refusal)
}

function refusal(result: Decision): string {
  return 'refusal' in result ? result.refusal : assert.fail('expected a refusal')
}

function finishAll(catalog: Catalog): Catalog {
  return catalog.moves.reduce((next, { number }) => endMove(next, number, true), catalog)
}

function countsOf(catalog: Catalog): readonly number[] {
  return catalog.groups.map(({ slots }) => slots.reduce((sum, [first, last]) => sum + last - first + 1, 0))
}

const two = makeGroupId(2)

test('slots keep their owner until the move is done, which increments the configuration number', () => {
  const asked = placed(moveSlots(catalogOf(3), 5_000, 5_999, two))
  assert.deepEqual(
    asked.moves.map(({ number, first, last, from }) => [number, first, last, from]),
    [[1, 5_000, 5_460, 1]],
    'slots that group 2 already owns do not move',
  )
  assert.equal(groupOfSlot(asked, 5_000), 1)
  const done = endMove(asked, 1, true)
  assert.equal(groupOfSlot(done, 5_000), 2)
  assert.deepEqual([done.configuration, done.moves, done.nextMove], [2, [], 2])
  assert.equal(endMove(done, 1, true), done, 'a repeated end changes nothing')
  assert.deepEqual(decodeCatalog(encodeCatalog(done)), done)
})

test('a large range is split into bounded moves with one source each', () => {
  const asked = placed(moveSlots(catalogOf(3), 0, SLOT_COUNT - 1, makeGroupId(3)))
  assert.ok(asked.moves.every(({ first, last, from, to }) => last - first < 512 && from !== to))
  assert.equal(
    asked.moves.reduce((sum, { first, last }) => sum + last - first + 1, 0),
    10_923,
  )
  assert.deepEqual(countsOf(finishAll(asked)), [0, 0, SLOT_COUNT])
})

test('an invalid move is rejected entirely, with the reason', () => {
  const catalog = catalogOf(2)
  assert.match(refusal(moveSlots(catalog, 0, SLOT_COUNT, two)), /numbered from 0 to 16383/)
  assert.match(refusal(moveSlots(catalog, 7, 6, two)), /not a valid slot range/)
  assert.match(refusal(moveSlots(catalog, 0, 1, makeGroupId(9))), /the data groups are 1, 2/)
  const busy = placed(moveSlots(catalog, 100, 200, two))
  assert.match(refusal(moveSlots(busy, 200, 300, two)), /already moving to group 2 \(move 1\)/)
  assert.match(refusal(cancelMove(busy, 9)), /not in progress/)
})

test('a cancelled move leaves the slots in place, and its number is not reused', () => {
  const cancelled = placed(cancelMove(placed(moveSlots(catalogOf(2), 100, 200, two)), 1))
  assert.equal(cancelled.moves[0]?.isCancelled, true)
  const ended = endMove(cancelled, 1, false)
  assert.equal(groupOfSlot(ended, 100), 1)
  assert.deepEqual([ended.configuration, ended.nextMove], [1, 2])
})

test('rebalancing is even, minimal and deterministic', () => {
  const steps = fc.array(fc.tuple(fc.nat(SLOT_COUNT - 1), fc.nat(4_000), fc.integer({ min: 1, max: 6 })), {
    maxLength: 6,
  })
  const property = fc.property(
    fc.integer({ min: 1, max: 6 }),
    steps,
    fc.boolean(),
    (groups, moved, areDone) => {
      let catalog = catalogOf(groups)
      for (const [first, length, group] of moved) {
        const to = makeGroupId(Math.min(group, groups))
        const result = moveSlots(catalog, first, Math.min(first + length, SLOT_COUNT - 1), to)
        if ('catalog' in result) catalog = areDone ? finishAll(result.catalog) : result.catalog
      }
      const before = finishAll(catalog)
      const balanced = placed(rebalance(catalog))
      assert.deepEqual(placed(rebalance(structuredClone(catalog))), balanced)
      const after = finishAll(balanced)
      const counts = countsOf(after)
      const isFixed = (slot: number): boolean =>
        catalog.moves.some(({ first, last }) => slot >= first && slot <= last)
      // Rebalancing does not change moves in progress, so they may prevent an even result.
      if (catalog.moves.length === 0) assert.ok(Math.max(...counts) - Math.min(...counts) <= 1, counts.join())
      const share = Math.floor(SLOT_COUNT / groups)
      const surplus = countsOf(before).reduce((sum, count) => sum + Math.max(0, count - share), 0)
      let changed = 0
      for (let slot = 0; slot < SLOT_COUNT; slot++) {
        const owner: GroupId | null = groupOfSlot(after, slot)
        assert.notEqual(owner, null)
        if (owner === groupOfSlot(before, slot)) continue
        changed += 1
        assert.ok(!isFixed(slot))
      }
      assert.ok(changed <= surplus, `${changed} slots moved for a surplus of ${surplus}`)
      if (catalog.moves.length === 0)
        assert.deepEqual(placed(rebalance(after)), after, 'nothing is left to do')
    },
  )
  fc.assert(property, { seed: 20261217, numRuns: 60 })
})
