import assert from 'node:assert/strict'
import { test } from 'node:test'
import { at, entry, find, id, position, RaftHarness, term } from '../../test/support/raft-harness.ts'
import type { LogPosition } from '../base/log-entry.ts'
import type { Append, Message } from './message.ts'
import type { HistoryRequest } from './raft.ts'

const BASE = 1_000
const PEER = id(3)

/** A leader of term 2 whose history holds the entries of term 1 up to `BASE`, in batches of two entries of 100 bytes. */
class Leader {
  readonly harness = new RaftHarness({ base: position(1, BASE), term: 1 }, { historyWindowBytes: 600 }).lead(
    2,
  )
  readonly requests: HistoryRequest[] = []
  readonly snapshots: number[] = []
  oldest = 0
  isReading = true

  /** Delivers a message from the peer, and returns the appends that follow. */
  hear(message: Partial<Message>): Append[] {
    this.harness.raft.step({
      from: PEER,
      to: id(1),
      term: term(2),
      isRepairing: false,
      ...message,
    } as Message)
    return this.work()
  }

  reject(index: number, conflict: LogPosition): Append[] {
    return this.hear({ kind: 'appendReply', index: at(index), conflict })
  }

  accept(index: number): Append[] {
    return this.hear({ kind: 'appendReply', index: at(index), conflict: null })
  }

  work(): Append[] {
    const { harness } = this
    const before = harness.sent.length
    for (;;) {
      if (this.isReading) for (const request of this.requests.splice(0)) this.#supply(request)
      if (!harness.raft.hasReady()) break
      const ready = harness.take()
      harness.persist(ready)
      this.requests.push(...ready.historyToRead)
      this.snapshots.push(...ready.snapshotsToSend.map(({ to }) => to))
    }
    return find(harness.sent.slice(before), 'append').filter(({ to }) => to === PEER)
  }

  #supply(request: HistoryRequest): void {
    const { after } = request
    const entries = [after + 1, after + 2]
      .filter((index) => index <= BASE)
      .map((index) => entry(index, 1, 'x'.repeat(100)))
    this.harness.raft.supplyHistory(
      request,
      after < this.oldest ? null : { previous: position(1, after), entries },
    )
  }
}

const spansOf = (appends: readonly Append[]): number[][] =>
  appends.map(({ previous, entries }) => [previous.index, entries.length])

test('a peer behind the log is probed without entries, and then served from the history within its window', () => {
  const leader = new Leader()
  assert.deepEqual(spansOf(leader.reject(BASE, position(1, 990))), [[990, 0]])
  assert.deepEqual(spansOf(leader.accept(990)), [
    [990, 2],
    [992, 2],
    [994, 2],
  ])
  assert.equal(leader.harness.raft.lagOf(PEER), null, 'its gateway must not wait for its own log')
  assert.deepEqual(spansOf(leader.accept(992)), [[996, 2]])
  // The last append comes from the log in memory.
  assert.deepEqual(spansOf(leader.accept(998)), [
    [998, 2],
    [BASE, 1],
  ])
  assert.deepEqual(leader.snapshots, [])
})

test('a lost append is detected while the window is full, without reading the history again', () => {
  const leader = new Leader()
  leader.reject(BASE, position(1, 900))
  leader.accept(900)
  leader.isReading = false
  assert.deepEqual(spansOf(leader.hear({ kind: 'heartbeatReply', round: 0 })), [[906, 0]])
  assert.deepEqual(leader.requests, [])
  leader.isReading = true
  assert.deepEqual(spansOf(leader.reject(906, position(1, 900))), [[900, 0]])
  assert.deepEqual(spansOf(leader.accept(900))[0], [900, 2])
})

test('a peer that the history does not reach gets a snapshot, and continues from the history after it', () => {
  const leader = new Leader()
  leader.oldest = 500
  assert.deepEqual(leader.reject(BASE, position(1, 499)), [])
  assert.deepEqual(leader.snapshots, [PEER])
  assert.deepEqual(leader.accept(499), [], 'a late acknowledgement does not end the snapshot')
  leader.harness.raft.reportSnapshot(PEER, at(700))
  assert.deepEqual(spansOf(leader.accept(700))[0], [700, 2])
})

test('an answer for a position that the peer has left is not sent, and causes no snapshot', () => {
  const leader = new Leader()
  leader.oldest = 500
  leader.isReading = false
  leader.reject(BASE, position(1, 100))
  leader.accept(800)
  leader.isReading = true
  assert.deepEqual(spansOf(leader.work())[0], [800, 2])
  assert.deepEqual(leader.snapshots, [])
})

test('a long conflicting tail among compacted entries is passed in few probes', () => {
  const leader = new Leader()
  // The peer's entries after 400 have an older term than the leader's, so each hint is the rejected index itself.
  let [probe] = leader.reject(BASE, position(0, 900))
  let probes = 1
  for (; probe !== undefined && probe.previous.index > 400; probes++)
    [probe] = leader.reject(probe.previous.index, position(0, probe.previous.index))
  assert.deepEqual([probes, probe?.previous.index], [10, 389])
})
