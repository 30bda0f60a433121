import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeReplicaId } from '../../base/ids.ts'
import type { Raft } from '../../raft/raft.ts'
import { bestSuccessor } from '../common/leadership.ts'
import { Stalls, StallWatch } from './stall.ts'

const TICK_MS = 10
const TICKS = 100

function watch() {
  const world = { waiting: null as number | null, stalls: 0 }
  const stall = new StallWatch(
    () => world.waiting,
    TICK_MS,
    () => {
      world.stalls += 1
    },
  )
  const tick = (times: number, isLeader = true): void => {
    for (let count = 0; count < times; count++) stall.tick(isLeader)
  }
  return { world, stall, tick }
}

test('a leader reports a stall once for every second without progress', () => {
  const { world, tick } = watch()
  tick(10 * TICKS)
  world.waiting = 1
  tick(TICKS)
  assert.equal(world.stalls, 0)
  tick(1)
  assert.equal(world.stalls, 1)
  tick(TICKS)
  assert.equal(world.stalls, 2)
  world.waiting = 2
  tick(TICKS)
  assert.equal(world.stalls, 2, 'progress resets the stall timer')
})

test('the stall timer restarts when a replica becomes leader, however long it was stalled as a follower', () => {
  const { world, stall, tick } = watch()
  world.waiting = 1
  tick(3 * TICKS, false)
  assert.ok(stall.ticks >= TICKS, 'a stall is also measured on a follower')
  tick(TICKS)
  assert.equal(world.stalls, 0)
  tick(1)
  assert.equal(world.stalls, 1)
})

test('leadership rotates among the voters that have all committed entries', () => {
  const raftOf = (id: number, matches: Record<number, number>, silent: readonly number[] = []): Raft => {
    const progress = new Map(
      Object.entries(matches).map(([peer, match]) => [
        makeReplicaId(Number(peer)),
        { match, recentlyActive: !silent.includes(Number(peer)) },
      ]),
    )
    const voters = [id, ...Object.keys(matches).map(Number)].map(makeReplicaId)
    return { id, status: () => ({ progress, membership: { voters }, commit: 10 }) } as unknown as Raft
  }
  assert.equal(bestSuccessor(raftOf(1, { 2: 10, 3: 12 })), 2)
  assert.equal(bestSuccessor(raftOf(2, { 1: 12, 3: 10 })), 3)
  assert.equal(bestSuccessor(raftOf(3, { 1: 10, 2: 12 })), 1)
  assert.equal(bestSuccessor(raftOf(1, { 2: 9, 3: 12 })), 3)
  assert.equal(bestSuccessor(raftOf(1, { 2: 10, 3: 12 }, [2])), 3)
  assert.equal(bestSuccessor(raftOf(1, { 2: 7, 3: 8 })), 3, 'otherwise the most up-to-date voter is chosen')
  assert.equal(bestSuccessor(raftOf(1, { 2: 10 }, [2])), null)
  assert.equal(bestSuccessor(raftOf(1, {})), null)
})

for (const large of ['entries', 'writes', 'copies'])
  test(`large ${large} postpone a leadership transfer in proportion to their size, up to a limit`, () => {
    const secondsUntilTransfer = (entryBytesAt: (tick: number) => number): number => {
      const state = { tick: 0, isStalled: false }
      const bytesOf = (what: string): number => (what === large ? entryBytesAt(state.tick) : 0)
      const parts = {
        persister: { oldestWaiting: null, takeLargestEntryBytes: () => bytesOf('entries') },
        store: { takeLargestWriteBytes: () => bytesOf('writes') },
        applier: { queuedEntries: 1, progress: 0 },
        compactor: { isFull: false, compactions: 0 },
        isOvertaken: () => false,
        isDegraded: () => false,
        isShort: () => false,
      }
      const stalls = new Stalls(parts, TICK_MS, () => {
        state.isStalled = true
      })
      for (; !state.isStalled && state.tick < 60 * TICKS; state.tick++) {
        stalls.onCopied(bytesOf('copies'))
        stalls.tick(true)
      }
      return Math.round(state.tick / TICKS)
    }
    assert.equal(
      secondsUntilTransfer(() => 100_000),
      1,
    )
    assert.equal(
      secondsUntilTransfer((tick) => (tick === 0 ? 2_200_000 : 0)),
      5,
    )
    assert.equal(
      secondsUntilTransfer(() => 60e6),
      10,
    )
  })
