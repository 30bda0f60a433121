/** One application on one store, in its own process so that the stores share no heap and no compiled code. */

import assert from 'node:assert/strict'
import { createSimRandom } from '../../sim/world/random.ts'
import type * as Holdfast from '../../src/index.ts'
import { type Extent, type Outcome, runCallers } from '../runner/callers.ts'
import { answerTasks } from '../runner/task-process.ts'
import type { Application, Read } from './application.ts'
import { shop } from './shop.ts'
import { loadHoldfast, loadPostgres, type RunRead } from './stores.ts'
import { tracker } from './tracker.ts'

export type Setup = {
  readonly name: 'open' | 'connect' | 'postgres'
  readonly application: 'tracker' | 'shop'
  readonly scale: number
  readonly callers: number
  /** The server's URL, or a path for the data. */
  readonly location: string
}
/** Without an extent, the process returns the results of calls whose arguments are the same in every process. */
export type Task = { readonly read: string; readonly extent?: Extent; readonly forcesGenericPlan?: boolean }

const CHECKED_CALLS = 10
const HITS_MAX = 16_384
const TIMESTAMP = /^\d{4}-\d\d-\d\dT/

const setup = JSON.parse(process.argv[2] as string) as Setup
const application = { tracker, shop }[setup.application](setup.scale) as Application

async function load({ name, location, callers }: Setup): Promise<RunRead> {
  if (name === 'postgres') return loadPostgres(location, callers, application)
  const { open, connect } = await import('../../src/index.ts')
  const options = { deadlineMs: 120_000 }
  return loadHoldfast(
    await (name === 'open' ? open({ dataDir: location }) : connect(location, options)),
    application,
  )
}

async function sampleResults(read: Read<unknown>): Promise<unknown[][]> {
  const random = createSimRandom(read.title)
  const results: Holdfast.Row[][] = []
  for (let call = 0; call < CHECKED_CALLS; call++) {
    const args = read.draw(random)
    const rows = (await runRead(read, read.isRanked ? args.with(-1, HITS_MAX) : args)) as Holdfast.Row[]
    results.push(
      read.isRanked ? rows.sort((left, right) => (String(left['id']) < String(right['id']) ? -1 : 1)) : rows,
    )
  }
  // PostgreSQL returns the dates of related rows as strings.
  return JSON.parse(JSON.stringify(results), (_, value: unknown) =>
    typeof value === 'string' && TIMESTAMP.test(value) ? new Date(value) : value,
  ) as unknown[][]
}

const random = createSimRandom('calls')

function run({ read: name, extent, forcesGenericPlan }: Task): Promise<Outcome | unknown[][]> {
  const read = application.reads[name] ?? assert.fail(`the application has no read ${name}`)
  if (extent === undefined) return sampleResults(read)
  return runCallers(setup.callers, extent, () => runRead(read, read.draw(random), forcesGenericPlan))
}

process.on('disconnect', () => process.exit())
const runRead = await load(setup)
answerTasks(run)
