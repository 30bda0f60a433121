import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { StatusRound } from '../server/monitoring/diagnosis/stop-blockers.ts'
import type { DrillNode } from './drill-cluster.ts'
import type { LoadedCluster } from './loaded-cluster.ts'
import { sustainedRate, watchProgress } from './recovery-observer.ts'

const TEN_MINUTES_MS = 600_000

test('a repair that receives no bytes is stuck only if its node reports no advance, or an obstacle', (t) => {
  let nowMs = 0
  t.mock.method(performance, 'now', () => nowMs)
  const watchFor = (recovery: object): void => {
    const rig = {
      cluster: { series: { valueBytes: 1_000 } } as LoadedCluster,
      load: { writtenBytes: 0 },
      initialBytes: 1e9,
    }
    const check = watchProgress(rig, [])
    const group = { gid: 1, commit: 9, replicas: [], local: { applied: 5 } }
    const statuses = [
      {
        nodeId: 'n1',
        nodes: [],
        groupsElsewhere: [],
        groups: [group],
        unreadyReplicas: [],
        recoveries: [recovery],
      },
    ]
    for (const endMs = nowMs + TEN_MINUTES_MS; nowMs < endMs; nowMs += 10_000)
      check(statuses as unknown as StatusRound)
  }
  const advancing = { phase: 'copy', obstacle: null, bytesPerSecond: 1e7 }
  watchFor(advancing)
  assert.throws(() => watchFor({ ...advancing, bytesPerSecond: 0 }), /without progress/)
  assert.throws(() => watchFor({ ...advancing, phase: 'replay', obstacle: 'outpaced' }), /without progress/)
})

test('the replication of small writes does not count as progress of a recovery', (t) => {
  let nowMs = 0
  t.mock.method(performance, 'now', () => nowMs)
  const load = { writtenBytes: 0 }
  const usageOf = () => ({ receivedBytes: 3 * load.writtenBytes })
  const cluster = { series: { valueBytes: 100 }, usageOf } as unknown as LoadedCluster
  const check = watchProgress({ cluster, load, initialBytes: 1e9 }, [{} as DrillNode])
  const statuses = [
    { nodeId: 'n1', nodes: [], groupsElsewhere: [], groups: [], unreadyReplicas: [], recoveries: [] },
  ] as unknown as StatusRound
  assert.throws(() => {
    for (; nowMs < TEN_MINUTES_MS; nowMs += 1_000, load.writtenBytes += 2_000 * 100) check(statuses)
  }, /without progress/)
})

test("a copy's rate leaves out the waits before and after it", () => {
  const copy = Array.from({ length: 101 }, (_, at) => ({ atMs: 5_000 + 50 * at, bytes: 700 + 1_000 * at }))
  assert.equal(sustainedRate([{ atMs: 0, bytes: 600 }, ...copy, { atMs: 60_000, bytes: 101_000 }]), 20_000)
  assert.equal(
    sustainedRate([
      { atMs: 0, bytes: 0 },
      { atMs: 50, bytes: 1_000 },
    ]),
    null,
  )
})
