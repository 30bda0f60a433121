import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { StatusRound } from '../../server/diagnosis/stop-blockers.ts'
import type { LoadedCluster } from './loaded-cluster.ts'
import { watchProgress } from './recovery-meter.ts'

const TEN_MINUTES_MS = 600_000

test('a repair that receives no bytes is stuck only if its node reports no advance, or an obstacle', (t) => {
  let nowMs = 0
  t.mock.method(performance, 'now', () => nowMs)
  const watchFor = (recovery: object): void => {
    const rig = { cluster: {} as LoadedCluster, load: { writtenBytes: 0 }, initialBytes: 1e9 }
    const check = watchProgress(rig, [])
    const group = { gid: 1, commit: 9, replicas: [], local: { applied: 5 } }
    const statuses = [
      { nodeId: 'n1', nodes: [], groupsElsewhere: [], groups: [group], recoveries: [recovery] },
    ]
    for (const endMs = nowMs + TEN_MINUTES_MS; nowMs < endMs; nowMs += 10_000)
      check(statuses as unknown as StatusRound)
  }
  const advancing = { phase: 'copy', obstacle: null, bytesPerSecond: 1e7 }
  watchFor(advancing)
  assert.throws(() => watchFor({ ...advancing, bytesPerSecond: 0 }), /without progress/)
  assert.throws(() => watchFor({ ...advancing, phase: 'replay', obstacle: 'outpaced' }), /without progress/)
})
