/**
 * Runs bulk clients against three real nodes, beside an ordinary client, and exits with 1 if any client saw an error or
 * the cluster held an election. Each case gets a new cluster. bench/keys.md describes the flags.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { availableParallelism } from 'node:os'
import { parseArgs } from 'node:util'
import { Worker } from 'node:worker_threads'
import { renderColumns } from '../../src/cli-support/columns.ts'
import type { Endpoint } from '../../test/faults/nemesis/node-process.ts'
import { DATA_GROUP, type RealCluster, startCluster } from '../../test/faults/nemesis/real-cluster.ts'
import { cpuMicroseconds, peakMib } from '../probes/process-usage.ts'
import type { BystanderResult } from './bystander-worker.ts'
import { CASES, type OverloadCase } from './cases.ts'

const HEADER = [
  'CASE',
  'COUNT',
  'SECONDS',
  'NODE CPU S',
  'OTHER P99 MS',
  'OTHER MAX MS',
  'PEAK RSS MIB',
  'RESULT',
]

const { values } = parseArgs({
  options: {
    cases: { type: 'string', default: Object.keys(CASES).join() },
    scale: { type: 'string', default: '1' },
    through: { type: 'string', default: 'leader' },
    busy: { type: 'boolean', default: false },
    logs: { type: 'boolean', default: false },
  },
})
const scales = values.scale.split(',').map(Number)
assert(
  scales.every((scale) => scale > 0),
  '--scale takes positive numbers',
)
assert(['leader', 'follower'].includes(values.through), '--through takes leader or follower')
const chosen = values.cases.split(',').map((name) => ({
  name,
  ...(CASES[name] ?? assert.fail(`unknown case ${name}; the cases are ${Object.keys(CASES).join(', ')}`)),
}))

const rows: string[][] = []
for (const { name, ...overload } of chosen) {
  const cluster = await startCluster({ nodes: 3, flags: overload.flags ?? [] })
  const spinners = Array.from(
    { length: values.busy ? availableParallelism() : 0 },
    () => new Worker('for (;;);', { eval: true }),
  )
  try {
    for (const scale of scales) {
      const count = Math.ceil(overload.count * scale)
      const { figures, failures } = await measure(cluster, overload, count)
      rows.push([name, String(count), ...figures, failures.length === 0 ? 'ok' : 'FAILED'])
      console.error(`finished ${rows.at(-1)?.join(' ')}`)
      for (const failure of failures) console.error(`${name}: ${failure}`)
      if (failures.length > 0) process.exitCode = 1
    }
    if (values.logs) console.error(cluster.logs())
  } finally {
    await Promise.all(spinners.map((spinner) => spinner.terminate()))
    await cluster.destroy()
  }
}
console.log(renderColumns(HEADER, rows))

async function measure(
  cluster: RealCluster,
  { run }: OverloadCase,
  count: number,
): Promise<{ figures: string[]; failures: string[] }> {
  const leader = await cluster.leader()
  const follower = cluster.nodes.find((node) => node !== leader) ?? assert.fail('there is no follower')
  const { redis } = values.through === 'leader' ? leader : follower
  const pids = cluster.nodes.map(({ pid }) => pid)
  const termBefore = await dataTerm(cluster)
  const stopBystander = await startBystander(redis)
  const [startedMs, cpuBefore] = [performance.now(), cpuMicroseconds(pids)]
  const failures = await run(redis, count)
  const seconds = (performance.now() - startedMs) / 1_000
  const cpuSeconds = (cpuMicroseconds(pids) - cpuBefore) / 1e6
  const { latenciesMs, errors } = await stopBystander()
  if (errors.length > 0) failures.push(`the other client saw ${errors.length} errors, first ${errors[0]}`)
  const termAfter = await dataTerm(cluster)
  if (termAfter !== termBefore)
    failures.push(`an election raised the term from ${termBefore} to ${termAfter}`)
  latenciesMs.sort((left, right) => left - right)
  const quantile = (share: number): number => latenciesMs[Math.ceil(latenciesMs.length * share) - 1] ?? 0
  const rounded = [quantile(0.99), quantile(1), Math.max(...pids.map(peakMib))].map((each) => each.toFixed(0))
  return { figures: [seconds.toFixed(1), cpuSeconds.toFixed(1), ...rounded], failures }
}

async function dataTerm(cluster: RealCluster): Promise<number> {
  const status = await cluster.status(await cluster.leader())
  return status?.groups.find(({ gid }) => gid === DATA_GROUP)?.term ?? assert.fail('the leader has no status')
}

async function startBystander(endpoint: Endpoint): Promise<() => Promise<BystanderResult>> {
  const worker = new Worker(new URL('./bystander-worker.ts', import.meta.url), { workerData: endpoint })
  await once(worker, 'message')
  return async () => {
    worker.postMessage('stop')
    const [result] = await once(worker, 'message')
    return result as BystanderResult
  }
}
