/** The cost and the pace of scheduled backups, on simulated nodes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SharedStore, statusOf } from '../../../../sim/backup/shared-store.ts'
import { connectScenarioClient } from '../../../../sim/cluster/scenario-client.ts'
import { sleep } from '../../../env/clock.ts'
import { WholeState } from '../../../replica/state/whole-state.ts'
import { partitionOf } from '../../../state/keys/record-keys.ts'
import { examineBackups } from '../../monitoring/diagnosis/examine-backups.ts'
import { verifyState } from '../format/verify-backup.ts'
import { readState } from '../objects/run-reader.ts'

test('a backup reads only the changed records, and scans after a restart', async (t) => {
  const shared = new SharedStore()
  const site = await shared.start({ nodes: 3, archives: false })
  const client = await connectScenarioClient(site.scenario, site.scenario.cluster.nodes[0] ?? assert.fail())
  await client.call(`MSET ${Array.from({ length: 2_000 }, (_, at) => `key${at} ${Math.sin(at)}`).join(' ')}`)
  await shared.backUp(site)
  const pages = t.mock.method(WholeState.prototype, 'pages')
  const isScanned = async (): Promise<boolean> => {
    pages.mock.resetCalls()
    const manifest = (await shared.backups(await shared.backUp(site))).at(-1) ?? assert.fail()
    const group = manifest.groups[1] ?? assert.fail()
    await verifyState(shared.source, manifest, group, partitionOf)
    assert.equal(statusOf(site).last?.isFull, false)
    return pages.mock.calls.some((call) => (call.this as WholeState).digest === group.digest)
  }
  for (const line of [
    `SET key1 ${'long'.repeat(100)}`,
    'DEL key2',
    'HSET hash a 1 b 2',
    'PEXPIRE hash 1',
    'PING',
  ]) {
    await client.call(line)
    assert.equal(await isScanned(), false, line)
  }
  await shared.restart(site)
  assert.deepEqual([await isScanned(), await isScanned()], [true, false])
})

test('many small new keys beside a few large values do not make a backup scan', async (t) => {
  const shared = new SharedStore()
  const site = await shared.start({ archives: false })
  const client = await connectScenarioClient(site.scenario, site.scenario.cluster.nodes[0] ?? assert.fail())
  const noise = (seed: number): string =>
    Array.from({ length: 2_500 }, (_, at) => Math.sin(seed + at / 2_500)).join('')
  for (let at = 0; at < 20; at++) await client.call(`SET {a}large${at} ${noise(at)}`)
  await shared.backUp(site)
  await client.call(`MSET ${Array.from({ length: 500 }, (_, at) => `{a}small${at} 1`).join(' ')}`)
  const pages = t.mock.method(WholeState.prototype, 'pages')
  const { groups } = (await shared.backups(await shared.backUp(site))).at(-1) ?? assert.fail()
  const { digest } = groups.find(({ records }) => records >= 520) ?? assert.fail()
  assert(pages.mock.calls.every((call) => (call.this as WholeState).digest !== digest))
})

test('a change that keeps its record hash is backed up after a failed backup', async (t) => {
  const shared = new SharedStore()
  const site = await shared.start({ archives: false })
  const client = await connectScenarioClient(site.scenario, site.scenario.cluster.nodes[0] ?? assert.fail())
  // The words have the same CRC32, as do all values of one length that end with their own.
  const [before, after] = ['plumless'.repeat(40), 'buckeroo'.repeat(40)]
  await client.call(`MSET ${Array.from({ length: 500 }, (_, at) => `key${at} ${Math.sin(at)}`).join(' ')}`)
  await client.call(`SET long ${before}`)
  await shared.backUp(site)
  await shared.backUp(site)
  await client.call(`SET long ${after}`)
  const read = t.mock.method(WholeState.prototype, 'getFirst', () => Promise.reject(new Error('a fault')))
  await assert.rejects(shared.backUp(site))
  read.mock.restore()
  const manifest = (await shared.backups(await shared.backUp(site))).at(-1)
  const records = []
  for await (const page of readState(shared.source, manifest?.groups[1]?.runs ?? [])) records.push(...page)
  assert(records.some(({ value }) => value.includes(after)))
})

for (const [isAdaptive, gapMs, finding] of [
  [true, 9_000, /so they run every 9.* instead of every 1/],
  [false, 3_000, /so they run without a pause/],
] as const)
  test(`slow backups ${isAdaptive ? 'lengthen the default' : 'keep an explicit'} interval, and doctor reports them`, async (t) => {
    const shared = new SharedStore()
    const site = await shared.start({ archives: false, intervalMs: 1_000, isAdaptive })
    const node = site.scenario.cluster.nodes[0] ?? assert.fail()
    const findings = () => examineBackups(node.running?.status() ?? assert.fail())
    const close = Reflect.get(WholeState.prototype, 'close')
    const slow = t.mock.method(WholeState.prototype, 'close', async function (this: WholeState) {
      await sleep(node.clock ?? assert.fail(), 1_500)
      return close.call(this)
    })
    const starts = new Set<number>()
    for (let second = 0; second < 25; second++) {
      await shared.run(site, 1_000)
      starts.add(statusOf(site).last?.madeMs ?? 0)
    }
    const [before = 0, last = 0] = [...starts].slice(-2)
    assert(last - before >= gapMs && last - before < gapMs + 2_500, `${last - before} ms`)
    assert.match(findings()[0]?.what ?? '', finding)
    slow.mock.restore()
    await shared.run(site, 12_000)
    assert.deepEqual(findings(), [])
  })
