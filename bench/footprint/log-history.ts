/**
 * What the log history costs while no replica needs it: a single node's disk use beside release 0.9.0, which has no history, and
 * a follower's restart time and idle memory with and without its history. Needs Linux and the git history.
 *
 *   node bench/footprint/log-history.ts [--megabytes 500] [--rounds 5]
 */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { rename } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { Redis } from 'ioredis'
import { DEFAULT_VALUE_BYTES as VALUE_BYTES } from '../../src/drills/drill-plan.ts'
import { HISTORY_DIRECTORY } from '../../src/storage/history/log-history.ts'
import type { NodeProcess } from '../../test/faults/nemesis/node-process.ts'
import { type RealCluster, startCluster } from '../../test/faults/nemesis/real-cluster.ts'
import { numberOption } from '../../tools/number-option.ts'
import { checkoutOf } from '../../tools/previous-release.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { residentMib } from '../probes/process-usage.ts'
import { summarize } from '../reports/rounds.ts'

const BATCH_KEYS = 500
const IDLE_MS = 2_000

type Restart = { readonly startMs: number; readonly idleMib: number }

const { values } = parseArgs({
  options: { megabytes: { type: 'string', default: '500' }, rounds: { type: 'string', default: '5' } },
})
const keys = (numberOption('--megabytes', values.megabytes) * 1e6) / VALUE_BYTES
const rounds = numberOption('--rounds', values.rounds)

async function startLoaded(nodes: number, root: string): Promise<RealCluster> {
  const cluster = await startCluster({ nodes, program: join(root, 'src/cli/main.js') })
  const redis = new Redis((await cluster.leader()).redis)
  for (let key = 0; key < keys;)
    await redis.mset(
      ...Array.from({ length: BATCH_KEYS }, () => [`key:${key++}`, randomBytes(VALUE_BYTES)]).flat(),
    )
  await redis.quit()
  return cluster
}

function diskMib(directory: string): number {
  return Number.parseInt(execFileSync('du', ['-sm', directory], { encoding: 'utf8' }), 10)
}

async function restart(cluster: RealCluster, node: NodeProcess): Promise<Restart> {
  const beganMs = performance.now()
  await node.start()
  const startMs = performance.now() - beganMs
  await cluster.untilSettled()
  await sleep(IDLE_MS)
  const idleMib = residentMib([node.pid])
  await node.terminate()
  return { startMs, idleMib }
}

for (const [name, root] of Object.entries({ '0.9.0': checkoutOf('0.9.0'), 'this checkout': PROJECT_ROOT })) {
  const single = await startLoaded(1, root)
  await sleep(IDLE_MS)
  await single.node('n1').terminate()
  console.log(`a single node of ${name}: ${diskMib(single.node('n1').directory)} MiB on disk`)
  await single.destroy()
}

const cluster = await startLoaded(3, PROJECT_ROOT)
const leader = await cluster.leader()
const follower = cluster.nodes.find((node) => node !== leader) ?? assert.fail()
await follower.terminate()
// The first restart finishes the compactions of the load.
await restart(cluster, follower)
const [history, aside] = [join(follower.directory, HISTORY_DIRECTORY), join(cluster.directory, 'aside')]
const restarts = { with: [] as Restart[], without: [] as Restart[] }
for (let round = 0; round < rounds; round++) {
  restarts.with.push(await restart(cluster, follower))
  await rename(history, aside)
  restarts.without.push(await restart(cluster, follower))
  await rename(aside, history)
}
for (const [name, samples] of Object.entries(restarts)) {
  const median = (figure: keyof Restart): number =>
    Math.round(summarize(samples.map((one) => one[figure])).median)
  console.log(
    `a follower ${name} its history of ${diskMib(history)} MiB: starts in ${median('startMs')} ms, idles at ${median('idleMib')} MiB`,
  )
}
await cluster.destroy()
