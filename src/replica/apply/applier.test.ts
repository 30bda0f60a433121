import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { createGatedEngine, settled } from '../../../test/support/gated-engine.ts'
import { createMachineHost } from '../../../test/support/machine-host.ts'
import {
  commandEntry,
  emptyStore,
  INITIAL_APPLIED,
  ManualClock,
  rawEntry,
} from '../../../test/support/replica-helpers.ts'
import { createTinyMachine, type TinyCommand } from '../../../test/support/tiny-machine.ts'
import { StateHash } from '../../base/hash64.ts'
import { type Entry, EntryKind, makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import { type Engine, EngineFault } from '../../env/engine.ts'
import { commandSeed, encodePayload } from '../log/entry-payload.ts'
import { NO_MARKERS } from '../log/proposal-marker.ts'
import { APPLIED_KEY, decodeApplied } from '../state/engine-records.ts'
import type { StateStore } from '../state/state-store.ts'
import { StoredHash } from '../state/stored-hash.ts'
import { Applier, type LocalEntry } from './applier.ts'

const SEED = 20260105
const machine = createTinyMachine()

type Local = LocalEntry<TinyCommand, string>

function makeWorld(
  engine: Engine,
  limits: Parameters<typeof emptyStore>[1] = {},
  found?: Parameters<typeof emptyStore>[3],
) {
  const world = {
    clock: new ManualClock(),
    applied: [] as number[],
    checks: [] as [number, string][],
    failures: [] as unknown[],
    locals: new Map<number, Local>(),
    store: null as unknown as StateStore,
    applier: null as unknown as Applier<TinyCommand, string>,
    replies: [] as string[],
    /** Builds an entry as if this replica had proposed it. */
    propose(index: number, commands: readonly TinyCommand[], timeMs = index * 10): Entry {
      world.locals.set(index, {
        payload: { kind: 'commands', timeMs, seed: index, commands, marks: NO_MARKERS },
        onReply: (ordinal, reply) => world.replies.push(`${index}.${ordinal}: ${reply}`),
        onAbandoned: (ordinal) => world.replies.push(`${index}.${ordinal}…: abandoned`),
      })
      return commandEntry(index, commands, timeMs)
    },
  }
  const callbacks = {
    onFlushed: () => world.applier.run(),
    onFailure: (error: unknown) => world.failures.push(error),
  }
  world.store = emptyStore(engine, limits, callbacks, found)
  world.applier = new Applier(machine, world.store, world.clock, {
    takeLocal: ({ index }) => world.locals.get(index) ?? null,
    takeMarked: () => null,
    requireVersion: (version) => assert.equal(version, machine.version, 'an unknown version'),
    onApplied: (index) => world.applied.push(index),
    onCheck: (index, digest) => world.checks.push([index, digest]),
    onFailure: (error) => world.failures.push(error),
  })
  return world
}

async function openEngine(): Promise<Engine> {
  return createMemoryEngineStore().open('e')
}

const key = fc.constantFrom('a', 'b', 'ab', 'c')
const command: fc.Arbitrary<TinyCommand> = fc.oneof(
  fc.record({ kind: fc.constant('set' as const), key, value: fc.constantFrom('a', 'b', 'x', '') }),
  fc.record({ kind: fc.constant('append' as const), key, value: fc.constant('+') }),
  fc.record({ kind: fc.constantFrom('get' as const, 'delete' as const), key }),
  fc.record({ kind: fc.constant('follow' as const), key, value: fc.constantFrom('a', 'b') }),
  fc.record({
    kind: fc.constantFrom('list' as const, 'drop' as const),
    prefix: fc.constantFrom('a', 'b'),
    limit: fc.integer({ min: 1, max: 3 }),
  }),
  fc.record({ kind: fc.constantFrom('count' as const, 'time' as const) }),
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('clear' as const), key, value: fc.constant('c') }) },
)
const log = fc.array(fc.array(command, { minLength: 1, maxLength: 4 }), { minLength: 1, maxLength: 15 })

/**
 * Checks the state machine contract: regardless of what is cached and how slow the engine is, the replies and the state
 * match those of a model that holds all data in memory.
 */
test('uncached data, fetched in rounds, gives the same replies and state as cached data', async () => {
  await fc.assert(
    fc.asyncProperty(log, fc.boolean(), async (entries, isLate) => {
      const model = createMachineHost(machine)
      const gated = createGatedEngine(await openEngine(), false)
      gated.isLate = isLate
      // With no cache and a flush after every record, almost every read goes to the engine.
      const world = makeWorld(gated.engine, { cacheBytes: 0, flushRecords: 1 })
      const expected: string[] = []
      entries.forEach((commands, at) => {
        const index = at + 1
        world.applier.enqueue([world.propose(index, commands)])
        commands.forEach((one, ordinal) => {
          const context = {
            timeMs: index * 10,
            seed: commandSeed(index, ordinal),
            machineVersion: 1,
            scope: '',
          }
          expected.push(`${index}.${ordinal}: ${model.execute(one, context).reply}`)
        })
      })
      for (let step = 0; step < 2000 && world.applied.length < entries.length; step++) await gated.release()
      assert.deepEqual(world.failures, [])
      assert.deepEqual(world.replies, expected)
      assert.equal(world.store.digest(), digestOf(model.records()))
    }),
    { seed: SEED, numRuns: 120 },
  )
})

const BACKLOG_ENTRIES = 300

/** Applies a backlog in which each entry reads one key and `ranges` ranges. Returns the number of keys in each engine read. */
async function applyBacklog(ranges: number, limits: Parameters<typeof emptyStore>[1]): Promise<number[]> {
  const gated = createGatedEngine(await openEngine(), false)
  const reads: number[] = []
  const getMany: Engine['getMany'] = (keys) => {
    reads.push(keys.length)
    return gated.engine.getMany(keys)
  }
  const world = makeWorld({ ...gated.engine, getMany }, limits)
  const commandsOf = (at: number): TinyCommand[] => [
    { kind: 'append', key: `k${at}`, value: 'x' },
    ...Array.from({ length: ranges }, (_, range) => ({
      kind: 'list' as const,
      prefix: `p${at}:${range}`,
      limit: 1,
    })),
  ]
  world.applier.enqueue(
    Array.from({ length: BACKLOG_ENTRIES }, (_, at) => commandEntry(at + 1, commandsOf(at))),
  )
  for (let step = 0; step < 50 * BACKLOG_ENTRIES && world.applier.queuedEntries > 0; step++)
    await gated.release()
  assert.equal(world.applied.length, BACKLOG_ENTRIES)
  return reads
}

test('look-ahead serves a backlog with few engine reads', async () => {
  const reads = await applyBacklog(0, { cacheBytes: 2 ** 20, flushRecords: 1_000 })
  assert.ok(reads.length < BACKLOG_ENTRIES / 10, `${reads.length} engine reads`)
})

for (const ranges of [0, 1, 3])
  test(`look-ahead backs off if flushes discard its keys, with ${ranges} range reads between keys`, async () => {
    const reads = await applyBacklog(ranges, { cacheBytes: 0, flushRecords: 1 })
    const keys = reads.reduce((sum, count) => sum + count)
    assert.ok(keys < 10 * BACKLOG_ENTRIES, `${keys} keys were fetched`)
  })

/** The overlay is full after each command, so entries are flushed in parts and a crash can fall between two parts. */
test('after a restart, the rest of a partly flushed entry is applied exactly once', async () => {
  let parts = 0
  await fc.assert(
    fc.asyncProperty(log, fc.integer({ min: 0, max: 60 }), async (entries, steps) => {
      const model = createMachineHost(machine)
      entries.forEach((commands, at) => {
        commands.forEach((one, ordinal) => {
          const seed = commandSeed(at + 1, ordinal)
          model.execute(one, { timeMs: (at + 1) * 10, seed, machineVersion: 1, scope: '' })
        })
      })
      const engine = await openEngine()
      const gated = createGatedEngine(engine, false)
      const world = makeWorld(gated.engine, { cacheBytes: 0, overlayBytesMax: 1 })
      world.applier.enqueue(entries.map((commands, at) => commandEntry(at + 1, commands)))
      for (let step = 0; step < steps; step++) await gated.release()
      const [encoded = null] = await engine.getMany([APPLIED_KEY])
      const applied = encoded === null ? INITIAL_APPLIED : decodeApplied(encoded)
      if (applied.commandsAhead > 0) parts += 1
      const again = makeWorld(engine, {}, { applied, hash: await StoredHash.read(engine) })
      const { index } = applied.position
      again.applier.enqueue(
        entries.slice(index).map((commands, at) => commandEntry(index + at + 1, commands)),
      )
      for (let turn = 0; turn < 200 && again.store.applied.position.index < entries.length; turn++)
        await settled()
      assert.deepEqual([...world.failures, ...again.failures], [])
      assert.equal(again.store.digest(), digestOf(model.records()))
    }),
    { seed: SEED, numRuns: 300 },
  )
  assert.ok(parts > 30, `an entry was partly flushed ${parts} times`)
})

function digestOf(records: readonly { readonly key: string; readonly value: string }[]): string {
  const hash = new StateHash()
  for (const record of records) hash.add(machine.partitionOf(record.key), record.key, record.value)
  return hash.digest()
}

test('a follower that decodes the entry reaches the same state as the proposer', async () => {
  const commands: TinyCommand[] = [
    { kind: 'append', key: 'a', value: '1' },
    { kind: 'count' },
    { kind: 'append', key: 'a', value: '2' },
  ]
  const leader = makeWorld(await openEngine())
  const follower = makeWorld(await openEngine())
  leader.applier.enqueue([leader.propose(1, commands)])
  follower.applier.enqueue([commandEntry(1, commands)])
  await settled()
  assert.deepEqual(leader.replies, ['1.0: 1', '1.1: 1', '1.2: 12'])
  assert.equal(follower.store.digest(), leader.store.digest())
  assert.deepEqual(follower.replies, [])
})

test('apply pauses while an entry waits for data, and reads see no partial command', async () => {
  const gated = createGatedEngine(await openEngine(), false)
  const world = makeWorld(gated.engine)
  world.applier.enqueue([
    world.propose(1, [{ kind: 'append', key: 'a', value: '1' }]),
    world.propose(2, [{ kind: 'append', key: 'a', value: '2' }]),
  ])
  await settled()
  assert.deepEqual(world.replies, [])
  assert.equal(world.applier.queuedEntries, 2)
  await gated.releaseAll()
  assert.deepEqual(world.replies, ['1.0: 1', '2.0: 12'])
  assert.equal(world.applier.queuedEntries, 0)
})

test('apply yields to the event loop after each time slice and resumes at the next command', async () => {
  const world = makeWorld(await openEngine(), { flushRecords: 10_000 })
  world.clock.stepMs = 5
  const commands: TinyCommand[] = Array.from({ length: 100 }, () => ({ kind: 'time' as const }))
  world.applier.enqueue([world.propose(1, commands), world.propose(2, commands)])
  assert.equal(world.replies.length, 32)
  let slices = 1
  while (world.clock.runTimer()) slices += 1
  assert.equal(world.replies.length, 200)
  assert.equal(slices, 7)
  assert.deepEqual(world.applied, [1, 2])
})

test('apply yields to the event loop after a command with many writes', async () => {
  const world = makeWorld(await openEngine(), { flushRecords: 10_000 })
  const many: TinyCommand[] = Array.from({ length: 300 }, (_, at) => ({
    kind: 'set' as const,
    key: `k${at}`,
    value: 'v',
  }))
  world.applier.enqueue([world.propose(1, many)])
  for (let turn = 0; turn < 100; turn++) {
    await settled()
    world.clock.runTimer()
  }
  assert.equal(world.replies.length, 300)
  world.clock.stepMs = 5
  const drop = { kind: 'drop' as const, prefix: 'k', limit: 400 }
  world.applier.enqueue([world.propose(2, [drop, { kind: 'time' }, { kind: 'time' }])])
  await settled()
  await settled()
  assert.equal(world.replies.length, 301, 'the applier yields to the event loop after the command')
  world.clock.runTimer()
  assert.equal(world.replies.length, 303)
})

test("logical time never decreases, even if a new leader's timestamp is earlier", async () => {
  const world = makeWorld(await openEngine())
  world.applier.enqueue([
    world.propose(1, [{ kind: 'time' }], 500),
    world.propose(2, [{ kind: 'time' }], 300),
  ])
  assert.deepEqual(
    world.replies.map((reply) => reply.split(' ')[1]),
    ['500', '500'],
  )
  assert.equal(world.store.applied.timeMs, 500)
})

test('empty, check, membership and version entries are applied; a check reports the digest', async () => {
  const world = makeWorld(await openEngine())
  const membership = Uint8Array.of(7, 7)
  const check = encodePayload(machine, { kind: 'check', timeMs: 20 })
  const version = encodePayload(machine, { kind: 'version', timeMs: 30, machineVersion: 1 })
  world.applier.enqueue([
    rawEntry(1, EntryKind.empty, new Uint8Array(0)),
    world.propose(2, [{ kind: 'set', key: 'a', value: '1' }]),
    rawEntry(3, EntryKind.command, check),
    rawEntry(4, EntryKind.membership, membership),
    rawEntry(5, EntryKind.command, version),
  ])
  // Wait for a fetch: the first write of a key needs its old value.
  await settled()
  assert.deepEqual(world.failures, [])
  assert.deepEqual(world.applied, [1, 2, 3, 4, 5])
  assert.deepEqual(world.checks, [[3, digestOf([{ key: 'a', value: '1' }])]])
  assert.deepEqual([...world.store.applied.membership], [7, 7])
})

test('an unknown payload kind stops the replica instead of being skipped', async () => {
  const world = makeWorld(await openEngine())
  world.applier.enqueue([rawEntry(1, EntryKind.command, Uint8Array.of(99, 0, 0, 0, 0, 0, 0, 0, 0))])
  world.applier.enqueue([commandEntry(2, [{ kind: 'set', key: 'a', value: '1' }])])
  await settled()
  assert.match(String(world.failures[0]), /unknown payload kind 99/)
  assert.equal(world.failures.length, 1)
  assert.deepEqual(world.applied, [])
  assert.equal(world.store.applied.position.index, 0)
})

test('an unsupported state machine version stops the replica', async () => {
  const world = makeWorld(await openEngine())
  const version = encodePayload(machine, { kind: 'version', timeMs: 30, machineVersion: 2 })
  world.applier.enqueue([rawEntry(1, EntryKind.command, version)])
  assert.match(String(world.failures[0]), /an unknown version/)
  assert.equal(world.store.applied.position.index, 0)
})

test('a state machine exception stops the replica and abandons the rest of the entry', async () => {
  const world = makeWorld(await openEngine())
  world.applier.enqueue([world.propose(1, [{ kind: 'time' }, { kind: 'throw' }, { kind: 'time' }])])
  assert.match(String(world.failures[0]), /always throws/)
  assert.deepEqual(world.replies.slice(1), ['1.1…: abandoned'])
})

test('an engine failure stops the replica and is not returned as a reply', async () => {
  const fault = new EngineFault('io', 'e', 'EIO')
  const engines = createMemoryEngineStore({ faultFor: (call) => (call === 'getMany' ? fault : null) })
  const world = makeWorld(await engines.open('e'))
  world.applier.enqueue([world.propose(1, [{ kind: 'append', key: 'a', value: '1' }])])
  await settled()
  assert.deepEqual(world.failures, [fault])
  assert.deepEqual(world.replies, ['1.0…: abandoned'])
})

test('stopping during a fetch notifies the caller once and ignores the late result', async () => {
  const gated = createGatedEngine(await openEngine(), false)
  const world = makeWorld(gated.engine)
  world.applier.enqueue([world.propose(1, [{ kind: 'time' }, { kind: 'append', key: 'a', value: '1' }])])
  world.applier.stop()
  await gated.releaseAll()
  assert.deepEqual(world.replies.slice(1), ['1.1…: abandoned'])
  assert.deepEqual(world.applied, [])
  assert.deepEqual(world.failures, [])
})

test('a snapshot install abandons the current entry, and apply resumes after the snapshot', async () => {
  const gated = createGatedEngine(await openEngine(), true)
  const world = makeWorld(gated.engine)
  const epoch = world.store.allocateEpoch()
  gated.isOpen = false
  world.applier.enqueue([
    world.propose(1, [{ kind: 'time' }, { kind: 'append', key: 'a', value: '1' }]),
    world.propose(2, [{ kind: 'time' }]),
  ])
  world.applier.pause()
  const position = { term: makeTerm(1), index: makeLogIndex(7) }
  const applied = { ...world.store.applied, position, epochs: { data: epoch, meta: epoch } }
  const installing = world.store.install(applied, new StoredHash())
  await gated.releaseAll()
  await installing
  world.applier.enqueue([world.propose(8, [{ kind: 'append', key: 'a', value: '8' }])])
  assert.deepEqual(world.applied, [], 'nothing is applied before the applier is resumed')
  world.applier.resume()
  await settled()
  assert.deepEqual(world.failures, [])
  assert.deepEqual(world.applied, [8])
  assert.deepEqual(world.replies.slice(1), ['1.1…: abandoned', '8.0: 8'])
})

test('apply pauses while the store is full and resumes after a flush', async () => {
  const gated = createGatedEngine(await openEngine(), true)
  const world = makeWorld(gated.engine, { flushRecords: 2 })
  await world.store.fetch(['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i'], [])
  gated.isOpen = false
  const names = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i']
  world.applier.enqueue(
    names.map((name, at) => world.propose(at + 1, [{ kind: 'set', key: name, value: 'v' }])),
  )
  assert.deepEqual(world.applied, [1, 2, 3, 4, 5, 6])
  await gated.releaseAll()
  assert.deepEqual(world.applied, [1, 2, 3, 4, 5, 6, 7, 8, 9])
})

test('of the queued state checks, only the last and about one in a hundred compute a digest', async () => {
  const check = encodePayload(machine, { kind: 'check', timeMs: 20 })
  const checksAt = (from: number, to: number): Entry[] =>
    Array.from({ length: to - from + 1 }, (_, at) => rawEntry(from + at, EntryKind.command, check))
  const world = makeWorld(await openEngine())
  world.applier.enqueue(checksAt(1, 5))
  assert.deepEqual(
    world.checks.map(([index]) => index),
    [5],
  )
  // Checks that arrive one at a time, as in normal operation, are all computed.
  for (let index = 6; index <= 8; index++) world.applier.enqueue(checksAt(index, index))
  assert.deepEqual(
    world.checks.map(([index]) => index),
    [5, 6, 7, 8],
  )
  world.applier.enqueue(checksAt(9, 260))
  assert.deepEqual(
    world.checks.map(([index]) => index),
    [5, 6, 7, 8, 109, 210, 260],
  )
  assert.equal(world.applied.length, 260)
})
