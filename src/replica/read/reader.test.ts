import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { fakeRaft } from '../../../test/support/fake-raft.ts'
import { createGatedEngine, settled } from '../../../test/support/gated-engine.ts'
import { emptyStore, ManualClock, recordingLogger } from '../../../test/support/replica-helpers.ts'
import { createTinyMachine, partitionOf, type TinyCommand } from '../../../test/support/tiny-machine.ts'
import { makeReplicaId } from '../../base/ids.ts'
import { makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import { UNLIMITED_LEASES } from '../../base/memory-lease.ts'
import { type Engine, EngineFault } from '../../env/engine.ts'
import type { StateStore } from '../state/state-store.ts'
import { Reader } from './reader.ts'

const machine = createTinyMachine()

function makeWorld(engine: Engine, readsMax = 1_000, workingMemory = UNLIMITED_LEASES) {
  const world = {
    asked: [] as number[],
    canAsk: true,
    needTimes: 0,
    seeds: [] as number[],
    failures: [] as unknown[],
    lines: [] as string[],
    outcomes: [] as string[],
    clock: new ManualClock(),
    store: emptyStore(engine),
    reader: null as unknown as Reader<TinyCommand, string>,
    read(name: string, command: TinyCommand = { kind: 'get', key: 'a' }): boolean {
      return world.reader.add(command, {
        reply: (reply) => world.outcomes.push(`${name}: ${reply}`),
        fail: (failure) => world.outcomes.push(`${name}: ${failure.kind}`),
      })
    },
  }
  const raft = fakeRaft({
    leader: makeReplicaId(2),
    readIndex(context) {
      if (world.canAsk) world.asked.push(context)
      return world.canAsk
    },
  })
  const readerWorld = {
    clock: world.clock,
    logger: recordingLogger(world.lines),
    random: createSimRandom(1),
    space: { workingMemory },
  }
  const watched: typeof machine = {
    ...machine,
    readsOnlyMetadata: (command) => JSON.stringify(command).includes('"head"'),
    query: (view, command, context) => {
      world.seeds.push(context.seed)
      return machine.query(view, command, context)
    },
  }
  world.reader = new Reader(raft, watched, world.store, readerWorld, readsMax, {
    onFailure: (error) => world.failures.push(error),
    onNeedTime: () => {
      world.needTimes += 1
    },
  })
  return world
}

async function openEngine(): Promise<Engine> {
  return createMemoryEngineStore().open('e')
}

async function apply(store: StateStore, value: string | null, timeMs: number): Promise<void> {
  const { index } = store.applied.position
  const fetched = await store.fetch(['a'], [])
  const writes = value === null ? [] : [{ partition: partitionOf('a'), key: 'a', value }]
  store.write(writes, false, fetched, timeMs)
  store.finishEntry({ term: makeTerm(1), index: makeLogIndex(index + 1) }, timeMs, 1, Uint8Array.of(1))
}

test('reads in one event loop turn share a read index round, and one round is in flight at a time', async () => {
  const world = makeWorld(await openEngine())
  await apply(world.store, 'v', 1)
  for (const name of ['1', '2', '3']) world.read(name)
  world.reader.askRound()
  world.read('4')
  world.reader.askRound()
  assert.deepEqual(world.asked, [1])
  world.reader.settleRound(1, makeLogIndex(1))
  assert.deepEqual(world.outcomes, ['1: v', '2: v', '3: v'])
  assert.deepEqual(world.asked, [1, 2], 'the waiting read starts the next round')
  world.reader.settleRound(2, makeLogIndex(1))
  assert.equal(world.outcomes.at(-1), '4: v')
  assert.equal(world.reader.openReads, 0)
})

test('a granted read waits until its index is applied, and sees the state at that time', async () => {
  const world = makeWorld(await openEngine())
  await apply(world.store, 'old', 1)
  world.read('r')
  world.reader.askRound()
  world.reader.settleRound(1, makeLogIndex(3))
  await apply(world.store, 'newer', 2)
  world.reader.runGranted()
  assert.deepEqual(world.outcomes, [])
  await apply(world.store, 'newest', 3)
  world.reader.runGranted()
  assert.deepEqual(world.outcomes, ['r: newest'])
})

test('concurrent range reads are limited at the engine, and all are answered', async () => {
  const { engine } = createGatedEngine(await openEngine())
  let inFlight = 0
  let most = 0
  const counting: Engine = {
    ...engine,
    range: async (range) => {
      inFlight += 1
      most = Math.max(most, inFlight)
      await settled()
      inFlight -= 1
      return engine.range(range)
    },
  }
  const world = makeWorld(counting)
  await apply(world.store, 'v', 1)
  for (let read = 0; read < 100; read++)
    world.read(String(read), { kind: 'list', prefix: 'a', limit: 1 + (read % 50) })
  world.reader.askRound()
  world.reader.settleRound(1, makeLogIndex(1))
  while (world.reader.openReads > 0) await settled()
  assert.equal(world.outcomes.length, 100)
  assert.ok(most > 1 && most <= 16, `${most} at once`)
})

test('each read gets its own random seed, and keeps it when it is rerun', async () => {
  const world = makeWorld(await openEngine())
  for (let read = 0; read < 64; read++) world.read(String(read))
  world.reader.askRound()
  world.reader.settleRound(1, makeLogIndex(0))
  world.clock.endTurn()
  await settled()
  assert.equal(world.outcomes.length, 64)
  assert.equal(world.seeds.length, 2 * 64, 'every read ran again after a cache miss')
  assert.equal(new Set(world.seeds).size, 64)
  assert.equal(new Set(world.seeds.map((seed) => seed >>> 29)).size, 8, 'the seeds are spread evenly')
})

test('waiting rounds run in the order they were granted', async () => {
  const world = makeWorld(await openEngine())
  world.read('first')
  world.reader.askRound()
  world.reader.settleRound(1, makeLogIndex(1))
  world.read('second')
  world.reader.askRound()
  world.reader.settleRound(2, makeLogIndex(1))
  await apply(world.store, 'v', 1)
  world.reader.runGranted()
  assert.deepEqual(world.outcomes, ['first: v', 'second: v'])
})

test('reads fail immediately and once if there is no leader, their round is dropped or failAll is called', async () => {
  const world = makeWorld(await openEngine())
  world.canAsk = false
  world.read('no leader')
  world.reader.askRound()
  world.canAsk = true
  world.read('dropped')
  world.reader.askRound()
  world.reader.settleRound(2, null)
  world.read('failed')
  world.reader.askRound()
  world.read('waiting')
  world.reader.failAll({ kind: 'unhealthy', reason: 'stopping' })
  world.reader.settleRound(3, makeLogIndex(0))
  assert.deepEqual(world.outcomes.sort(), [
    'dropped: notLeader',
    'failed: unhealthy',
    'no leader: notLeader',
    'waiting: unhealthy',
  ])
  assert.equal(world.reader.openReads, 0)
})

test('cold data is fetched, and reads over the limit are rejected until earlier ones finish', async () => {
  const gated = createGatedEngine(await openEngine(), false)
  const world = makeWorld(gated.engine, 2)
  assert.equal(world.read('1'), true)
  assert.equal(world.read('2', { kind: 'list', prefix: 'a', limit: 5 }), true)
  assert.equal(world.read('3'), false)
  world.reader.askRound()
  world.reader.settleRound(1, makeLogIndex(0))
  world.clock.endTurn()
  await gated.releaseAll()
  assert.deepEqual(world.outcomes.sort(), ['1: nothing', '2: '])
  assert.equal(world.read('4'), true)
})

test('a metadata read does not wait for memory behind the reads of large values', async () => {
  const large = 'v'.repeat(3 * 2 ** 20)
  const { engine } = createGatedEngine(await openEngine())
  const getMany = async (keys: readonly string[]) => keys.map((key) => (key.endsWith('large') ? large : null))
  const neverGranted = new Promise<void>(() => {})
  const world = makeWorld({ ...engine, getMany }, 1_000, {
    ...UNLIMITED_LEASES,
    open: (costs) => ({
      ...UNLIMITED_LEASES.open(costs),
      offer: () => 0,
      hold: (_, bytes) => (bytes > 0 ? neverGranted : null),
    }),
  })
  const runRound = async (round: number) => {
    world.reader.askRound()
    world.reader.settleRound(round, makeLogIndex(0))
    world.clock.endTurn()
    await settled()
  }
  world.read('large', { kind: 'get', key: 'large' })
  await runRound(1)
  for (let read = 0; read < 20; read++) world.read('range', { kind: 'list', prefix: 'a', limit: 5 })
  world.read('value')
  world.read('batched', { kind: 'get', key: 'head' })
  world.read('alone', { kind: 'list', prefix: 'head', limit: 1 })
  await runRound(2)
  assert.deepEqual(world.outcomes.sort(), ['alone: ', 'batched: nothing'])
})

test('cache misses in one event loop turn share a few engine calls', async () => {
  const engine = await openEngine()
  const counted = { calls: 0, keys: 0 }
  const world = makeWorld({
    ...engine,
    getMany: (keys) => {
      counted.calls += 1
      counted.keys += keys.length
      return engine.getMany(keys)
    },
  })
  const names = Array.from({ length: 600 }, (_, at) => `${at}`)
  // The first turns establish that the values are small.
  for (let turn = 1; turn <= 8; turn++) {
    counted.calls = 0
    counted.keys = 0
    world.outcomes.length = 0
    for (const name of names) world.read(name, { kind: 'get', key: `turn ${turn} key ${name}` })
    world.read('again', { kind: 'get', key: `turn ${turn} key 0` })
    world.reader.askRound()
    world.reader.settleRound(turn, makeLogIndex(0))
    assert.equal(counted.calls, 0, 'not before the turn has ended')
    world.clock.endTurn()
    await settled()
    const expected = [...names, 'again'].map((name) => `${name}: nothing`)
    assert.deepEqual(world.outcomes.sort(), expected.sort())
  }
  // Three batches, each of which doubles its key count with every call.
  assert.equal(counted.calls, 12)
  assert(counted.keys >= 600 && counted.keys <= 601)
  assert.equal(world.reader.openReads, 0)
})

for (const isLate of [false, true]) {
  test(`a read sees a write that was applied and flushed during its fetch (read ${isLate ? 'late' : 'early'})`, async () => {
    const gated = createGatedEngine(await openEngine())
    const world = makeWorld(gated.engine)
    await apply(world.store, 'old', 1)
    // Pass the key's old value (absent) directly to the write, so that the cache does not learn it.
    const fetched = { ...(await world.store.fetch(['b'], [])), values: new Map([['c', null]]) }
    gated.isOpen = false
    gated.isLate = isLate
    world.read('c', { kind: 'get', key: 'c' })
    world.read('d', { kind: 'get', key: 'd' })
    world.reader.askRound()
    world.reader.settleRound(1, makeLogIndex(1))
    world.clock.endTurn()
    world.store.write([{ partition: partitionOf('c'), key: 'c', value: 'new' }], false, fetched, 2)
    world.store.finishEntry({ term: makeTerm(1), index: makeLogIndex(2) }, 2, 1, Uint8Array.of(1))
    world.store.flush()
    await gated.releaseAll()
    assert.deepEqual(world.outcomes.sort(), ['c: new', 'd: nothing'])
  })
}

test('a query that throws in the state machine fails without affecting the replica or other reads', async () => {
  const world = makeWorld(await openEngine())
  await apply(world.store, 'v', 1)
  world.read('good')
  world.read('poison', { kind: 'throw' })
  world.read('also good')
  world.reader.askRound()
  world.reader.settleRound(1, makeLogIndex(1))
  assert.deepEqual(world.outcomes, ['good: v', 'poison: unhealthy', 'also good: v'])
  assert.deepEqual(world.failures, [])
  assert.deepEqual(world.lines, ['a read failed'])
  assert.equal(world.reader.openReads, 0)
})

test('an engine failure is reported to the replica and fails the read', async () => {
  const fault = new EngineFault('corruption', 'e', 'bad block')
  const engines = createMemoryEngineStore({ faultFor: (call) => (call === 'getMany' ? fault : null) })
  const world = makeWorld(await engines.open('e'))
  world.read('r')
  world.reader.askRound()
  world.reader.settleRound(1, makeLogIndex(0))
  world.clock.endTurn()
  await settled()
  assert.deepEqual(world.outcomes, ['r: unhealthy'])
  assert.deepEqual(world.failures, [fault])
})

test('reads that wait for logical time request it once, and run when it is reached', async () => {
  const world = makeWorld(await openEngine())
  await apply(world.store, 'v', 100)
  for (const timeMs of [500, 700, 2_000]) world.read(`after ${timeMs}`, { kind: 'after', timeMs })
  world.reader.askRound()
  world.reader.settleRound(1, makeLogIndex(1))
  assert.deepEqual(world.outcomes, ['after 2000: not yet'], 'the clock has not reached it either')
  assert.equal(world.needTimes, 1)
  await apply(world.store, null, 600)
  world.reader.runGranted()
  assert.deepEqual(world.outcomes.slice(1), ['after 500: reached'])
  await apply(world.store, null, 800)
  world.reader.runGranted()
  assert.deepEqual(world.outcomes.slice(2), ['after 700: reached'])
  assert.equal(world.reader.openReads, 0)
})

test('a waiting read is rerun when the clock is set back', async () => {
  const world = makeWorld(await openEngine())
  await apply(world.store, 'v', 100)
  world.read('r', { kind: 'after', timeMs: 900 })
  world.reader.askRound()
  world.reader.settleRound(1, makeLogIndex(1))
  assert.equal(world.needTimes, 1)
  world.clock.wall = 300
  world.reader.timeAdvanced()
  assert.deepEqual(world.outcomes, ['r: not yet'])
})

test('waiting reads fail with notLeader if this replica cannot advance logical time', async () => {
  const world = makeWorld(await openEngine())
  world.read('r', { kind: 'after', timeMs: 900 })
  world.reader.askRound()
  world.reader.settleRound(1, makeLogIndex(0))
  world.reader.failUntilTime()
  assert.deepEqual(world.outcomes, ['r: notLeader'])
  world.read('again', { kind: 'after', timeMs: 900 })
  world.reader.askRound()
  world.reader.settleRound(2, makeLogIndex(0))
  assert.equal(world.needTimes, 2)
})

test('a large round of reads yields to the event loop between time slices', async () => {
  const world = makeWorld(await openEngine(), 10_000)
  await apply(world.store, 'v', 1)
  for (let count = 0; count < 1_000; count++) world.read(`${count}`)
  world.reader.askRound()
  world.clock.stepMs = 3
  world.reader.settleRound(1, makeLogIndex(1))
  assert(world.outcomes.length > 0 && world.outcomes.length < 1_000, `${world.outcomes.length} in one slice`)
  while (world.clock.runTimer());
  assert.equal(world.outcomes.length, 1_000)
  assert.equal(world.reader.openReads, 0)
})
