import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { createSimClock, WALL_START_MS } from '../../../sim/world/clock.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import { recordingLogger } from '../../../test/support/replica-helpers.ts'
import { makeReplicaId } from '../../base/ids.ts'
import { ClusterClock } from './cluster-clock.ts'

const YEAR_MS = 365 * 86_400_000

/** Offsets are relative to the true time. */
function makeNode(offsetMs: number) {
  const own = createSimClock(createScheduler(), { skewMs: offsetMs })
  let elapsedMs = 0
  const lines: string[] = []
  const clock = new ClusterClock(
    {
      wallMs: () => own.wallMs() + elapsedMs,
      monotonicMs: () => elapsedMs,
      setTimer: () => assert.fail(),
      endOfTurn: () => assert.fail(),
    },
    recordingLogger(lines),
  )
  return {
    own,
    clock,
    lines,
    offsetMs: () => clock.wallMs() - WALL_START_MS - elapsedMs,
    pass: (ms: number) => {
      elapsedMs += ms
    },
    /** The request takes `thereMs`, and the response `backMs`. */
    hear: (peer: number, peerOffsetMs: number, thereMs = 0, backMs = 0) => {
      const reading = { askedMs: elapsedMs, wallMs: WALL_START_MS + elapsedMs + thereMs + peerOffsetMs }
      elapsedMs += thereMs + backMs
      clock.hear(makeReplicaId(peer), reading)
    },
  }
}

const offset = fc.oneof(fc.integer({ min: -2_000, max: 2_000 }), fc.integer({ min: -YEAR_MS, max: YEAR_MS }))

test('a node uses its own clock, clamped to within half a second of the median', () => {
  fc.assert(
    fc.property(offset, fc.array(offset, { maxLength: 6 }), (own, peers) => {
      const node = makeNode(own)
      for (const [at, peer] of peers.entries()) node.hear(at + 1, peer)
      const all = [own, ...peers].sort((left, right) => left - right)
      // `earliest` and `latest` are equal unless the number of clocks is even.
      const [earliest, latest] = [peers.length >> 1, all.length >> 1].map((at) =>
        Math.min(Math.max(own, (all[at] as number) - 500), (all[at] as number) + 500),
      ) as [number, number]
      assert(node.offsetMs() >= earliest && node.offsetMs() <= latest)
    }),
  )
})

test('slow responses never adjust a correct clock', () => {
  const delay = fc.nat(10_000)
  fc.assert(
    fc.property(fc.array(fc.tuple(delay, delay), { maxLength: 6 }), (ways) => {
      const node = makeNode(0)
      for (const [at, [thereMs, backMs]] of ways.entries()) node.hear(at + 1, 0, thereMs, backMs)
      assert.equal(node.offsetMs(), 0)
      assert.deepEqual(node.lines, [])
    }),
  )
})

test('a clock jump is corrected at once, and its start and end are each logged once', () => {
  const node = makeNode(0)
  node.hear(1, 0)
  node.hear(2, 0)
  node.own.jump(YEAR_MS)
  assert.equal(node.offsetMs(), 500)
  assert.equal(node.clock.ownWallMs(), WALL_START_MS + YEAR_MS)
  node.hear(1, 0)
  node.hear(2, 0)
  node.own.jump(-YEAR_MS)
  node.hear(1, 0)
  assert.equal(node.offsetMs(), 0)
  assert.equal(node.lines.length, 2)
  assert.match(node.lines.join('\n'), /skew detected.*skew resolved/s)
})

test("a peer's clock counts towards the median until the peer is removed, even if all peers are silent", () => {
  const node = makeNode(0)
  node.hear(1, -YEAR_MS)
  node.pass(3_600_000)
  assert.equal(node.offsetMs(), 500 - YEAR_MS)
  node.clock.forget(makeReplicaId(1))
  assert.equal(node.offsetMs(), 0)
})

test('long-silent peers do not count towards the median', () => {
  const node = makeNode(0)
  for (const peer of [1, 2, 3, 4]) node.hear(peer, 0)
  node.pass(3_600_000)
  node.own.jump(YEAR_MS)
  node.hear(1, YEAR_MS)
  assert.equal(node.offsetMs(), YEAR_MS)
})

test('when two clocks diverge, the one that jumped is corrected, however long that lasts', () => {
  for (const byMs of [YEAR_MS, -YEAR_MS]) {
    const [steady, jumping] = [makeNode(0), makeNode(0)]
    for (const node of [steady, jumping]) node.hear(1, 0)
    jumping.own.jump(byMs)
    for (let pong = 0; pong < 100; pong++) {
      steady.hear(1, byMs, 250, 250)
      jumping.hear(1, 0, 250, 250)
    }
    assert.equal(steady.offsetMs(), 0)
    assert.equal(jumping.offsetMs(), Math.sign(byMs) * 750)
  }
})

test('after a forward clock jump, the time is uncertain until a peer reports its clock or five seconds pass', () => {
  const ends: readonly [(node: ReturnType<typeof makeNode>) => void, number][] = [
    [(node) => node.hear(1, YEAR_MS), YEAR_MS],
    [(node) => node.hear(1, 0), 500],
    [(node) => node.pass(4_000), 500],
  ]
  for (const [end, offsetMs] of ends) {
    const node = makeNode(0)
    for (const peer of [1, 2]) node.hear(peer, 0)
    assert(!node.clock.isInDoubt())
    node.own.jump(YEAR_MS)
    assert(node.clock.isInDoubt())
    node.pass(1_000)
    assert(node.clock.isInDoubt())
    end(node)
    assert(!node.clock.isInDoubt())
    assert.equal(node.offsetMs(), offsetMs)
  }
})
