/** One of a store's application processes: callers with exponential think times, and a job worker. A wrong result ends the process. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { createSimRandom } from '../../sim/world/random.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { withRequestSignal } from '../application/request-signal.ts'
import { type Extent, runCallers } from '../runner/callers.ts'
import { answerTasks } from '../runner/task-process.ts'
import { holdfastClient } from './holdfast-store.ts'
import { createRequests, type Ledger } from './workload.ts'

export type Setup = {
  readonly name: string
  readonly store: 'holdfast' | 'postgres'
  readonly url: string
  /** Each request passes a signal of its own to its calls. */
  readonly hasSignals: boolean
  readonly callers: number
  readonly thinkMs: number
  readonly initialPosts: number
}
/** After its requests, a task runs until no job is left. */
export type Task = Extent & { readonly poolSize: number }
export type Done = Ledger & { readonly latenciesMs: readonly number[] }

const DRAIN_POLL_MS = 20
const DRAIN_TIMEOUT_MS = 120_000

process.on('disconnect', () => process.exit())
const { name, store, url, hasSignals, callers, thinkMs, initialPosts } = JSON.parse(
  process.argv[2] as string,
) as Setup
const client = await (store === 'postgres'
  ? (await import('./postgres-store.ts')).postgresClient(url, callers)
  : holdfastClient(PROJECT_ROOT, url))
const random = createSimRandom(name)
const request = createRequests(client, random.fork('requests'), name, initialPosts)

async function run(task: Task): Promise<Done> {
  client.resizePool?.(task.poolSize)
  const ledger: Ledger = { published: [], liked: [] }
  const stopWorker = client.work()
  const { latenciesMs } = await runCallers(
    callers,
    task,
    () => (hasSignals ? withRequestSignal((options) => request(ledger, options)) : request(ledger)),
    () => sleep(-thinkMs * Math.log(1 - random.next())),
  )
  const deadlineMs = performance.now() + DRAIN_TIMEOUT_MS
  while (performance.now() < deadlineMs && (await client.hasJobs())) await sleep(DRAIN_POLL_MS)
  await stopWorker()
  assert(performance.now() < deadlineMs, 'timed out waiting for the jobs')
  return { ...ledger, latenciesMs }
}

answerTasks(run)
