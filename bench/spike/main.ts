/**
 * Offers each store multiples of its capacity in an open loop, each followed by half of it, and checks that exactly the acknowledged
 * writes are stored. The capacity is the better rate of 8 and 32 callers in a closed loop. Needs bench/application/setup.sh, and root
 * for the memory limit of the three nodes.
 *
 *   node bench/spike/main.ts [--stores open,cluster,postgres] [--loads 0.5,1,2,3,10] [--seconds 10]
 *     [--plot bench/images/spike.svg] [--table bench/results/spike.md]
 */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { numberOption } from '../../tools/number-option.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { clusterStore, embeddedStore } from './holdfast-store.ts'
import { postgresStore } from './postgres-store.ts'
import { type Curve, type Point, renderPlot, renderTable } from './report.ts'
import { closedRate, offer, type Sample, TIMEOUT_MS, type Writes } from './workload.ts'

const STORES = new Map([
  ['open', { title: 'Holdfast, open()', colour: '#d55e00', start: embeddedStore }],
  ['cluster', { title: 'Holdfast, three nodes', colour: '#009e73', start: clusterStore }],
  ['postgres', { title: 'PostgreSQL', colour: '#0072b2', start: postgresStore }],
])
const RECOVERY_MS = 2_000
const AFTER_MS = 1_000

const { values } = parseArgs({
  options: {
    stores: { type: 'string', default: [...STORES.keys()].join() },
    loads: { type: 'string', default: '0.5,1,2,3,10' },
    seconds: { type: 'string', default: '10' },
    plot: { type: 'string', default: join(PROJECT_ROOT, 'bench/images/spike.svg') },
    table: { type: 'string', default: join(PROJECT_ROOT, 'bench/results/spike.md') },
  },
})
const spikeMs = 1_000 * numberOption('--seconds', values.seconds)
const loads = values.loads.split(',').map(Number)
assert(
  loads.every((load) => load > 0),
  '--loads must be positive numbers',
)

const ascending = (numbers: readonly number[]): number[] => numbers.toSorted((left, right) => left - right)
const medianMs = (samples: readonly Sample[]): number =>
  ascending(samples.map(({ latencyMs }) => latencyMs))[samples.length >> 1] ?? Number.POSITIVE_INFINITY

async function measure(name: string): Promise<Curve> {
  const { start, ...label } = STORES.get(name) ?? assert.fail(`there is no store ${name}`)
  await using running = new AsyncDisposableStack()
  const store = await start(running)
  const acknowledged: Writes = { orders: [], jobs: [] }
  let number = 0
  const request = (): Promise<boolean> => store.request(++number, acknowledged)
  // Warm up.
  await closedRate(request, 16, 2 * spikeMs)
  const capacity = Math.max(
    await closedRate(request, 8, spikeMs / 2),
    await closedRate(request, 32, spikeMs / 2),
  )
  const points: Point[] = []
  for (const load of loads) {
    const samples = await offer(request, [
      [load * capacity, spikeMs],
      [capacity / 2, RECOVERY_MS + AFTER_MS],
    ])
    const good = samples.filter(({ arrivalMs, latencyMs }) => arrivalMs < spikeMs && latencyMs <= TIMEOUT_MS)
    // The backlog that drains after the spike is not part of its goodput.
    const ended = good.filter(({ arrivalMs, latencyMs }) => arrivalMs + latencyMs <= spikeMs)
    const afterMs = medianMs(samples.filter(({ arrivalMs }) => arrivalMs >= spikeMs + RECOVERY_MS))
    points.push({
      load,
      goodput: (1_000 * ended.length) / spikeMs / capacity,
      duringMs: medianMs(good),
      afterMs,
    })
  }
  const stored = await store.readBack()
  for (const kind of ['orders', 'jobs'] as const)
    assert.deepEqual(ascending(stored[kind]), ascending(acknowledged[kind]))
  assert.equal(stored.sold, acknowledged.orders.length)
  console.error(`${name} has exactly the ${stored.sold} acknowledged orders of ${number} requests`)
  return { ...label, capacity, points }
}

const curves: Curve[] = []
for (const name of values.stores.split(',')) {
  curves.push(await measure(name))
  writeFileSync(values.plot, renderPlot(curves, loads))
  writeFileSync(values.table, renderTable(curves))
}
console.log(renderTable(curves))
