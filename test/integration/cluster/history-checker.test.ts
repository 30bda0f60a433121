/**
 * Shows that the history checker for real clusters can fail. A history recorded from three real processes across a
 * leader kill is linearizable, and the same history with one altered reply is not.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { KEYS_PER_GROUP } from '../../../sim/workloads/keys/key-client.ts'
import { checkKeyCalls, type KeyCall } from '../../../sim/workloads/keys/key-history.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { HistoryClients } from '../../faults/nemesis/history-clients.ts'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'

const SEED = 20_261_121
const PART_MS = 700

/** Returns the same calls with one reply replaced. */
function alter(calls: readonly KeyCall[], at: number, output: string): readonly KeyCall[] {
  return calls.map((call, index) =>
    index === at && call.answer !== null ? { ...call, answer: { ...call.answer, output } } : call,
  )
}

function lastCount(calls: readonly KeyCall[]): number {
  return calls.findLastIndex(({ input, answer }) => input.kind === 'increment' && answer !== null)
}

function lastRead(calls: readonly KeyCall[]): number {
  return calls.findLastIndex(
    ({ input, answer }) => input.kind === 'get' && answer?.output.startsWith('"c') === true,
  )
}

test('a recorded history is linearizable, but not after one reply is altered', async () => {
  const cluster = await startCluster({ nodes: 3 })
  try {
    const findings: string[] = []
    const clients = new HistoryClients(0, cluster.endpoints, createSimRandom(SEED), findings)
    const { histories } = clients
    await sleep(PART_MS)
    const leader = await cluster.leader()
    await leader.kill()
    await sleep(PART_MS)
    // On a busy host, the histories may not yet contain a reply that can be altered.
    while (!histories.every(({ calls }) => lastCount(calls) >= 0 && lastRead(calls) >= 0))
      await sleep(PART_MS)
    await clients.stop()
    assert.deepEqual(findings, [])
    for (const { calls } of histories) {
      assert.equal(checkKeyCalls(calls, KEYS_PER_GROUP), 'linearizable')
      const counted = lastCount(calls)
      const read = lastRead(calls)
      const number = Number(calls[counted]?.answer?.output)
      for (const altered of [
        alter(calls, counted, String(number + 50_000)),
        alter(calls, read, '"never written"'),
      ])
        assert.equal(checkKeyCalls(altered, KEYS_PER_GROUP), 'violated')
    }
  } finally {
    await cluster.destroy()
  }
})
