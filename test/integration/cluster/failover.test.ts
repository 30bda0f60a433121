/**
 * Three real processes under continuous writes, with a leader that is killed, stopped or frozen. Safety is asserted for
 * every write, and `runKills` rejects unless every client resumes writing while the old leader is down.
 * test/faults/nemesis/kill-test.ts measures failover times.
 */
import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import { type KillResult, runKills } from '../../faults/nemesis/kill-run.ts'
import { powerLossUnavailable } from '../../faults/nemesis/power-loss/build-shim.ts'
import {
  type PowerLossCluster,
  startPowerLossCluster,
} from '../../faults/nemesis/power-loss/power-loss-cluster.ts'
import { type RealCluster, startCluster } from '../../faults/nemesis/real-cluster.ts'

/** The maximum allowed drain timeout, so that a node that waits for it cannot be mistaken for a slow one. */
const DRAIN_TIMEOUT_MS = 60_000
const CLUSTER = { nodes: 3, flags: [`--drain-timeout=${DRAIN_TIMEOUT_MS}ms`] }

const noPowerLoss = await powerLossUnavailable()

function assertDurable(result: KillResult): void {
  assert.deepEqual([result.lost, result.doubled, result.stale], [[], [], []])
  assert.ok(result.acknowledged > 100, `only ${result.acknowledged} writes were acknowledged`)
  assert.ok(result.keysRead > 0)
}

describe('failover', () => {
  let cluster: RealCluster
  let powerLoss: PowerLossCluster | null = null
  before(async () => {
    powerLoss = noPowerLoss === null ? await startPowerLossCluster({ ...CLUSTER, seed: 1 }) : null
    cluster = powerLoss?.cluster ?? (await startCluster(CLUSTER))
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

  test('on SIGTERM the leader exits with 0 before the drain timeout, and clients of other nodes see no error', async () => {
    const result = await runKills(cluster, { kills: 1, signal: 'SIGTERM', clients: 8, seed: 2 })
    assertDurable(result)
    assert.deepEqual(result.exits, { 'code 0': 1 })
    assert.ok(result.stopMs.max < DRAIN_TIMEOUT_MS, 'the leader waited for the drain timeout')
    assert.equal(result.survivorErrors, 0)
  })

  test('a frozen leader is replaced, and serves no stale read after it resumes', async () => {
    const result = await runKills(cluster, { kills: 1, signal: 'SIGSTOP', clients: 8, seed: 3 })
    assertDurable(result)
    assert.deepEqual(result.exits, { SIGSTOP: 1 })
  })
})
