/**
 * `db.queues` beside BullMQ, Graphile Worker and pg-boss, with every add synced to disk. Run
 * `bash bench/application/setup.sh` first; bench/README.md has the flags.
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { connect, type Queue } from '../../src/index.ts'
import { numberOption } from '../../tools/number-option.ts'
import { holdfastServer, type MeasuredServer, postgresServer, redisServer } from '../application/servers.ts'
import { choose } from '../choose.ts'
import { summarize } from '../reports/rounds.ts'
import { targetTable } from '../reports/targets.ts'
import { RESULTS, SMOKE_RESULTS, saveRun, startRun } from '../results.ts'
import {
  bullMq,
  CONCURRENCY,
  type Driver,
  graphileWorker,
  holdfast,
  type Payload,
  pgBoss,
} from './drivers.ts'
import {
  type Backlog,
  type QueueName,
  type QueueRun,
  queueTargets,
  renderQueues,
  type Sample,
  TITLES,
} from './report.ts'

/** The delay is measured at a rate that every queue sustains. */
const DELAY_JOBS = 100
const DELAY_INTERVAL_MS = 10
const WARM_UP_MS = 3_000
const BACKLOG_MS = 2_000
const FILL_BATCH = 1_000
const TEXT = 'v'.repeat(100)

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '10' },
    only: { type: 'string' },
    backlogs: { type: 'string' },
    profile: { type: 'string' },
    results: { type: 'string' },
  },
})
const roundCount = numberOption('--rounds', values.rounds)
const measureMs = numberOption('--seconds', values.seconds) * 1_000
const backlogSizes = (values.backlogs ?? '1000,100000,1000000')
  .split(',')
  .map((text) => numberOption('--backlogs', text))
const names = Object.keys(TITLES) as QueueName[]
const only = choose('--only', values.only ?? names.join(), names)
const payload = (): Payload => ({ addedAtMs: performance.now(), text: TEXT })

async function measure(
  driver: Driver,
  server: MeasuredServer,
  name: string,
  warmUpMs: number,
): Promise<Sample> {
  const delays: number[] = []
  const queue = await driver(
    server.url,
    name,
    ({ addedAtMs }) => void delays.push(performance.now() - addedAtMs),
  )
  let added = 0
  const saturate = async (durationMs: number): Promise<number> => {
    const [first, endMs] = [added, performance.now() + durationMs]
    const produce = async (): Promise<void> => {
      for (; performance.now() < endMs; added++) await queue.add(payload())
    }
    await Promise.all(Array.from({ length: CONCURRENCY }, produce))
    while (delays.length < added) await sleep(2)
    return added - first
  }
  // The warm-up opens the pool's connections.
  await saturate(warmUpMs)
  const [startMs, startUs] = [performance.now(), server.cpuUs()]
  const jobs = await saturate(measureMs)
  const [elapsedMs, serverUs] = [performance.now() - startMs, server.cpuUs() - startUs]
  for (let job = 0; job < DELAY_JOBS; job++, added++)
    await Promise.all([queue.add(payload()), sleep(DELAY_INTERVAL_MS)])
  while (delays.length < added) await sleep(2)
  await queue.close()
  assert.equal(delays.length, added, 'a job ran twice')
  const sorted = delays.slice(-DELAY_JOBS).sort((left, right) => left - right)
  const percentile = (share: number): number => sorted[Math.ceil(share * DELAY_JOBS) - 1] as number
  return {
    perSecond: (1_000 * jobs) / elapsedMs,
    serverUs: serverUs / jobs,
    delayMs: percentile(0.5),
    delayP99Ms: percentile(0.99),
  }
}

/** Server CPU time per job. Each handler adds a job, so the backlog keeps its size. */
async function cycleJobs(queue: Queue<Payload>, server: MeasuredServer): Promise<number> {
  let jobs = 0
  const startUs = server.cpuUs()
  const worker = queue.work(() => queue.add(payload()).then(() => jobs++), { concurrency: CONCURRENCY })
  await sleep(BACKLOG_MS)
  await worker.stop()
  return (server.cpuUs() - startUs) / jobs
}

/** Each backlog has its own node, and the nodes take turns. Round 0 is a warm-up. */
async function measureBacklogs(): Promise<Backlog[]> {
  const nodes = []
  try {
    for (const waiting of backlogSizes) {
      console.error(`a backlog of ${waiting} jobs`)
      const server = await holdfastServer(values.profile)
      const db = await connect(server.url)
      const queue = db.queues.get<Payload>('backlog')
      nodes.push({ waiting, server, db, queue, costs: [] as number[] })
      for (let missing = waiting; missing > 0; missing -= FILL_BATCH)
        await Promise.all(Array.from({ length: Math.min(missing, FILL_BATCH) }, () => queue.add(payload())))
    }
    for (let round = 0; round <= roundCount; round++)
      for (const { queue, server, costs } of nodes) costs.push(await cycleJobs(queue, server))
    return nodes.map(({ waiting, server, costs }) => ({
      waiting,
      serverUs: summarize(costs.slice(1)).median,
      memoryMib: server.memoryMib(),
    }))
  } finally {
    for (const { db, server } of nodes) await db.close().then(() => server.stop())
  }
}

const record = startRun(['queues'])
const ours = (): Promise<MeasuredServer> => holdfastServer(values.profile)
const postgres = (): Promise<MeasuredServer> => postgresServer(512)
/** Subjects with the same function share its server. */
const subjects: Record<QueueName, readonly [Driver, () => Promise<MeasuredServer>]> = {
  exactlyOnce: [holdfast(true), ours],
  holdfast: [holdfast(false), ours],
  bullRedis: [bullMq, redisServer],
  graphile: [graphileWorker, postgres],
  boss: [pgBoss(false), postgres],
  bossNotify: [pgBoss(true), postgres],
  bullHoldfast: [bullMq, holdfastServer],
}
const servers = new Map<() => Promise<MeasuredServer>, MeasuredServer>()
try {
  const rounds: Record<QueueName, Sample>[] = []
  for (let round = 1; round <= roundCount; round++) {
    const samples = {} as Record<QueueName, Sample>
    for (const name of round % 2 === 0 ? only.toReversed() : only) {
      const [driver, start] = subjects[name]
      const server = servers.get(start) ?? (await start())
      servers.set(start, server)
      // The first warm-up also covers JIT compilation.
      samples[name] = await measure(
        driver,
        server,
        `${name}${round}`,
        round === 1 ? WARM_UP_MS : WARM_UP_MS / 3,
      )
      console.error(`round ${round}, ${name}: ${Math.round(samples[name].perSecond)} jobs/s`)
    }
    rounds.push(samples)
  }
  const run: QueueRun = {
    ...record,
    measureMs,
    rounds,
    backlogs: values.only === undefined ? await measureBacklogs() : [],
  }
  const isSmoke =
    (values.only ?? values.backlogs ?? values.profile) !== undefined || roundCount * measureMs < 30_000
  console.log(`${renderQueues(run)}\n${targetTable(queueTargets(run))}`)
  console.error(`saved in ${saveRun(values.results ?? (isSmoke ? SMOKE_RESULTS : RESULTS), 'queues', run)}`)
} finally {
  await Promise.all([...servers.values()].map((server) => server.stop()))
}
