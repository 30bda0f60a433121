import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { createSimClock, WALL_START_MS } from '../../../sim/world/clock.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import { recordingLogger } from '../../../test/replica-parts.ts'
import { makeReplicaId } from '../../base/ids.ts'
import { ClusterClock } from './cluster-clock.ts'

const YEAR_MS = 365 * 86_400_000

/** Offsets are from the true time. */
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
    /** The question takes `thereMs`, the answer `backMs`. */
    hear: (peer: number, peerOffsetMs: number, thereMs = 0, backMs = 0) => {
      const reading = { askedMs: elapsedMs, wallMs: WALL_START_MS + elapsedMs + thereMs + peerOffsetMs }
      elapsedMs += thereMs + backMs
      clock.hear(makeReplicaId(peer), reading)
    },
  }
}

const offset = fc.oneof(fc.integer({ min: -2_000, max: 2_000 }), fc.integer({ min: -YEAR_MS, max: YEAR_MS }))

test('a node goes by its own clock, but never further than half a second from the lower median', () => {
  fc.assert(
    fc.property(offset, fc.array(offset, { maxLength: 6 }), (own, peers) => {
      const node = makeNode(own)
      for (const [at, peer] of peers.entries()) node.hear(at + 1, peer)
      const median = [own, ...peers].sort((left, right) => left - right)[peers.length >> 1] as number
      assert.equal(node.offsetMs(), Math.min(Math.max(own, median - 500), median + 500))
    }),
  )
})

test('slow answers never make a right clock wrong', () => {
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

test('a jump is not seen for one moment, and is logged once with its end', () => {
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
  assert.match(node.lines.join('\n'), /is not believed.*agrees with/s)
})

test('a peer counts until he has left, also when nobody is heard any more', () => {
  const node = makeNode(0)
  node.hear(1, -YEAR_MS)
  node.pass(3_600_000)
  assert.equal(node.offsetMs(), 500 - YEAR_MS)
  node.clock.forget(makeReplicaId(1))
  assert.equal(node.offsetMs(), 0)
})

test('peers that have long been silent outvote nobody, but decide between two that differ', () => {
  const node = makeNode(0)
  for (const peer of [1, 2, 3, 4]) node.hear(peer, 0)
  node.pass(3_600_000)
  node.hear(1, -YEAR_MS)
  assert.equal(node.offsetMs(), 0)
  node.own.jump(-YEAR_MS)
  assert.equal(node.offsetMs(), -YEAR_MS)
})
