/** One of a store's application processes: callers with exponential think times, and a job worker. A wrong result ends the process. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { createSimRandom } from '../../sim/world/random.ts'
import { ConnectionPool } from '../application/connection-pool.ts'
import { withRequestSignal } from '../application/request-signal.ts'
import { holdfastClient } from './holdfast-store.ts'
import { createRequests, type Ledger } from './workload.ts'

export type Setup = {
  readonly name: string
  /** Null for PostgreSQL. */
  readonly checkout: string | null
  readonly url: string
  /** Each request passes a signal of its own to its calls. */
  readonly hasSignals: boolean
  readonly callers: number
  readonly thinkMs: number
  readonly initialPosts: number
}
/** Runs until it has reached both `requests` and `ms`, and then until no job is left. */
export type Task = { readonly requests?: number; readonly ms?: number; readonly poolSize: number }
export type Done = Ledger & { readonly latenciesMs: number[] }

const DRAIN_POLL_MS = 20
const DRAIN_TIMEOUT_MS = 120_000

process.on('disconnect', () => process.exit())
const { name, checkout, url, hasSignals, callers, thinkMs, initialPosts } = JSON.parse(
  process.argv[2] as string,
) as Setup
const pool = new ConnectionPool(callers)
const client = await (checkout === null
  ? (await import('./postgres-store.ts')).postgresClient(url, pool, callers)
  : holdfastClient(checkout, url))
const random = createSimRandom(name)
const request = createRequests(client, random.fork('requests'), name, initialPosts)

async function run({ requests = 0, ms = 0, poolSize }: Task): Promise<Done> {
  pool.resize(poolSize)
  const done: Done = { published: [], liked: [], latenciesMs: [] }
  const stopWorker = client.work()
  const endMs = performance.now() + ms
  const call = async (): Promise<void> => {
    while (done.latenciesMs.length < requests || performance.now() < endMs) {
      await sleep(-thinkMs * Math.log(1 - random.next()))
      const startMs = performance.now()
      await (hasSignals ? withRequestSignal((options) => request(done, options)) : request(done))
      done.latenciesMs.push(performance.now() - startMs)
    }
  }
  await Promise.all(Array.from({ length: callers }, call))
  const deadlineMs = performance.now() + DRAIN_TIMEOUT_MS
  while (performance.now() < deadlineMs && (await client.hasJobs())) await sleep(DRAIN_POLL_MS)
  await stopWorker()
  assert(performance.now() < deadlineMs, 'timed out waiting for the jobs')
  return done
}

process.on('message', (task: Task) => void run(task).then((result) => process.send?.(result)))
process.send?.('ready')
