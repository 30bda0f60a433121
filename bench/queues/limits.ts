/**
 * The use of a rate limit, the cost of a claim with many groups, and the cost of idle workers, on one node. About one minute.
 *
 *   node bench/queues/limits.ts [--only rate|groups|idle]
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { connect } from '../../src/index.ts'
import { holdfastServer } from '../application/servers.ts'
import { type Target, targetTable } from '../reports/targets.ts'

const RATE = { max: 50, perMs: 250 }
const WINDOWS = 12
const GROUPS = 10_000
const JOBS_PER_GROUP = 2
const ROUNDS = 4
const CLAIMS_PER_ROUND = 100
const IDLE_WORKERS = 1_000
/** One whole cycle of an idle worker's checks. */
const IDLE_MS = 30_000

const { only } = parseArgs({ options: { only: { type: 'string' } } }).values
const server = await holdfastServer()
const db = await connect(server.url)
const range = (length: number): number[] => [...Array(length).keys()]

/** Three workers whose handlers take 20 ms. */
async function rate(): Promise<Target[]> {
  const queue = db.queues.get('rate')
  await queue.configure({ rate: RATE })
  await queue.addBatch(range(RATE.max * (WINDOWS + 1)), { final: null })
  const starts: number[] = []
  const workers = range(3).map(() =>
    queue.work(() => sleep(20, starts.push(performance.now())), { concurrency: 8 }),
  )
  while (starts.length <= RATE.max * WINDOWS) await sleep(50)
  await Promise.all(workers.map((worker) => worker.stop()))
  const elapsedMs = Number(starts[RATE.max * WINDOWS]) - Number(starts[0])
  return [
    {
      what: 'Use of the permitted rate, %',
      bound: ['≥', 90],
      measured: (100 * WINDOWS * RATE.perMs) / elapsedMs,
    },
  ]
}

/** The node's CPU time for claims and their completions. Both queues hold the same number of jobs, and take turns. */
async function groups(): Promise<Target[]> {
  for (const count of [1, GROUPS]) {
    const queue = db.queues.get(`groups-${count}`)
    await Promise.all(
      range(GROUPS * JOBS_PER_GROUP).map((at) =>
        queue.add(at, { group: `tenant-${Math.floor(at / JOBS_PER_GROUP) % count}` }),
      ),
    )
    await claimCostUs(count, 10)
  }
  const targets: Target[] = []
  for (const size of [1, 10]) {
    let [oneUs, manyUs] = [0, 0]
    for (let round = 0; round < ROUNDS; round++) {
      oneUs += await claimCostUs(1, size)
      manyUs += await claimCostUs(GROUPS, size)
    }
    targets.push({
      what: `CPU time of a claim of ${size}: 10,000 groups ÷ one`,
      bound: ['≤', 1.5],
      measured: manyUs / oneUs,
    })
  }
  return targets
}

async function claimCostUs(groupCount: number, size: number): Promise<number> {
  const [key, startUs] = [`groups-${groupCount}`, server.cpuUs()]
  let completion: Promise<unknown> = Promise.resolve()
  for (let claim = 0; claim < CLAIMS_PER_ROUND; claim++) {
    const [reply] = await Promise.all([db.keys.command('HOLDFAST.QLEASE', key, size, 60_000), completion])
    const [, , token, jobs] = reply as [number, number, number, [string][]]
    assert.equal(jobs.length, size)
    completion = db.keys.command('HOLDFAST.QCOMPLETE', key, 'EACH', ...jobs.flatMap(([id]) => [id, token]))
  }
  await completion
  return server.cpuUs() - startUs
}

/** Each worker has its own queue. Counts the node and this process. */
async function idle(): Promise<Target[]> {
  const cpuUs = (): number => server.cpuUs() + process.cpuUsage().user + process.cpuUsage().system
  const percentOver = async (durationMs: number): Promise<number> => {
    await sleep(2_000)
    const startUs = cpuUs()
    await sleep(durationMs)
    return (cpuUs() - startUs) / durationMs / 10
  }
  const without = await percentOver(4_000)
  const workers = range(IDLE_WORKERS).map((at) => db.queues.get(`idle-${at}`).work(() => {}))
  const measured = (await percentOver(IDLE_MS)) - without
  await Promise.all(workers.map((worker) => worker.stop()))
  return [{ what: 'CPU time that 1,000 idle workers add, % of a core', bound: ['≤', 3], measured }]
}

try {
  const measures = [rate, idle, groups].filter(({ name }) => name === (only ?? name))
  assert(measures.length > 0, '--only is rate, groups or idle')
  const targets: Target[] = []
  for (const measure of measures) {
    console.error(`measuring: ${measure.name}`)
    targets.push(...(await measure()))
  }
  console.log(targetTable(targets))
} finally {
  await db.close()
  await server.stop()
}
