import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { fakeRaft } from '../../../test/support/fake-raft.ts'
import { emptyStore, ManualClock } from '../../../test/support/replica-helpers.ts'
import { createTinyMachine, partitionOf, type TinyCommand } from '../../../test/support/tiny-machine.ts'
import { type LogIndex, makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import { type MemoryLeases, UNLIMITED_LEASES } from '../../base/memory-lease.ts'
import { CopyLimit } from '../memory/copy-limit.ts'
import { ReadMemory } from '../memory/read-memory.ts'
import { ImmediateReads } from './immediate-reads.ts'

async function makeWorld(value = 'v', leases: MemoryLeases = UNLIMITED_LEASES) {
  const world = { granted: makeLogIndex(1) as LogIndex | null, clock: new ManualClock() }
  const store = emptyStore(await createMemoryEngineStore().open('e'))
  const fetched = await store.fetch(['a'], [])
  store.write([{ partition: partitionOf('a'), key: 'a', value }], false, fetched, 1)
  store.finishEntry({ term: makeTerm(1), index: makeLogIndex(1) }, 1, 1, Uint8Array.of(1))
  const raft = fakeRaft({ soleReadIndex: () => world.granted })
  const tiny = createTinyMachine()
  // The copy limit applies from the second lookup of a read on.
  const query: typeof tiny.query = (view, command, context) => {
    tiny.query(view, command, context)
    return tiny.query(view, command, context)
  }
  const copyLimit = new CopyLimit(new ReadMemory(leases))
  const reads = new ImmediateReads<TinyCommand, string>(
    raft,
    { ...tiny, query },
    store,
    world.clock,
    copyLimit,
  )
  return Object.assign(world, { reads })
}

const GET: TinyCommand = { kind: 'get', key: 'a' }

test('answers from memory once all committed entries are applied', async () => {
  const { reads } = await makeWorld()
  assert(reads.begin())
  assert.equal(reads.read(GET), 'v')
})

test('immediate reads are available only on a sole voter that has applied all committed entries', async () => {
  const world = await makeWorld()
  world.granted = null
  assert.equal(world.reads.begin(), false)
  world.granted = makeLogIndex(2)
  assert.equal(world.reads.begin(), false)
})

test('declines a read that misses the cache, waits for logical time, is long, or throws', async () => {
  const { reads, clock } = await makeWorld()
  clock.wall = 5_000
  assert(reads.begin())
  assert.equal(reads.read({ kind: 'get', key: 'cold' }), undefined)
  assert.equal(reads.read({ kind: 'after', timeMs: 4_000 }), undefined)
  assert.equal(reads.read({ kind: 'tour', prefix: 'a', timeMs: 0 }), undefined)
  assert.equal(reads.read({ kind: 'throw' }), undefined)
})

test('stops when the time slice of an event loop turn is used up, and resumes in the next turn', async () => {
  const { reads, clock } = await makeWorld()
  clock.stepMs = 3
  assert(reads.begin())
  let answered = 0
  while (reads.read(GET) !== undefined) {
    answered += 1
    assert(answered < 1_000)
  }
  assert(answered > 100)
  assert.equal(reads.begin(), false)
  clock.endTurn()
  assert(reads.begin())
  assert.equal(reads.read(GET), 'v')
})

test('cheap reads do not use up the time slice, but expensive reads after them do', async () => {
  const { reads, clock } = await makeWorld()
  clock.stepMs = 0.5
  assert(reads.begin())
  for (let read = 0; read < 2_000; read++) assert.equal(reads.read(GET), 'v')
  clock.stepMs = 3
  for (let answered = 0; reads.read(GET) !== undefined; answered++) assert(answered < 200)
})

test('answers a read of several MiB and reports its copies, unless it exceeds the copy limit', async () => {
  const value = 'v'.repeat(2 ** 21)
  let [offeredBytes, chargedBytes] = [2 ** 25, 0]
  const { reads } = await makeWorld(value, {
    open: (costs) => ({ ...UNLIMITED_LEASES.open(costs), offer: () => offeredBytes }),
    charge: (bytes) => {
      chargedBytes += bytes
    },
  })
  assert(reads.begin())
  assert.equal(reads.read(GET)?.length, value.length)
  assert(chargedBytes >= 2 * value.length)
  offeredBytes = 0
  assert.equal(reads.read(GET), undefined)
})
