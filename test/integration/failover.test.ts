/**
 * Three real processes under continuous writes, with a leader that is killed, stopped or frozen. Safety is asserted for
 * every write, and the time limits only catch hangs. test/faults/nemesis/kill-test.ts measures failover times.
 */
import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import { type KillResult, runKills } from '../faults/nemesis/kill-run.ts'
import { powerLossUnavailable } from '../faults/nemesis/power-loss/build-shim.ts'
import {
  type PowerLossCluster,
  startPowerLossCluster,
} from '../faults/nemesis/power-loss/power-loss-cluster.ts'
import { type RealCluster, startCluster } from '../faults/nemesis/real-cluster.ts'

const GAP_MS_MAX = 15_000

const noPowerLoss = await powerLossUnavailable()

function assertDurable(result: KillResult): void {
  assert.deepEqual([result.lost, result.doubled, result.stale], [[], [], []])
  assert.ok(result.acknowledged > 100, `only ${result.acknowledged} writes were acknowledged`)
  assert.ok(result.keysRead > 0)
  assert.ok(result.gapMs.cluster.max < GAP_MS_MAX, `no write for ${result.gapMs.cluster.max} ms`)
}

describe('failover', () => {
  let cluster: RealCluster
  let powerLoss: PowerLossCluster | null = null
  before(async () => {
    powerLoss = noPowerLoss === null ? await startPowerLossCluster({ nodes: 3, seed: 1 }) : null
    cluster = powerLoss?.cluster ?? (await startCluster({ nodes: 3 }))
  })
  after(() => cluster?.destroy())

  const name =
    noPowerLoss === null ? 'kill -9 and power loss of the leader' : `kill -9 of the leader (${noPowerLoss})`
  test(`${name}: no acknowledged write is lost or applied twice`, async () => {
    const afterKill = powerLoss?.losePower
    const kill = { kills: 3, signal: 'SIGKILL', clients: 8, seed: 1 } as const
    const result = await runKills(cluster, afterKill === undefined ? kill : { ...kill, afterKill })
    assertDurable(result)
    assert.deepEqual(result.exits, { SIGKILL: 3 })
  })

  test('on SIGTERM the leader exits with 0 within 5 s, and clients of other nodes see no error', async () => {
    const result = await runKills(cluster, { kills: 1, signal: 'SIGTERM', clients: 8, seed: 2 })
    assertDurable(result)
    assert.deepEqual(result.exits, { 'code 0': 1 })
    assert.ok(result.stopMs.max < 5_000, `it took ${result.stopMs.max} ms`)
    assert.equal(result.survivorErrors, 0)
  })

  test('a frozen leader is replaced, and serves no stale read after it resumes', async () => {
    const result = await runKills(cluster, { kills: 1, signal: 'SIGSTOP', clients: 8, seed: 3 })
    assertDurable(result)
    assert.ok(
      result.gapMs.cluster.max < 3_000,
      `no write for ${result.gapMs.cluster.max} ms: no follower took over`,
    )
  })
})
