/**
 * `connect()` on three busy but healthy nodes, beside the latest release with its own client. It measures the updates of one row
 * through all addresses and through the leader alone, and the nodes' CPU time for concurrent scans and filtered deletes
 * with and without hedges and retries.
 *
 *   node bench/failover/busy-cluster.ts [--rounds 3] [--seconds 2] [--texts 30000] [--only row|scans] [--attempt-timeout MS] [--no-previous]
 */
import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { NodeProcess } from '../../test/faults/nemesis/node-process.ts'
import { type RealCluster, startCluster } from '../../test/faults/nemesis/real-cluster.ts'
import { numberOption } from '../../tools/number-option.ts'
import { checkoutOf, connectOf, LATEST_RELEASE } from '../../tools/previous-release.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import { summarize } from '../reports/rounds.ts'
import { printRows, type Row } from '../stores/own-node.ts'
import type { BusyResult, BusyTask } from './busy-process.ts'

const CALLERS = 16
const PROCESSES = 4
const SCANS = 60
/** A new cluster balances its leaders, which must not count as a move under load. */
const BALANCE_MS = 5_000

const { values } = parseArgs({
  allowNegative: true,
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '2' },
    texts: { type: 'string', default: '30000' },
    only: { type: 'string' },
    'attempt-timeout': { type: 'string' },
    previous: { type: 'boolean', default: true },
  },
})
const rounds = numberOption('--rounds', values.rounds)
const textCount = numberOption('--texts', values.texts)
const durationMs = numberOption('--seconds', values.seconds) * 1_000

const attemptTimeout = values['attempt-timeout']
const scanOptions =
  attemptTimeout === undefined ? {} : { attemptTimeoutMs: numberOption('--attempt-timeout', attemptTimeout) }

const urlOf = (nodes: readonly NodeProcess[]): string =>
  `holdfast://${nodes.map(({ redis }) => `${redis.host}:${redis.port}`).join()}`
const sum = (numbers: readonly number[]): number => numbers.reduce((left, right) => left + right, 0)

/** Measures the two in turns, after a round that warms them up, and prints their medians. */
async function compare(
  unit: string,
  subject: () => Promise<number>,
  baseline: () => Promise<number>,
): Promise<string> {
  const pairs: [number, number][] = []
  for (let round = 0; round <= rounds; round++) pairs.push([await subject(), await baseline()])
  const medianOf = (at: 0 | 1): number => summarize(pairs.slice(1).map((pair) => pair[at])).median
  return `${(medianOf(0) / medianOf(1)).toFixed(2)}× (${medianOf(0).toFixed(0)} against ${medianOf(1).toFixed(0)} ${unit})`
}

async function createTables(checkout: string, url: string): Promise<void> {
  const connect = await connectOf(checkout)
  await using db = await connect(url)
  const counters = await db.tables.create('counters', { schema: { n: 'integer' } })
  await counters.insert([{ id: 1, n: 0 }])
  if (values.only === 'row') return
  const texts = await db.tables.create('texts', { schema: { body: 'string' } })
  for (let first = 0; first < textCount; first += 500)
    await texts.insert(
      Array.from({ length: 500 }, (_, at) => ({
        id: first + at,
        body: `Note ${first + at} of many. `.repeat(20),
      })),
    )
}

async function measure(
  checkout: string,
  cluster: RealCluster,
  children: readonly ChildProcess[],
): Promise<Row[]> {
  const all = urlOf(cluster.nodes)
  await createTables(checkout, all)
  await sleep(BALANCE_MS)
  const terms = async (): Promise<number> =>
    sum(
      (await cluster.status(await cluster.leader()))?.groups.map(({ term }) => term) ??
        assert.fail('no status'),
    )
  const termsBefore = await terms()
  let ejections = 0
  /** The attempts of each task so far. */
  const attempts: number[] = []
  const run = async (child: ChildProcess, task: BusyTask): Promise<number> => {
    child.send(task)
    const [result] = (await once(child, 'message')) as [BusyResult]
    ejections += result.ejections
    attempts.push(result.attempts)
    return result.perSecond
  }
  const update = async (url: string, processes: number): Promise<number> => {
    const task = { call: 'update', url, options: {}, callers: CALLERS / processes, durationMs } as const
    return sum(await Promise.all(children.slice(0, processes).map((child) => run(child, task))))
  }
  const scan = async (call: 'scan' | 'delete', options: BusyTask['options']): Promise<number> => {
    const pids = cluster.nodes.map(({ pid }) => pid)
    const beforeUs = cpuMicroseconds(pids)
    await run(children[0] as ChildProcess, { call, url: all, options, callers: SCANS, durationMs: 0 })
    return (cpuMicroseconds(pids) - beforeUs) / 1_000
  }
  const rows: Row[] = []
  for (const count of values.only === 'scans' ? [] : [1, PROCESSES]) {
    const ratio = await compare(
      'updates/s',
      () => update(all, count),
      async () => update(urlOf([await cluster.leader()]), count),
    )
    rows.push([`busy row, three addresses against the leader, processes: ${count}`, '≥ 0.7×', ratio])
  }
  for (const call of values.only === 'row' ? [] : (['scan', 'delete'] as const)) {
    const ratio = await compare(
      'ms',
      () => scan(call, scanOptions),
      () => scan(call, { attemptTimeoutMs: 60_000, hedgeAfterMs: 60_000 }),
    )
    rows.push([`CPU time of ${SCANS} ${call}s, with against without hedges and retries`, '≤ 1.2×', ratio])
    const repeating = attempts.slice(-2 * (rounds + 1)).filter((_, at) => at % 2 === 0)
    rows.push([
      `attempts of ${SCANS} ${call}s, in each round from the warm-up on`,
      `≤ ${1.2 * SCANS}`,
      repeating.join(', '),
    ])
  }
  return [
    ...rows,
    ['ejections', '0', String(ejections)],
    ['leader moves (new terms)', '0', String((await terms()) - termsBefore)],
  ]
}

for (const name of [PROJECT_ROOT, ...(values.previous ? [LATEST_RELEASE.name] : [])]) {
  console.log(name === PROJECT_ROOT ? 'this checkout' : name)
  const checkout = checkoutOf(name)
  const cluster = await startCluster({ nodes: 3, program: join(checkout, 'src/cli/main.js') })
  const children = Array.from({ length: PROCESSES }, () =>
    fork(join(import.meta.dirname, 'busy-process.ts'), [checkout]),
  )
  for (const child of children) child.on('exit', (code) => assert(!code, 'a load process failed'))
  try {
    printRows(await measure(checkout, cluster, children))
  } finally {
    for (const child of children) child.kill()
    await cluster.destroy()
  }
}
