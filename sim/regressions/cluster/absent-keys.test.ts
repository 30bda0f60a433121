/**
 * Changes to the keys while a replica scans them for its filter. The simulator checks each "absent" against the engine
 * (filter-answers.ts), and each test asserts that its change fell within one scan and that the filter answered afterwards.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DEFAULT_GROUP_OPTIONS } from '../../../src/replica/common/group-options.ts'
import type { ScanOutcome } from '../../../src/replica/state/filter-scanner.ts'
import { slotOf } from '../../../src/state/keys/slot.ts'
import { startScenario } from '../../cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../cluster/scenario-client.ts'
import type { SimNode } from '../../cluster/sim-node.ts'
import { sendPlacement } from './operator.ts'

const KEYS = 40
/** A scan of `KEYS` keys takes 10 s. */
const FILTER_SCAN = { missesBeforeScan: 2, pageRecords: 2, pauseMs: { min: 500, max: 500 } }
const CACHE_BYTES = 128 * 1024
const GROUP_OPTIONS = {
  store: {
    ...DEFAULT_GROUP_OPTIONS.store,
    flushRecords: 4,
    cacheBytes: CACHE_BYTES,
    filterScan: FILTER_SCAN,
  },
  logBytesMax: 4_096,
  logKeepBytes: 0,
}

const named = (prefix: string, count = KEYS): string[] =>
  Array.from({ length: count }, (_, at) => prefix + at)
const activityOf = (node: SimNode, group = 1) => node.filters.activity.get(group) ?? assert.fail('no replica')

/** Three nodes that have restarted with `old` keys in group 1, and are several pages into their scans of it. */
async function startScanning(seed: string, prepare: readonly string[] = []) {
  const balance = { mode: 'off', deadNodeMs: 600_000, intervalMs: 500, rebuildsMax: 1 } as const
  const node = { groupOptions: GROUP_OPTIONS, logHistoryBytesMax: 0, balance }
  const installs: string[] = []
  const onLine = (line: string): void => {
    if (line.includes('installed a snapshot')) installs.push(line)
  }
  const scenario = await startScenario({ seed, nodes: 3, node, onLine, remembersFrames: false })
  const { cluster } = scenario
  const old = named('old')
  const first = await connectScenarioClient(scenario, leaderOf(scenario))
  await first.call(...old.map((key) => `SET ${key} v`), ...prepare)
  await cluster.run(1_000)
  for (const one of cluster.nodes) one.crash('reset', false)
  for (const one of cluster.nodes) one.start()
  await cluster.run(3_000)
  const client = await connectScenarioClient(scenario, leaderOf(scenario))
  let probes = 0
  /** Every replica looks these absent keys up, and none of them is created. */
  const probe = (count: number, tag = '') =>
    client.call(...named(`probe${tag}${probes++}-`, count).map((key) => `SET ${key} v XX`))
  const set = (keys: readonly string[]) => client.call(...keys.map((key) => `SET ${key} v`))

  /** Runs `change` within the nodes' first scans. `outcome` is that of a scan which the change ends. */
  const duringScan = async (
    nodes: readonly SimNode[],
    change: () => Promise<unknown>,
    outcome?: ScanOutcome,
  ) => {
    const scans = () =>
      nodes.map((one) => activityOf(one)).map(({ isScanning, scans }) => [isScanning, [...scans]])
    const before = scans()
    for (const [isScanning] of before) assert.equal(isScanning, true)
    await change()
    if (outcome === undefined) return assert.deepEqual(scans(), before)
    await cluster.run(FILTER_SCAN.pauseMs.max + 100)
    for (const one of nodes) assert.equal(activityOf(one).scans[0], outcome)
  }

  /** Waits for the filters of all nodes. Then every replica, whose cache other keys have filled, must find `present` and not `absent`. */
  const check = async (present: readonly string[], absent: readonly string[] = [], tag = '') => {
    const activities = cluster.nodes.map((one) => activityOf(one))
    await probe(20, tag)
    const awaitScans = () =>
      cluster.runUntil('the scans', () => activities.every(({ isScanning }) => !isScanning), 120_000)
    await awaitScans()
    for (const key of named(`evict${tag}`, (3 * CACHE_BYTES) / 1_024))
      await client.call(`SET ${key} ${'v'.repeat(1_024)}`)
    await cluster.run(500)
    // Until a clear has been flushed, no lookup reaches the engine. The next scan may therefore have begun only with these writes.
    await awaitScans()
    const answers = activities.map(({ absentAnswers }) => absentAnswers)
    await probe(20, tag)
    for (const key of present) assert.equal(await client.call(`SET ${key} again NX`), null, key)
    for (const key of absent) assert.equal(await client.call(`SET ${key} again NX`), 'OK', key)
    await cluster.run(500)
    for (const [at, { scans, absentAnswers }] of activities.entries()) {
      assert.equal(scans.at(-1), 'complete')
      assert(absentAnswers >= (answers[at] as number) + 15, 'the filter did not answer')
    }
  }
  await probe(4)
  await cluster.run(2_000)
  return { scenario, cluster, client, installs, old, set, probe, duringScan, check }
}

test('writes and flushes during the scan after a restart', async () => {
  const { cluster, client, old, set, duringScan, check } = await startScanning('writes')
  const [added, deleted] = [named('new'), old.slice(0, 10)]
  await duringScan(cluster.nodes, async () => {
    const flushed = cluster.nodes.map((node) => activityOf(node).flushes)
    await client.call(...deleted.map((key) => `DEL ${key}`))
    await set(added)
    await cluster.run(1_500)
    await set(deleted.slice(5))
    await client.call('RENAME new0 renamed', 'COPY new1 copied')
    for (const [at, node] of cluster.nodes.entries())
      assert(activityOf(node).flushes > (flushed[at] as number))
  })
  await check([...old.slice(5), ...added.slice(1), 'renamed', 'copied'], [...deleted.slice(0, 5), 'new0'])
})

for (const kind of ['clears the state', 'deletes each key'])
  test(`a FLUSHDB that ${kind} during the scan`, async () => {
    const isClear = kind === 'clears the state'
    const { cluster, client, old, set, duringScan, check } = await startScanning(
      kind,
      isClear ? [] : ['SELECT 1', 'SET other v'],
    )
    const added = named('new')
    const flush = async (): Promise<void> => {
      assert.equal(await client.call('FLUSHDB'), 'OK')
      await set([...added, 'old0'])
    }
    await duringScan(cluster.nodes, flush, isClear ? 'cancelled' : undefined)
    await check([...added, 'old0'], old.slice(1))
  })

test('a slot move out of a group and back into it during the scan', async () => {
  const moving = named('{b}')
  const { cluster, client, old, set, probe, duringScan, check } = await startScanning(
    'moves',
    named('SET more', 160).map((line) => `${line} v`),
  )
  const slot = String(slotOf('{b}'))
  const move = async (to: number): Promise<void> => {
    assert.doesNotMatch(await sendPlacement(cluster, ['MOVE', slot, slot, String(to)]), /error/)
    do await cluster.run(1_000)
    while (cluster.nodes.some((node) => node.running?.status().moves !== 0))
  }
  await duringScan(cluster.nodes, async () => {
    await sendPlacement(cluster, ['ADDGROUP'])
    await cluster.run(3_000)
    await set(moving.slice(0, 5))
    await move(2)
    await probe(4, '{b}')
    await cluster.run(5_000)
    await set(moving)
    assert(activityOf(cluster.nodes[0] as SimNode, 2).absentAnswers > 0, 'the slot did not move')
    await client.call('DEL {b}0')
    // Let the scan pass the slot, so that only the move can add its keys.
    await cluster.run(10_000)
    await move(1)
  })
  await check([...moving.slice(1), ...old], ['{b}0'], '{b}')
})

test('a copy of the state during the scan', async () => {
  const { scenario, cluster, installs, old, set, duringScan, check } = await startScanning('copies')
  const lagging = cluster.nodes.find((node) => node !== leaderOf(scenario)) as SimNode
  const added = named('new', 300)
  const copy = async (): Promise<void> => {
    installs.length = 0
    cluster.network.partition([
      [lagging.host],
      cluster.nodes.filter((node) => node !== lagging).map(({ host }) => host),
    ])
    for (let at = 0; at < added.length; at += 10) await set(added.slice(at, at + 10))
    await cluster.run(2_000)
    // The connections still buffer the missed entries.
    for (const { host } of cluster.nodes) cluster.network.reset(lagging.host, host)
    cluster.network.heal()
    await cluster.runUntil('a snapshot', () => installs.length > 0, 10_000)
  }
  await duringScan([lagging], copy, 'cancelled')
  await check([...old, ...added.slice(0, KEYS)])
})
