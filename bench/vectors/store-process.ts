/** The process that holds a library or is the client of a server. It runs its parent's tasks one at a time. */
import assert from 'node:assert/strict'
import { inspect } from 'node:util'
import { readQueries } from './data-set.ts'
import type { Configure } from './store.ts'
import {
  cpuUsOf,
  type Searches,
  type StoreAnswers,
  type StoreReply,
  type StoreTask,
  type Subject,
} from './store-task.ts'
import { STORES } from './stores.ts'

type Opened = Subject & { readonly configure: Configure; readonly queries: readonly Float32Array[] }

let opened: Opened | null = null

process.on('disconnect', () => process.exit(0))
process.on('message', (task: StoreTask) => {
  run(task).then(
    (answer) => reply({ answer }),
    (error: unknown) => reply({ failure: inspect(error) }),
  )
})

function reply(message: StoreReply): void {
  process.send?.(message)
}

async function run(task: StoreTask): Promise<StoreAnswers[StoreTask['kind']]> {
  if (task.kind === 'search') return search(opened ?? assert.fail('the store is not open'), task)
  const driver = await STORES[task.store].driver()
  if (task.kind === 'open') {
    opened = { ...task, configure: await driver.open(task.place), queries: readQueries(task.place.data) }
    return null
  }
  const cost = { seconds: 0, cpuSeconds: 0 }
  await driver.build(task.place, async (work) => {
    const [beganUs, beganMs] = [cpuUsOf(task), performance.now()]
    await work()
    cost.seconds = (performance.now() - beganMs) / 1_000
    cost.cpuSeconds = (cpuUsOf(task) - beganUs) / 1_000_000
  })
  return cost
}

/** A closed loop over the queries, in order. */
async function search(
  store: Opened,
  { effort, scope, clients, measureMs, searchesMin }: Searches,
): Promise<StoreAnswers['search']> {
  const { configure, queries } = store
  const searchOne = await configure(effort, scope)
  const answers: number[][] = []
  const latenciesMs: number[] = []
  const [beganUs, beganMs] = [cpuUsOf(store), performance.now()]
  const clientBegan = process.cpuUsage()
  let started = 0
  const loop = async (client: number): Promise<void> => {
    for (let nowMs = beganMs; nowMs < beganMs + measureMs || started < searchesMin;) {
      const number = started++
      const at = number % queries.length
      const rows = await searchOne(queries[at] as Float32Array, client, number)
      if (number === at) answers[at] = Array.from(rows)
      const endMs = performance.now()
      latenciesMs.push(endMs - nowMs)
      nowMs = endMs
    }
  }
  await Promise.all(Array.from({ length: clients }, (_, client) => loop(client)))
  const perSecond = (started / (performance.now() - beganMs)) * 1_000
  const { user, system } = process.cpuUsage(clientBegan)
  const cpuUs = (cpuUsOf(store) - beganUs) / started
  const p99Ms = Float64Array.from(latenciesMs).sort()[Math.floor((started - 1) * 0.99)] as number
  return { cost: { perSecond, p99Ms, cpuUs, clientCpuUs: (user + system) / started }, answers }
}
