/**
 * Repeatedly scales a real cluster under client load, from 3 nodes and 2 groups to 6 and 4, and back. Each cycle
 * removes the oldest nodes and groups, so it replaces the whole cluster. The first cycle has no faults and compares
 * latencies; after it, a random process is killed every few seconds.
 *
 *   node test/faults/nemesis/scale-under-faults.ts [--minutes 10] [--kill-every 5] [--values 20000] [--seed 1] [--verbose]
 *
 * Exits with 1 if a history is not linearizable, a cluster-aware client saw an error, a node exited unexpectedly or did
 * not restart, or more slots moved than necessary.
 */
import assert from 'node:assert/strict'
import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { taggedName } from '../../../sim/workloads/keys/key-client.ts'
import { createSimRandom, type SimRandom } from '../../../sim/world/random.ts'
import { SLOT_COUNT } from '../../../src/base/ids.ts'
import { numberOption } from '../../../tools/number-option.ts'
import { HistoryClients } from './history-clients.ts'
import { connectResp, type ReplyValue, type TestConnection } from './resp-connection.ts'
import { ClusterAwareClient } from './scaling/cluster-aware-client.ts'
import { countMovedSlots } from './scaling/moved-slots.ts'
import { ScalingCluster } from './scaling/scaling-cluster.ts'

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '10' },
    'kill-every': { type: 'string', default: '5' },
    values: { type: 'string', default: '20000' },
    seed: { type: 'string', default: '1' },
    verbose: { type: 'boolean', default: false },
  },
})
const minutes = numberOption('--minutes', values.minutes)
const killEveryMs = numberOption('--kill-every', values['kill-every']) * 1_000
const valueCount = numberOption('--values', values.values)
const random = createSimRandom(numberOption('--seed', values.seed))

const NODES = 3
const GROUPS = 2
const VALUE = 'v'.repeat(1_000)
const IDLE_MS = 10_000
const ROUND_MS = 4_000
const LAST_READ_TIMEOUT_MS = 10_000
const DOWN_MS_MAX = 1_500
/** The latency limit for one request, however many processes are killed during it. */
const WAIT_MS_MAX = 10_000
/**
 * The minimum number of slot moves per cycle: half of the slots move to the new groups, and then the other half leaves the
 * old groups.
 */
const MOVES_NEEDED = SLOT_COUNT
const FINDINGS_SHOWN = 20

function logProgress(line: string): void {
  if (values.verbose) console.error(`${(performance.now() / 1_000).toFixed(1)} s: ${line}`)
}

/** Runs `ask` for each static key. These keys are written once, and make up most of the migrated data. */
async function withEachValue(
  cluster: ScalingCluster,
  ask: (connection: TestConnection, key: string) => Promise<ReplyValue>,
): Promise<readonly ReplyValue[]> {
  const endpoint = cluster.endpoints[0] ?? assert.fail('no node')
  const connection = await connectResp(endpoint)
  const answers: ReplyValue[] = []
  for (let from = 0; from < valueCount; from += 1_000) {
    const count = Math.min(1_000, valueCount - from)
    const some = Array.from({ length: count }, (_, at) => ask(connection, `v:${from + at}`))
    answers.push(...(await Promise.all(some)))
  }
  connection.close()
  return answers
}

async function findLost(cluster: ScalingCluster, findings: string[]): Promise<void> {
  const values = await withEachValue(cluster, (connection, key) => connection.call('GET', key))
  const lost = values.filter((value) => value !== VALUE).length
  if (lost > 0) findings.push(`${lost} of ${valueCount} static values are missing or wrong`)
}

/** Doubles the nodes and groups, then removes the old ones. Returns the number of slots that moved. */
async function growAndShrink(cluster: ScalingCluster): Promise<number> {
  const before = await cluster.untilSettled()
  const old = { nodes: cluster.nodes, groups: before.groups.map(({ group }) => group) }
  for (let node = 0; node < NODES; node++) await cluster.join()
  logProgress(`nodes ${cluster.nodes.map(({ id }) => id).join()}`)
  while ((await cluster.untilSettled()).groups.length < 2 * GROUPS) await cluster.ask('ADDGROUP')
  await cluster.ask('REBALANCE')
  const grown = await cluster.untilSettled()
  logProgress(`groups ${grown.groups.map(({ group }) => group).join()}`)
  for (const group of old.groups) await cluster.ask('REMOVEGROUP', group)
  const shrunk = await cluster.untilSettled()
  logProgress(`groups ${shrunk.groups.map(({ group }) => group).join()}`)
  for (const node of old.nodes) {
    await cluster.remove(node)
    logProgress(`nodes ${cluster.nodes.map(({ id }) => id).join()}`)
  }
  return countMovedSlots(cluster, before.configuration, shrunk.configuration)
}

/** Runs the simulator's clients, with fresh keys every few seconds, until `isFinished` returns true. */
async function checkHistories(cluster: ScalingCluster, findings: string[], isFinished: () => boolean) {
  const total = { calls: 0, unknown: 0 }
  for (let round = 0; !isFinished(); round++) {
    const clients = new HistoryClients(
      round,
      cluster.endpoints,
      random.fork(`r${round}`),
      findings,
      taggedName,
    )
    await sleep(ROUND_MS)
    await clients.stop()
    // Read through every node. One that is killed or removed in the meantime does not answer.
    const answered = await Promise.all(
      cluster.nodes.map((node) => clients.readAllKeys(node, LAST_READ_TIMEOUT_MS)),
    )
    if (!answered.includes(true)) findings.push(`round ${round}: no node answered the final read`)
    clients.checkLinearizability()
    total.calls += clients.calls
    total.unknown += clients.unknown
  }
  return total
}

async function killRepeatedly(cluster: ScalingCluster, from: SimRandom, isFinished: () => boolean) {
  let kills = 0
  while (!isFinished()) {
    const nextMs = performance.now() + killEveryMs
    const node = from.pick(cluster.nodes.filter(({ isRunning }) => isRunning))
    logProgress(`kill ${node.id}`)
    await cluster.killAndStart(node, from.next() * DOWN_MS_MAX)
    kills += 1
    await sleep(Math.max(0, nextMs - performance.now()))
  }
  return kills
}

function checkMoved(moved: number, findings: string[]): void {
  if (moved > MOVES_NEEDED * 1.1) findings.push(`${moved} slots moved (minimum ${MOVES_NEEDED})`)
}

function percentile(sorted: readonly number[], share: number): number {
  return sorted[Math.max(0, Math.ceil(sorted.length * share) - 1)] ?? Number.NaN
}

async function main(): Promise<number> {
  const cluster = new ScalingCluster(await mkdtemp(join(tmpdir(), 'holdfast-scaling-')))
  const findings: string[] = []
  const running: Promise<unknown>[] = []
  let isFinished = false
  try {
    await cluster.bootstrap(GROUPS)
    while (cluster.nodes.length < NODES) await cluster.join()
    await cluster.untilSettled()
    await withEachValue(cluster, (connection, key) => connection.call('SET', key, VALUE))
    const application = new ClusterAwareClient('app', cluster.endpoints)
    await sleep(IDLE_MS / 5)
    application.takeLatencies()
    await sleep(IDLE_MS)
    const idle = percentile(application.takeLatencies(), 0.99)
    const moved = await growAndShrink(cluster)
    const busy = percentile(application.takeLatencies(), 0.99)
    await findLost(cluster, findings)
    console.log(`without faults: ${moved} slots moved (minimum ${MOVES_NEEDED})`)
    console.log(
      `p99 latency of a cluster-aware client: ${idle.toFixed(1)} ms when idle, ${busy.toFixed(1)} ms during migration: ${(busy / idle).toFixed(1)} times`,
    )
    checkMoved(moved, findings)

    const endMs = performance.now() + minutes * 60_000
    const histories = checkHistories(cluster, findings, () => isFinished)
    const killing = killRepeatedly(cluster, random.fork('kills'), () => isFinished)
    running.push(histories, killing)
    for (const one of running) one.catch((error: unknown) => findings.push(String(error)))
    let rounds = 0
    for (; performance.now() < endMs && findings.length === 0; rounds++)
      checkMoved(await growAndShrink(cluster), findings)
    isFinished = true
    const [{ calls, unknown }, kills] = [await histories, await killing]
    await application.stop()
    await findLost(cluster, findings)
    findings.push(...application.findings, ...cluster.findings)
    if (application.longestMs > WAIT_MS_MAX)
      findings.push(`the application waited ${Math.round(application.longestMs)} ms for an answer`)
    console.log(
      `with faults: the cluster was replaced ${rounds} times, ${kills} processes killed, ${calls} calls checked (${unknown} with an unknown outcome), ${application.answered} replies to the cluster-aware client`,
    )
    const left = await cluster.ask('SHOW')
    console.log(`remaining: ${left.nodes.length} nodes, ${left.groups.length} groups`)
  } finally {
    isFinished = true
    await Promise.allSettled(running)
    await cluster.destroy()
  }
  for (const finding of findings.slice(0, FINDINGS_SHOWN)) console.log(finding)
  console.log(`${findings.length} findings`)
  return findings.length === 0 ? 0 : 1
}

process.exitCode = await main()
// Exit explicitly, because a disconnected client may still hold a timer.
process.exit()
