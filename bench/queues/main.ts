/**
 * `db.queues` beside BullMQ, Graphile Worker and pg-boss, with every add synced to disk. Needs bench/application/setup.sh.
 *
 *   node bench/queues/main.ts [--only exactlyOnce,holdfast,bullHoldfast,graphile,boss,bossNotify,bullRedis]
 *     [--rounds 3] [--seconds 10] [--profile DIRECTORY]
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { holdfastServer, type MeasuredServer, postgresServer, redisServer } from '../application/servers.ts'
import { choose } from '../choose.ts'
import type { Figures } from '../reports/rounds.ts'
import { commonFlags, HOLDFAST, startBenchmark } from '../runner/benchmark.ts'
import { runCallers } from '../runner/callers.ts'
import { takeTurns } from '../runner/compare.ts'
import {
  bullMq,
  CONCURRENCY,
  type Driver,
  graphileWorker,
  holdfast,
  type Payload,
  pgBoss,
} from './drivers.ts'

/** Subjects with the same `start` share its server. */
type Subject = {
  readonly id: string
  readonly name: string
  readonly driver: Driver
  readonly start: () => Promise<MeasuredServer>
}

/** The delay is measured at a rate that every queue sustains. */
const DELAY_JOBS = 100
const DELAY_INTERVAL_MS = 10
const WARM_UP_MS = 3_000
const TEXT = 'v'.repeat(100)

const { values } = parseArgs({
  options: {
    ...commonFlags(3, 10),
    only: { type: 'string' },
    profile: { type: 'string' },
  },
})
const { rounds, ms, report } = startBenchmark(values)
await using running = new AsyncDisposableStack()
const payload = (): Payload => ({ addedAtMs: performance.now(), text: TEXT })

/** The latencies run from an add to the start of its handler. */
async function measure(
  driver: Driver,
  server: MeasuredServer,
  name: string,
  warmUpMs: number,
): Promise<Figures> {
  const delays: number[] = []
  const queue = await driver(
    server.url,
    name,
    ({ addedAtMs }) => void delays.push(performance.now() - addedAtMs),
  )
  let added = 0
  const saturate = async (durationMs: number): Promise<number> => {
    const jobs = (await runCallers(CONCURRENCY, { ms: durationMs }, () => queue.add(payload()))).latenciesMs
      .length
    added += jobs
    while (delays.length < added) await sleep(2)
    return jobs
  }
  // The warm-up opens the pool's connections.
  await saturate(warmUpMs)
  const [startMs, startUs] = [performance.now(), server.cpuUs()]
  const jobs = await saturate(ms)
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
    p50Ms: percentile(0.5),
    p99Ms: percentile(0.99),
  }
}

const node = (): Promise<MeasuredServer> => holdfastServer(values.profile)
const postgres = (): Promise<MeasuredServer> => postgresServer(512)
const all: readonly Subject[] = [
  { id: 'exactlyOnce', name: `${HOLDFAST}, exactly once`, driver: holdfast(true), start: node },
  { id: 'holdfast', name: `${HOLDFAST}, at least once`, driver: holdfast(false), start: node },
  { id: 'bullHoldfast', name: 'BullMQ on Holdfast', driver: bullMq, start: holdfastServer },
  { id: 'graphile', name: 'Graphile Worker', driver: graphileWorker, start: postgres },
  { id: 'boss', name: 'pg-boss, polling', driver: pgBoss(false), start: postgres },
  { id: 'bossNotify', name: 'pg-boss, NOTIFY', driver: pgBoss(true), start: postgres },
  { id: 'bullRedis', name: 'BullMQ on Redis', driver: bullMq, start: redisServer },
]
const ids = all.map(({ id }) => id)
const only = choose('--only', values.only ?? ids.join(), ids)
const subjects = all.filter(({ id }) => only.includes(id))
const servers = new Map<Subject['start'], MeasuredServer>()
for (const { start } of subjects) if (!servers.has(start)) servers.set(start, running.use(await start()))
const jobs = await takeTurns('Jobs', subjects, rounds, ({ id, driver, start }, round) => {
  // The first warm-up also covers JIT compilation.
  const warmUpMs = Math.min(ms, round === 0 ? WARM_UP_MS : WARM_UP_MS / 3)
  return measure(driver, servers.get(start) as MeasuredServer, `${id}${round}`, warmUpMs)
})
report('queues', { Jobs: jobs })
