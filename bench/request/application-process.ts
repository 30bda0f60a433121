/**
 * The application of one subject, in its own process so that subjects share no heap and no compiled code. It loads the data,
 * reports its calls, and then answers each task. A wrong result ends the process.
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type * as Holdfast from '../../src/index.ts'
import { ConnectionPool } from '../application/connection-pool.ts'
import { withRequestSignal } from '../application/request-signal.ts'
import { handoffCalls } from './handoffs.ts'
import { holdfastStore } from './holdfast-store.ts'
import type { SubjectName } from './report.ts'
import { CALLERS, type CallName, type Calls, loadChat } from './workload.ts'

export type Setup = {
  readonly name: SubjectName
  /** The checkout or release of Holdfast. */
  readonly root: string
  /** The server's URL, or a path for the data. */
  readonly location: string
  readonly users: number
}
/** Runs until it has reached both `calls` and `ms`. */
export type Task = {
  readonly call: CallName
  readonly callers: number
  readonly calls?: number
  readonly ms?: number
  /** Each request passes a signal of its own to its calls. */
  readonly hasSignals?: boolean
  /** Repeats the task for each size of PostgreSQL's pool, and keeps the best. */
  readonly tunesPool?: boolean
}
export type Done = { readonly calls: number; readonly ms: number; readonly poolSize?: number }

const { name, root, location, users } = JSON.parse(process.argv[2] as string) as Setup
const pool = new ConnectionPool(CALLERS)

async function start(): Promise<Calls> {
  if (name === 'handoffs') return handoffCalls(location)
  if (name === 'postgres' || name === 'sqlite') {
    const { postgresStore, sqliteStore } = await import('./sql-stores.ts')
    return loadChat(name === 'sqlite' ? sqliteStore(location) : await postgresStore(location, pool), users)
  }
  const { open, connect } = (await import(join(root, 'src/index.ts'))) as typeof Holdfast
  const db = await (name === 'connect'
    ? connect(location)
    : open({ dataDir: location, shared: name === 'shared' }))
  return loadChat(await holdfastStore(db), users)
}

async function run(task: Task): Promise<Done> {
  const call = available[task.call] ?? assert.fail(`${name} has no ${task.call}`)
  const startMs = performance.now()
  let calls = 0
  const work = async (caller: number): Promise<void> => {
    while (calls < (task.calls ?? 0) || performance.now() - startMs < (task.ms ?? 0)) {
      calls++
      const user = Math.floor(Math.random() * Math.floor(users / task.callers)) * task.callers + caller
      await (task.hasSignals ? withRequestSignal((options) => call(user, options)) : call(user))
    }
  }
  await Promise.all(Array.from({ length: task.callers }, (_, caller) => work(caller)))
  return { calls, ms: performance.now() - startMs }
}

async function tunePool(task: Task): Promise<Done> {
  const poolSize = await pool.tune(task.callers, () =>
    run(task).then(({ calls, ms }) => (1_000 * calls) / ms),
  )
  return { ...(await run(task)), poolSize }
}

process.on('disconnect', () => process.exit())
const available = await start()
process.on(
  'message',
  (task: Task) => void (task.tunesPool ? tunePool : run)(task).then((result) => process.send?.(result)),
)
process.send?.(Object.keys(available))
