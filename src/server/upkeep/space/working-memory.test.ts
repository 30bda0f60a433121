import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { holdRequest, holdValues, MEMORY_COSTS } from '../../../base/memory-lease.ts'
import type { Timer } from '../../../env/clock.ts'
import { WorkingMemory } from './working-memory.ts'

const MIB = 2 ** 20

/** Sizes are in MiB. Calls may use 100 together, and one alone 120. */
function createWorld() {
  const now = { ms: 0, available: 164, garbage: 0, cached: 0, cachedSmall: 0, heap: 0, heapGarbage: 0 }
  const timers = new Set<() => void>()
  const setTimer = (_: number, run: () => void): Timer => {
    timers.add(run)
    return { cancel: () => void timers.delete(run) }
  }
  const leases = new WorkingMemory({
    clock: { monotonicMs: () => now.ms, setTimer },
    shrinkCaches: (which) => {
      Object.assign(now, { garbage: now.garbage + now.cached, cached: 0 })
      if (which === 'all') Object.assign(now, { garbage: now.garbage + now.cachedSmall, cachedSmall: 0 })
    },
    memory: {
      measure: () => ({
        limitBytes: 512 * MIB,
        availableBytes: (now.available - now.garbage - now.cached - now.cachedSmall) * MIB,
        isCgroup: true,
      }),
      collectGarbage: () => Object.assign(now, { garbage: 0, heapGarbage: 0 }),
      measureHeap: () => ({ limitBytes: 250 * MIB, usedBytes: (now.heap + now.heapGarbage) * MIB }),
    },
  })
  const start = (mib: number, lease = leases.open(MEMORY_COSTS.grpc)) => {
    const wait = lease.hold('part', mib * MIB)
    const call = { lease, state: wait === null ? 'running' : 'waiting' }
    void wait?.then(() => 'running', String).then((state) => Object.assign(call, { state }))
    return call
  }
  const pass = async (ms = 2_000): Promise<void> => {
    for (const endMs = now.ms + ms; now.ms < endMs; now.ms += 100) {
      const due = [...timers]
      for (const run of due) if (timers.delete(run)) run()
      await setImmediate()
    }
  }
  return { now, leases, start, pass }
}

test('calls that do not fit together run in the order of their arrival', async () => {
  const { start, pass } = createWorld()
  const calls = [start(60), start(95), start(10)]
  for (const [at, { lease }] of calls.entries()) {
    await pass()
    assert.deepEqual(
      calls.map(({ state }) => state),
      calls.map((_, other) => (other <= at ? 'running' : 'waiting')),
    )
    lease.release()
  }
})

test('a call is refused only if it does not fit alone and after a garbage collection', async () => {
  const { now, start, pass } = createWorld()
  now.garbage = 80
  const [large, fitting] = [start(121), start(120)]
  await pass()
  assert.match(large.state, /memoryExhausted: the call is too large.*121 MiB.*120 MiB/)
  assert.equal(fitting.state, 'running')
})

test('cached values are evicted for a call that needs their memory', async () => {
  const { now, start, pass } = createWorld()
  now.cached = 50
  start(10).lease.release()
  await pass()
  assert.equal(now.cached, 50)
  const call = start(100)
  await pass()
  assert.deepEqual([call.state, now.cached], ['running', 0])
})

test('the garbage of replication is collected within the turn that causes it', () => {
  const { now, leases } = createWorld()
  leases.measure()
  for (let frame = 0; frame < 50; frame++) {
    now.garbage += 4
    leases.charge(4 * MIB)
    assert(now.garbage < 40)
  }
})

test('a call waits up to ten seconds for the memory that replicated writes use', async () => {
  for (const [seconds, expected] of [
    [5, /running/],
    [12, /at present/],
  ] as const) {
    const { now, leases, start, pass } = createWorld()
    now.available = 60
    const call = start(45)
    for (let step = 0; step < 2 * seconds; step++) {
      leases.charge(4 * MIB)
      await pass(500)
    }
    now.available = 164
    await pass()
    assert.match(call.state, expected)
  }
})

test('within the reserve a small call runs, and one of ordinary size may retry', async () => {
  const { now, start, pass } = createWorld()
  now.available = 20
  const [ordinary, small] = [start(30), start(4)]
  await pass()
  assert.match(ordinary.state, /no memory for the call at present/)
  assert.equal(small.state, 'running')
})

test('neither calls that both grow, nor a stalled or cancelled call, block the queue', async () => {
  const { start, pass } = createWorld()
  const [older, younger] = [start(50), start(50)]
  const [second, first, cancelled] = [start(90, younger.lease), start(90, older.lease), start(90)]
  cancelled.lease.release()
  await pass()
  assert.deepEqual([first.state, second.state], ['running', 'waiting'])
  assert.match(cancelled.state, /^cancelled/)
  await pass(10_000)
  assert.equal(second.state, 'running')
})

test('the offers to concurrent reads leave half of the memory', () => {
  const { start } = createWorld()
  const offers = Array.from({ length: 100 }, () => start(0).lease.offer('result'))
  assert.equal(offers[0], 25 * MIB)
  assert(offers.reduce((sum, bytes) => sum + bytes) <= 50 * MIB)
})

test('a call that can never fit does not wait for running calls', async () => {
  const { start, pass } = createWorld()
  const [, large, small] = [start(10), start(200), start(10)]
  await pass()
  assert.match(large.state, /too large/)
  assert.equal(small.state, 'running')
})

test('a read waits neither for the lease of its own request nor behind the calls that wait for that', async () => {
  const { leases, start, pass } = createWorld()
  const lease = leases.open(MEMORY_COSTS.rest)
  assert.equal(holdRequest(lease, 2 * MIB), null)
  for (const part of ['parsed', 'values'] as const) assert.equal(holdValues(lease, 100_000, part), null)
  const [other, read] = [start(60), start(90, leases.open(MEMORY_COSTS.keys))]
  await pass()
  assert.deepEqual([other.state, read.state], ['waiting', 'running'])
})

test('apply does not wait for leases, collects garbage, and continues after a timeout', async () => {
  const { now, leases, start, pass } = createWorld()
  start(100)
  assert.equal(leases.untilAvailable(90 * MIB), null)
  now.garbage = 50
  await Promise.all([leases.untilAvailable(90 * MIB), pass()])
  assert.equal(now.garbage, 0)
  await Promise.all([leases.untilAvailable(200 * MIB) ?? assert.fail(), pass()])
})

test('the memory of a command that is being applied does not get the next one refused', async () => {
  const { now, leases, pass } = createWorld()
  leases.measure()
  assert.equal(leases.commandBytesMax(), 100 * MIB)
  now.available = 72
  leases.charge(24 * MIB)
  assert.deepEqual([leases.entryBytesMax(), leases.commandBytesMax()], [40 * MIB, 64 * MIB])
  await pass()
  assert.equal(leases.commandBytesMax(), 40 * MIB)
})

test('the whole cache yields to a moderate call, but not to an oversized one', async () => {
  const { now, start, pass } = createWorld()
  Object.assign(now, { available: 110, cachedSmall: 32 })
  const oversized = start(200)
  await pass()
  assert.match(oversized.state, /too large/)
  assert.equal(now.cachedSmall, 32)
  const moderate = start(60)
  await pass()
  assert.equal(moderate.state, 'running')
})

test('the largest call of the last ten seconds is reported, up to 80 MiB', async () => {
  const { leases, start, pass } = createWorld()
  start(95).lease.release()
  await pass(6_000)
  start(30).lease.release()
  for (const mib of [80, 30, 0]) {
    assert.equal(leases.recentCallBytes, mib * MIB)
    await pass(6_000)
  }
})

test('a call that does not fit alone is granted its minimum, after the views have freed their caches', async () => {
  const { now, leases, pass } = createWorld()
  now.available = 100
  leases.reclaimViews = async () => {
    for (let turn = 0; turn < 4; turn++) await setImmediate()
    now.available = 164
  }
  await Promise.all([leases.open(MEMORY_COSTS.embedded).hold('part', 220 * MIB, 110 * MIB), pass()])
  assert.equal(leases.usage.leasedBytes, 110 * MIB)
})

test('a small heap makes calls take turns, and only a full heap refuses them', async () => {
  const { now, start, pass } = createWorld()
  Object.assign(now, { heap: 190, heapGarbage: 30 })
  const [first, second] = [start(40), start(40)]
  await pass()
  assert.deepEqual([first.state, second.state], ['running', 'waiting'])
  now.heap = 210
  first.lease.release()
  await pass()
  assert.equal(second.state, 'waiting')
  await pass(10_000)
  assert.match(second.state, /at present: the JavaScript heap holds 210 of at most 250 MiB/)
})

test('reports leased and waiting bytes', () => {
  const { leases, start } = createWorld()
  for (const mib of [60, 50, 20]) start(mib)
  assert.deepEqual(leases.usage, { leasedBytes: 60 * MIB, waitingBytes: 70 * MIB, limitBytes: 100 * MIB })
})

test('random calls keep the accounts balanced and leave nothing leased (seed 1)', async () => {
  const { leases, pass } = createWorld()
  const random = createSimRandom(1)
  const open = () => leases.open(random.pick([MEMORY_COSTS.grpc, MEMORY_COSTS.keys]))
  const calls = Array.from({ length: 5 }, open)
  const waits: unknown[] = []
  for (let step = 0; step < 2_000; step++) {
    const [lease, part] = [random.pick(calls), random.below(3)]
    if (random.chance(0.5)) waits.push(Promise.allSettled([lease.hold(part, random.below(200 * MIB) / 3)]))
    else if (random.chance(0.3)) lease.offer(part)
    else if (random.chance(0.4)) lease.free(part)
    else calls.splice(calls.indexOf(lease), 1, open())[0]?.release()
    await pass(100)
    assert.equal(
      leases.usage.leasedBytes,
      calls.reduce((sum, call) => sum + call.heldBeside(null), 0),
    )
  }
  for (const call of calls) call.release()
  await Promise.all(waits)
  assert.deepEqual([leases.usage.leasedBytes, leases.usage.waitingBytes], [0, 0])
})

test('a call lends its lease to its own read, and continues when the borrowers have ended', async () => {
  const { leases, start, pass } = createWorld()
  const [commit, other] = [start(80), start(60)]
  const reply = Promise.withResolvers<string>()
  const outcome: string[] = []
  void commit.lease.lendTo(reply.promise).then((result) => outcome.push(result))
  const read = start(90, leases.open(MEMORY_COSTS.keys))
  await pass(200)
  assert.deepEqual([read.state, other.state], ['running', 'waiting'])
  reply.resolve('checked')
  await pass(200)
  const late = start(90, leases.open(MEMORY_COSTS.keys))
  assert.deepEqual(outcome, [], 'the lender and its borrower use the same memory')
  read.lease.release()
  await pass(200)
  assert.deepEqual([outcome, late.state, other.state], [['checked'], 'waiting', 'waiting'])
})

test('a stalled borrower does not block its lender, and a failed read reaches it', async () => {
  const { leases, start, pass } = createWorld()
  const reply = Promise.withResolvers<void>()
  const failure = assert.rejects(start(80).lease.lendTo(reply.promise), /no leader/)
  const read = start(90, leases.open(MEMORY_COSTS.keys))
  await pass(200)
  assert.equal(read.state, 'running')
  reply.reject(new Error('no leader'))
  await Promise.all([failure, pass(11_000)])
})

test('a compaction waits for running calls, and later calls wait for the compaction instead of being refused', async () => {
  const { leases, start, pass } = createWorld()
  const running = start(90)
  const releases: (() => void)[] = []
  void leases.reserve(100 * MIB).then((release) => releases.push(release))
  await pass(200)
  assert.equal(releases.length, 0)
  running.lease.release()
  await pass()
  const [small, large] = [start(10), start(90)]
  small.lease.release()
  await pass(20_000)
  assert.deepEqual([small.state, large.state], ['running', 'waiting'])
  assert(leases.deletionBytesMax() <= 64 * MIB)
  releases[0]?.()
  await pass()
  assert.equal(large.state, 'running')
})

test('the lease of a call with many values counts while a busy host delays it', async () => {
  const { leases, start, pass } = createWorld()
  const slow = leases.open(MEMORY_COSTS.rest)
  assert.equal(holdValues(slow, 500_000), null)
  const next = start(60)
  await pass(30_000)
  assert.equal(next.state, 'waiting')
  slow.release()
  await pass()
  assert.equal(next.state, 'running')
})

test('a stalled upload that completes waits for the call that was granted its memory', async () => {
  const { leases, start, pass } = createWorld()
  const upload = leases.open(MEMORY_COSTS.grpc)
  assert.equal(holdRequest(upload, 7 * MIB), null)
  const next = start(90)
  await pass(11_000)
  assert.equal(next.state, 'running')
  let isAdmitted = false
  void Promise.resolve(holdRequest(upload, 7 * MIB)).then(() => {
    isAdmitted = true
  })
  await pass()
  assert.equal(isAdmitted, false)
  next.lease.release()
  await pass()
  assert.equal(isAdmitted, true)
})

test('the front of a commit queue waits neither for the calls behind it, nor for older waits', async () => {
  const { leases, start, pass } = createWorld()
  const older = leases.open(MEMORY_COSTS.grpc)
  const [front, behind] = [start(20), start(70)]
  const never = new Promise(() => {})
  for (const { lease } of [front, behind]) lease.markQueued(never)
  front.lease.markAwaited(never)
  const calls = [start(60, older), start(50, front.lease)]
  await pass()
  assert.deepEqual(
    calls.map(({ state }) => state),
    ['waiting', 'running'],
  )
})
