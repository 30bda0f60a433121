import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FIRST_BUCKET_SLOT, slotOfShard } from '../../base/buckets.ts'
import { makeGroupId } from '../../base/ids.ts'
import {
  type Catalog,
  type Decision,
  encodeCatalog,
  groupOfSlot,
  type NodeFacts,
  soleGroup,
} from './catalog.ts'
import { addGroup, groupBootstrapped, groupMade, isEmptied, removeGroup } from './groups.ts'
import { found } from './members.ts'
import { assignBuckets, endMove, moveBuckets, moveSlots, rebalance } from './placement.ts'

const [ONE, TWO] = [makeGroupId(1), makeGroupId(2)]
const SINGLE = found('cluster', { nodeId: 'n1' } as NodeFacts, [ONE])

function accepted(decision: Decision): Catalog {
  return 'refusal' in decision ? assert.fail(decision.refusal) : decision.catalog
}

function finished(catalog: Catalog): Catalog {
  return catalog.moves.reduce((next, { number }) => endMove(next, number, true), catalog)
}

function grown(catalog: Catalog): Catalog {
  const group = makeGroupId(catalog.nextGroup)
  return groupBootstrapped(groupMade(accepted(addGroup(catalog, [], group)), group), group)
}

const counts = ({ groups }: Catalog): number[] => groups.map(({ buckets = [] }) => buckets.length)

test('the slot of a sharded table depends only on the shard number, even if its ID contains a hash tag', () => {
  assert.equal(slotOfShard('\0\0\x01\0\0\0\0\x02\0\0'), 20_480)
  assert.equal(slotOfShard('\0\0\x01\0\0{a}\0\x0f'), 20_495)
})

test('a cluster without sharded tables has no buckets, also after a rebalance', () => {
  const catalog = finished(accepted(rebalance(grown(SINGLE))))
  assert.doesNotMatch(encodeCatalog(catalog), /bucket/)
  assert.equal(groupOfSlot(catalog, FIRST_BUCKET_SLOT), null)
  assert.match(JSON.stringify(moveBuckets(catalog, 0, 0, TWO)), /no sharded table/)
})

test('the buckets are assigned once, evenly, to the groups that can take slots', () => {
  const before = accepted(addGroup(accepted(removeGroup(grown(grown(grown(SINGLE))), TWO)), [], 99))
  const catalog = assignBuckets(before)
  assert.deepEqual(counts(catalog), [6, 0, 5, 5, 0])
  assert.equal(catalog.configuration, before.configuration)
  assert.equal(assignBuckets(catalog), catalog)
})

test('a rebalance moves the fewest buckets, one per move, and can leave the key slots', () => {
  let catalog = assignBuckets(SINGLE)
  for (let groups = 2; groups <= 18; groups++) {
    const planned = accepted(rebalance(grown(catalog), true))
    assert.equal(planned.moves.length, Math.floor(16 / groups))
    assert.equal(accepted(rebalance(planned, true)), planned)
    assert.equal(soleGroup(planned), ONE)
    catalog = finished(planned)
    assert(Math.max(...counts(catalog)) - Math.min(...counts(catalog)) <= 1)
  }
})

test('buckets do not change the plan for key slots', () => {
  const plain = accepted(rebalance(grown(SINGLE)))
  const moving = accepted(moveBuckets(grown(assignBuckets(SINGLE)), 0, 2, TWO))
  const sharded = finished(accepted(rebalance(moving)))
  const slotsOf = ({ groups }: Catalog): unknown => groups.map(({ slots }) => slots)
  assert.deepEqual(slotsOf(sharded), slotsOf(finished(plain)))
  assert.deepEqual(counts(sharded), [8, 8])
  assert.equal(soleGroup(plain), null)
})

test('a removed group ends only after its last bucket has left, even if a move is aborted', () => {
  const leaving = accepted(removeGroup(assignBuckets(grown(SINGLE)), TWO))
  assert(!isEmptied({ ...leaving, moves: [] }, TWO))
  const emptied = finished(endMove(leaving, 1, false))
  assert.deepEqual(counts(emptied), [16, 0])
  assert(isEmptied(emptied, TWO))
})

test('a bucket move is idempotent, and refuses a bad range or a moving bucket', () => {
  const moving = accepted(moveBuckets(grown(assignBuckets(SINGLE)), 3, 4, TWO))
  assert.equal(accepted(moveBuckets(moving, 3, 4, TWO)), moving)
  assert.match(JSON.stringify(moveBuckets(moving, 0, 3, ONE)), /bucket 3 is already moving/)
  assert.match(JSON.stringify(moveBuckets(moving, 0, 16, TWO)), /from 0 to 15/)
  assert('refusal' in moveSlots(moving, FIRST_BUCKET_SLOT, FIRST_BUCKET_SLOT, TWO))
})
