/**
 * The client-observed gap after kill -9 of the leader, for Holdfast and etcd with the same client loop.
 *
 * The loop is open: every 5 ms it sends a write and a read to the next node, without waiting for replies, so no client
 * timeout enters the result. The gap runs from the kill to the first success of a request that was sent after it.
 *
 *   node bench/failover/main.ts [--kills 100] [--subjects holdfast,etcd-tuned,etcd] [--results DIRECTORY]
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { renderColumns } from '../../src/cli-support/columns.ts'
import { percentile } from '../../src/drills/drill-report.ts'
import { choose } from '../choose.ts'
import type { StoreRounds } from '../reports/rounds.ts'
import { type Comparison, saveRun, startRun } from '../results.ts'
import { flag } from '../runner/benchmark.ts'
import { type Operations, SUBJECTS, type Subject } from './subjects.ts'

type Gaps = Record<keyof Operations, number>

const KINDS = ['write', 'read'] as const
const TICK_MS = 5
const WARM_UP_MS = 100
const WAIT_MS_MAX = 60_000

const { values } = parseArgs({
  options: { kills: flag('100'), subjects: flag(Object.keys(SUBJECTS).join()), results: { type: 'string' } },
})
const kills = Number(values.kills)
assert(Number.isInteger(kills) && kills > 0, '--kills must be a positive integer')
// An interrupted run must still stop its clusters.
const interrupt = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => interrupt.abort())

const record = startRun(['failover'])
await using running = new AsyncDisposableStack()
const clusters: { readonly name: string; readonly subject: Subject; readonly samples: Gaps[] }[] = []
for (const name of choose('--subjects', values.subjects, Object.keys(SUBJECTS))) {
  const subject = running.adopt(await (SUBJECTS[name] ?? assert.fail())(), (one) => one.stop())
  clusters.push({ name, subject, samples: [] })
}
for (let kill = 1; kill <= kills; kill++)
  for (const { name, subject, samples } of clusters) {
    interrupt.signal.throwIfAborted()
    const gaps = await killLeader(subject)
    samples.push(gaps)
    console.error(`${name} ${kill}: write ${gaps.write} ms, read ${gaps.read} ms`)
  }

const rows = clusters.flatMap(({ name, samples }) =>
  KINDS.map((kind) => {
    const gaps = samples.map((sample) => sample[kind])
    return [name, kind, gaps.length, ...[0.5, 0.9, 0.99, 1].map((share) => percentile(gaps, share))]
  }),
)
console.log(renderColumns(['SUBJECT', 'REQUEST', 'KILLS', 'P50 MS', 'P90 MS', 'P99 MS', 'MAX MS'], rows))
const gapsOf = (kind: keyof Gaps): StoreRounds =>
  Object.fromEntries(
    clusters.map(({ name, samples }) => [name, samples.map((sample) => ({ gapMs: sample[kind] }))]),
  )
const run: Comparison = {
  ...record,
  method: `${kills} kills`,
  loads: { write: gapsOf('write'), read: gapsOf('read') },
}
if (values.results !== undefined) console.error(`saved in ${saveRun(values.results, 'failover', run)}`)

async function killLeader(subject: Subject): Promise<Gaps> {
  const { nodes } = subject
  const everyRequest = (): Promise<unknown>[] => nodes.flatMap((node) => KINDS.map((kind) => node[kind]()))
  const isServing = async (): Promise<boolean> =>
    (await Promise.allSettled(everyRequest())).every(({ status }) => status === 'fulfilled')
  await until(isServing)
  const leader = await subject.leader()
  const gaps: Partial<Gaps> = {}
  let killedMs: number | null = null
  let turn = 0
  const loop = setInterval(() => {
    const node = nodes[turn++ % nodes.length] as Operations
    const sinceMs = killedMs
    for (const kind of KINDS) {
      const record = (): void => {
        if (sinceMs !== null) gaps[kind] ??= Math.round(performance.now() - sinceMs)
      }
      // Requests are expected to fail during the gap.
      node[kind]().then(record, () => undefined)
    }
  }, TICK_MS)
  try {
    await sleep(WARM_UP_MS * (1 + Math.random()))
    leader.kill()
    killedMs = performance.now()
    await until(() => KINDS.every((kind) => kind in gaps))
  } finally {
    clearInterval(loop)
  }
  await leader.restart()
  await until(isServing)
  return gaps as Gaps
}

async function until(isMet: () => Promise<boolean> | boolean): Promise<void> {
  const endMs = performance.now() + WAIT_MS_MAX
  while (!(await isMet())) {
    assert(performance.now() < endMs, `the cluster did not recover within ${WAIT_MS_MAX} ms`)
    await sleep(20)
  }
}
