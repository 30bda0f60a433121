/**
 * The application of one subject, in its own process so that subjects share no heap and no compiled code. It loads the data,
 * reports its calls, and then answers each task. A wrong result ends the process.
 */
import assert from 'node:assert/strict'
import { withRequestSignal } from '../application/request-signal.ts'
import { type Extent, type Outcome, runCallers } from '../runner/callers.ts'
import { answerTasks } from '../runner/task-process.ts'
import type { Postgres } from '../stores/postgres.ts'
import { holdfastStore } from './holdfast-store.ts'
import { CALLERS, type CallName, type Calls, loadChat } from './workload.ts'

export type Setup = {
  readonly name: 'open' | 'shared' | 'connect' | 'postgres' | 'sqlite'
  /** The server's URL, or a path for the data. */
  readonly location: string
  readonly users: number
  /** Each request passes a signal of its own to its calls. */
  readonly hasSignals: boolean
}
export type Task = Extent & { readonly call: CallName; readonly callers: number; readonly poolSize: number }

const { name, location, users, hasSignals } = JSON.parse(process.argv[2] as string) as Setup
let postgres: Postgres | undefined

async function start(): Promise<Calls> {
  if (name === 'sqlite') return loadChat((await import('./sql-stores.ts')).sqliteStore(location), users)
  if (name === 'postgres') {
    const { GENERIC_PLANS, Postgres: Pool } = await import('../stores/postgres.ts')
    postgres = await Pool.connect(location, CALLERS, GENERIC_PLANS)
    return loadChat((await import('./sql-stores.ts')).postgresStore(postgres), users)
  }
  const { open, connect } = await import('../../src/index.ts')
  const db = await (name === 'connect'
    ? connect(location)
    : open({ dataDir: location, shared: name === 'shared' }))
  return loadChat(await holdfastStore(db), users)
}

function run(task: Task): Promise<Outcome> {
  const call = available[task.call] ?? assert.fail(`${name} has no ${task.call}`)
  postgres?.resize(task.poolSize)
  return runCallers(task.callers, task, (caller) => {
    const user = Math.floor(Math.random() * Math.floor(users / task.callers)) * task.callers + caller
    return hasSignals ? withRequestSignal((options) => call(user, options)) : call(user)
  })
}

process.on('disconnect', () => process.exit())
const available = await start()
answerTasks(run, Object.keys(available))
