/** `holdfast drill failover` as an operator runs it. */
import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { hasPassed, type StandbyResult } from '../../../src/drills/drill-report.ts'
import { runHoldfast, startHoldfast, temporaryDirectory } from '../../integration/holdfast-process.ts'

const DRILL = ['drill', 'failover', '--keys=100', '--vectors=100']

async function drill(t: TestContext, ...words: string[]): Promise<readonly StandbyResult[]> {
  // The drill's nodes must not inherit the settings of a real cluster.
  const environment = { HOLDFAST_PASSWORD: 'of another cluster' }
  const { code, out, err } = await runHoldfast(t, [...DRILL, '--json', ...words], { environment })
  assert.equal(code, 0, err + out)
  return (JSON.parse(out) as { results: StandbyResult[] }).results
}

test('the drill compares the standby modes; hot and warm standbys lose no writes, but a cold one does', async (t) => {
  const results = await drill(t)
  const [hot, warm, cold, follow] = results.map(({ rounds }) => rounds[0])
  assert(hot?.electedMs !== undefined && warm?.startedMs !== undefined && cold?.restoredMs !== undefined)
  assert(hot.ledGroups.includes(1))
  assert(hot.retries > 0 && warm.retries > 0)
  assert.deepEqual([hot.lostWrites, warm.lostWrites, hot.failed + warm.failed + cold.failed], [0, 0, 0])
  assert(cold.lostWrites >= 40, 'the writes between the backup and the fault')
  assert(cold.keyGapMs > cold.restoredMs)
  assert(follow?.restoredMs !== undefined)
  assert.deepEqual([follow.failed, follow.doubledWrites, results[3]?.preloaded.lostWrites], [0, 0, 0])
  assert.equal(hasPassed([{ ...(results[2] as StandbyResult), standby: 'hot' }]), false)
})

test('the drill freezes the control leader and stops a gateway without a failed request', async (t) => {
  const [frozen] = await drill(t, '--standby=hot', '--target=control-leader', '--fault=freeze')
  assert(frozen?.rounds[0]?.ledGroups.includes(0))
  const [stopped] = await drill(t, '--standby=hot', '--target=gateway', '--fault=stop')
  assert.deepEqual([stopped?.rounds[0]?.node, stopped?.rounds[0]?.electedMs], ['n4', undefined])
})

test('an interrupted drill removes its cluster, and bad flags are refused', async (t) => {
  const TMPDIR = await temporaryDirectory(t)
  const running = startHoldfast(t, [...DRILL, '--standby=warm'], { environment: { TMPDIR } })
  await running.waitForOutput(/loading/, 'err')
  running.kill('SIGINT')
  assert.equal((await running.exited).code, 130)
  assert.deepEqual(
    readdirSync(TMPDIR).filter((name) => name.startsWith('holdfast-drill')),
    [],
  )
  assert.match((await runHoldfast(t, [...DRILL, '--rounds=0'])).err, /integer from 1 to/)
})
