/**
 * Runs jobs on three nodes and three worker processes while workers are killed or paused past their leases, leaders are killed
 * and the queue's slot moves. Each job commits an INCR and a row: every counter must be 1, and each order key must keep its order.
 *
 *   node test/faults/queue/exactly-once.ts [--jobs 10000]
 */
import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { askNode } from '../../../src/cli-support/ask-node.ts'
import { connect } from '../../../src/index.ts'
import { slotOf } from '../../../src/state/keys/slot.ts'
import { DATA_GROUP, startCluster } from '../nemesis/real-cluster.ts'
import type { Work } from './worker-process.ts'

const ORDER_KEYS = 50
const JOBS_PER_ROUND = 2_500
const HANG_TIMEOUT_MS = 120_000
const FAULTS = ['SIGKILL', 'moveAway', 'SIGSTOP', 'moveBack', 'killLeader'] as const

const total = Number(parseArgs({ options: { jobs: { type: 'string', default: '10000' } } }).values.jobs)
assert(Number.isInteger(total) && total >= 100, '--jobs is an integer of at least 100')
const rounds = Math.ceil(total / JOBS_PER_ROUND)
const serials = Array.from({ length: total }, (_, serial) => serial)

const cluster = await startCluster({ nodes: 3, flags: ['--groups=2'] })
const url = `holdfast://${cluster.endpoints.map(({ host, port }) => `${host}:${port}`).join()}`
const db = await connect(url, { deadlineMs: 60_000 })
const queue = db.queues.get<Work>('{b}:jobs')
const rows = await db.tables.create('rows', { dimension: 2, hashTag: 'b' })
const workers: ChildProcess[] = []
const errors: Record<string, number> = {}
const fenced = new Set<string | undefined>()

function startWorker(): void {
  const worker = fork(new URL('worker-process.ts', import.meta.url), [url])
  workers.push(worker)
  worker.on('message', ([code, id]: [string, string]) => {
    errors[code] = (errors[code] ?? 0) + 1
    if (code === 'leaseLost') fenced.add(id)
  })
}

async function until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
  const endMs = performance.now() + HANG_TIMEOUT_MS
  while (!(await condition())) {
    assert(performance.now() < endMs, `timed out waiting for ${what}; errors: ${JSON.stringify(errors)}`)
    await sleep(50)
  }
}

async function moveSlot(group: number): Promise<void> {
  const target = { address: cluster.node('n1').redis, password: null }
  const moves = async (...words: unknown[]): Promise<number> =>
    (JSON.parse(await askNode(target, ['HOLDFAST.PLACEMENT', ...words.map(String)])) as { moves: [] }).moves
      .length
  assert.equal(await moves('MOVE', slotOf('b'), slotOf('b'), group), 1)
  await until('the slot move', async () => (await moves('SHOW')) === 0)
}

/** Adds jobs, injects a fault while they run, and waits for their completion. */
async function runPhase(fault: (typeof FAULTS)[number], from: number, to: number): Promise<void> {
  const signal = fault === 'SIGKILL' || fault === 'SIGSTOP' ? fault : undefined
  const added = serials.slice(from, to).map((serial) => {
    const key = String(serial % ORDER_KEYS)
    return queue.add({ serial, key, signal: serial === from ? signal : undefined }, { orderKey: key })
  })
  const [firstId] = await Promise.all(added)
  if (fault === 'moveAway' || fault === 'moveBack') await moveSlot(fault === 'moveAway' ? 2 : DATA_GROUP)
  await until('the first job', () => db.keys.has(`{b}:count:${from}`))
  if (fault === 'SIGKILL') startWorker()
  if (fault === 'SIGSTOP')
    await until('the refusal of the stale commit', () => {
      for (const worker of workers) worker.kill('SIGCONT')
      return fenced.has(firstId)
    })
  if (fault === 'killLeader') {
    const leader = await cluster.leader()
    await leader.kill()
    await leader.start()
    await cluster.untilSettled()
  }
  await until('the jobs', async () => (await queue.stats()).completed >= to)
}

async function verify(): Promise<void> {
  const empty = { waiting: 0, delayed: 0, active: 0, failed: 0, oldestWaitingMs: 0 }
  assert.deepEqual(await queue.stats(), { ...empty, completed: total })
  const counts = await Promise.all(serials.map((serial) => db.keys.get(`{b}:count:${serial}`)))
  assert.deepEqual(
    serials.filter((serial) => counts[serial] !== '1'),
    [],
    'counters other than 1',
  )
  assert.equal(await rows.count(), total)
  for (let key = 0; key < ORDER_KEYS; key++) {
    const expected = serials.filter((serial) => serial % ORDER_KEYS === key).map(String)
    assert.deepEqual(await db.keys.command('LRANGE', `{b}:order:${key}`, 0, -1), expected)
  }
  assert.equal(workers.filter(({ signalCode }) => signalCode === 'SIGKILL').length, rounds)
}

try {
  while (workers.length < 3) startWorker()
  const faults = Array.from({ length: rounds }, () => FAULTS).flat()
  const startOf = (phase: number): number => Math.floor((total * phase) / faults.length)
  for (const [phase, fault] of faults.entries()) await runPhase(fault, startOf(phase), startOf(phase + 1))
  await verify()
  process.stdout.write(
    `${total} jobs committed once and in order. Worker kills, pauses and leader kills: ${rounds} each. ` +
      `Slot moves: ${2 * rounds}. Worker errors: ${JSON.stringify(errors)}\n`,
  )
} finally {
  for (const worker of workers) worker.kill('SIGKILL')
  await db.close()
  await cluster.destroy()
}
