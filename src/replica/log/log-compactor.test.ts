import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { fakeRaft } from '../../../test/support/fake-raft.ts'
import { createGatedEngine, settled } from '../../../test/support/gated-engine.ts'
import { emptyStore, ManualClock, recordingLogger } from '../../../test/support/replica-helpers.ts'
import { type Entry, type LogIndex, makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import { EngineFault } from '../../env/engine.ts'
import type { Raft, RaftStatus } from '../../raft/raft.ts'
import type { StateStore } from '../state/state-store.ts'
import type { GroupLogHistory } from './group-log-history.ts'
import { LogCompactor } from './log-compactor.ts'
import { LogHolds } from './log-holds.ts'
import type { Persister } from './persister.ts'

const MEMBERSHIP = { voters: [], votersOutgoing: [], learners: [], learnersNext: [] }

async function makeWorld(faultFor: (call: string) => EngineFault | null = () => null) {
  const events: string[] = []
  const lines: string[] = []
  const gated = createGatedEngine(await createMemoryEngineStore({ faultFor }).open('e'))
  const store = emptyStore(gated.engine, {}, { onFailure: () => events.push('store failed') })
  const world = {
    logBytes: 1_000,
    logEntries: 1,
    canCompact: true,
    isFirstOversized: false,
    ends: 0,
    neededAfter: null as LogIndex | null,
    heldAfter: null as LogIndex | null,
  }
  const raft = fakeRaft({
    get logBytes() {
      return world.logBytes
    },
    get logEntries() {
      return world.logEntries
    },
    get lastIndex() {
      return makeLogIndex(world.logEntries)
    },
    compactionPoint(upTo, keepBytes) {
      if (keepBytes === 0)
        return world.isFirstOversized || world.logEntries > 1
          ? { position: { index: upTo, term: makeTerm(1) }, membership: MEMBERSHIP }
          : null
      events.push(`cuttable to ${upTo}, keeping ${keepBytes}`)
      return world.canCompact
        ? { position: { index: upTo, term: makeTerm(1) }, membership: MEMBERSHIP }
        : null
    },
    bytesAfter: (index) => (index === 0 ? world.logBytes : 0),
    status: () => ({ firstIndex: 1 }) as RaftStatus,
    compact: (index) => events.push(`forget ${index}`),
  } as Partial<Raft>)
  const persister = { setBase: (position: { index: number }) => events.push(`base ${position.index}`) }
  const clock = new ManualClock()
  const options = { logBytesMax: 500, logKeepBytes: 100 }
  const holds = new LogHolds()
  holds.register('archive', () => world.heldAfter)
  holds.register('snapshot', () => world.neededAfter)
  const compactor = new LogCompactor(
    raft,
    store,
    persister as unknown as Persister,
    holds,
    options,
    { clock, logger: recordingLogger(lines) },
    () => {
      world.ends += 1
    },
  )
  return { events, lines, gated, store, world, clock, compactor }
}

function apply(store: StateStore): void {
  const { index } = store.applied.position
  store.write([], false, null, 0)
  store.finishEntry({ term: makeTerm(1), index: makeLogIndex(index + 1) }, 0, 1, Uint8Array.of(1))
}

test('a log within its limit is not compacted', async () => {
  const { compactor, world, events } = await makeWorld()
  world.logBytes = 500
  compactor.consider()
  await settled()
  assert.deepEqual(events, [])
})

test('a log of many small entries is compacted, unless they are on hold', async () => {
  const { compactor, store, world, events } = await makeWorld()
  Object.assign(world, { logBytes: 100, logEntries: 5_000, canCompact: false, heldAfter: 10 })
  for (let count = 0; count < 5_000; count++) apply(store)
  assert.equal(compactor.isDue, false)
  world.heldAfter = null
  compactor.consider()
  await compactor.stop()
  assert.deepEqual(events.slice(-2), ['base 3976', 'forget 3976'])
})

test('dropping the applied entries costs no engine sync while all of them are retained', async () => {
  const { compactor, store, world } = await makeWorld()
  apply(store)
  world.heldAfter = makeLogIndex(0)
  compactor.dropApplied()
  assert.equal(compactor.compactions, 0)
  world.heldAfter = makeLogIndex(1)
  compactor.dropApplied()
  assert.equal(compactor.compactions, 1)
})

test('the log is compacted only up to the persisted index, not the applied index', async () => {
  const { compactor, store, gated, events } = await makeWorld()
  apply(store)
  gated.isOpen = false
  compactor.consider()
  await settled()
  apply(store)
  apply(store)
  assert.deepEqual(events, [], 'the flush is not in the engine')
  await gated.release()
  assert.deepEqual(events, [], 'in the engine, and not yet durable')
  await gated.releaseAll()
  assert.deepEqual(events, ['cuttable to 1, keeping 100', 'base 1', 'forget 1'])
})

test('compactions run one at a time with a pause between, even if the log stays too large', async () => {
  const { compactor, store, events, world, clock } = await makeWorld()
  world.canCompact = false
  apply(store)
  for (let turn = 0; turn < 5; turn++) {
    compactor.consider()
    await settled()
  }
  assert.equal(events.length, 1)
  clock.monotonic += 1_001
  compactor.consider()
  await settled()
  assert.equal(events.length, 2)
  world.logBytes += 500
  compactor.consider()
  await settled()
  assert.equal(events.length, 3, 'the pause is skipped once the log has grown by its limit')
  assert.deepEqual(
    events.filter((event) => event.startsWith('forget')),
    [],
  )
})

test('entries that a snapshot recipient needs are retained, up to a limit', async () => {
  const { compactor, store, events, world } = await makeWorld()
  for (let entry = 0; entry < 5; entry++) apply(store)
  world.neededAfter = makeLogIndex(2)
  world.logBytes = 4_000
  compactor.consider()
  await settled()
  assert.deepEqual(events, [])
  compactor.shorten()
  await settled()
  assert.deepEqual(events, ['cuttable to 2, keeping 100', 'base 2', 'forget 2'])
  world.logBytes = 4_001
  await compactor.compactNow()
  assert.deepEqual(events.slice(3), ['cuttable to 5, keeping 100', 'base 5', 'forget 5'])
})

test('a log that outgrows a running compaction is full until the compaction ends', async () => {
  const { compactor, store, gated, world } = await makeWorld()
  apply(store)
  world.logBytes = 1_500
  assert.equal(compactor.isFull, false, 'the log is not full before a compaction has proved slow')
  gated.isOpen = false
  compactor.consider()
  await settled()
  assert.equal(compactor.isFull, true)
  world.logBytes = 1_499
  assert.equal(compactor.isFull, false)
  world.logBytes = 1_500
  await gated.releaseAll()
  assert.equal(compactor.isFull, false, 'entries that compaction cannot remove do not block writes')
  assert.equal(world.ends, 1, 'the end of the compaction is reported')
})

test('if the engine cannot persist, nothing is compacted and the store fails', async () => {
  const fault = new EngineFault('io', 'e', 'EIO')
  const { compactor, store, events, lines } = await makeWorld((call) => (call === 'persist' ? fault : null))
  apply(store)
  compactor.consider()
  await settled()
  await compactor.stop()
  assert.deepEqual(events, ['store failed'])
  assert.deepEqual(lines, ['log compaction failed'])
})

test('an entry larger than the log limit is compacted, and the entries after it are retained', async () => {
  const { compactor, store, events, world } = await makeWorld()
  Object.assign(world, { canCompact: false, isFirstOversized: true })
  apply(store)
  apply(store)
  await compactor.compactNow()
  assert.deepEqual(events, ['cuttable to 2, keeping 100', 'base 1', 'forget 1'])
})

test('a spill drops no committed entry that Raft has yet to hand out', async () => {
  const { store, clock } = await makeWorld()
  const [events, lines]: [string[], string[]] = [[], []]
  const raft = fakeRaft({
    logBytes: 1_000,
    commit: makeLogIndex(15),
    dispatchedIndex: makeLogIndex(10),
    status: () => ({ firstIndex: 1, persistedIndex: 15 }) as RaftStatus,
    entriesAfter: (_after, upTo) => [{ term: makeTerm(1), index: upTo } as Entry],
    membershipAt: () => MEMBERSHIP,
    applied: (index) => void events.push(`applied ${index}`),
    compact: (index) => void events.push(`forget ${index}`),
  })
  const history = { base: 0, pin: async () => true, save: async () => true } as unknown as GroupLogHistory
  const compactor = new LogCompactor(
    raft,
    store,
    { setBase: () => {} } as unknown as Persister,
    new LogHolds(),
    { logBytesMax: 500, logKeepBytes: 100 },
    { clock, logger: recordingLogger(lines), history },
    () => {},
  )
  compactor.considerSpilling()
  await compactor.stop()
  assert.deepEqual([events, lines], [['applied 10', 'forget 10'], []])
})
