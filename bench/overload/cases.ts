/** The bulk workloads. Each resolves with what went wrong; an empty list is a pass. */
import { createRequire } from 'node:module'
import type { Endpoint } from '../../test/faults/nemesis/node-process.ts'
import { runPipeline } from './pipeline.ts'

export type OverloadCase = {
  /** Commands or jobs at scale 1. */
  readonly count: number
  /** Node options that differ from the defaults. */
  readonly flags?: readonly string[]
  readonly run: (endpoint: Endpoint, count: number) => Promise<string[]>
}

const MIB = 1024 * 1024
const CONNECTIONS = 50
const LARGE_KEYS = 100
const SCRIPT = "redis.call('set', KEYS[2], ARGV[1])\nreturn redis.call('incr', KEYS[1])"
const WORKER_CONCURRENCY = 100

export const CASES: Readonly<Record<string, OverloadCase>> = {
  incr: { count: 1_000_000, run: (to, count) => countUp(to, count, (key) => ['INCR', key]) },
  scripts: {
    count: 100_000,
    run: (to, count) => countUp(to, count, (key) => ['EVAL', SCRIPT, '2', key, `${key}:last`, 'x']),
  },
  'long-scripts': { count: 50_000, run: runLongScripts },
  connections: { count: 1_000_000, run: countUpInParallel },
  'large-gets': { count: 2_000, flags: ['--max-client-memory=128MiB'], run: getLargeValues },
  'write-first': { count: 40_000, run: writeBeforeReading },
  'add-bulk': { count: 100_000, run: processJobs },
  drain: { count: 20_000, run: (to, count) => removeJobs(to, count, 'drain') },
  obliterate: { count: 20_000, run: (to, count) => removeJobs(to, count, 'obliterate') },
}

function countUp(to: Endpoint, count: number, commandOf: (key: string) => string[]): Promise<string[]> {
  const command = commandOf(`{counter}${performance.now()}`)
  return runPipeline(to, { count, command: () => command, expected: (index) => `:${index + 1}` })
}

/** Each script makes `count` writes to one key, and replies with its size. */
function runLongScripts(to: Endpoint, count: number): Promise<string[]> {
  const calls = [
    ["'rpush', KEYS[1], i", 'llen'],
    ["'sadd', KEYS[1], i", 'scard'],
    ["'zadd', KEYS[1], math.random(1e9), i", 'zcard'],
  ]
  const key = `long${performance.now()}`
  const command = (index: number): string[] => {
    const [write, size] = calls[index] as string[]
    const script = `for i = 1, ${count} do redis.call(${write}) end return redis.call('${size}', KEYS[1])`
    return ['EVAL', script, '1', `${key}:${size}`]
  }
  return runPipeline(to, { count: calls.length, command, expected: () => `:${count}` })
}

async function countUpInParallel(to: Endpoint, count: number): Promise<string[]> {
  const pipelines = Array.from({ length: CONNECTIONS }, (_, number) =>
    countUp(to, Math.ceil(count / CONNECTIONS), (key) => ['INCR', `${key}:${number}`]),
  )
  return (await Promise.all(pipelines)).flat()
}

/** Small replies come first, so the node cannot predict the large ones. */
async function getLargeValues(to: Endpoint, count: number): Promise<string[]> {
  const value = 'v'.repeat(MIB)
  const keyOf = (index: number): string => `large:${index % LARGE_KEYS}`
  const sets = { count: LARGE_KEYS, command: (index: number) => ['SET', keyOf(index), value] }
  const gets = (small: number): Promise<string[]> =>
    runPipeline(to, {
      count: small + count,
      command: (index) => ['GET', index < small ? 'absent' : keyOf(index)],
      expected: (index) => (index < small ? '$-1' : `$${MIB}`),
    })
  return [
    ...(await runPipeline(to, { ...sets, expected: () => '+OK' })),
    ...(await gets(0)),
    ...(await gets(5_000)),
  ]
}

/** The requests and the replies each exceed the socket buffers and the node's output limit. */
async function writeBeforeReading(to: Endpoint, count: number): Promise<string[]> {
  const key = 'k'.repeat(1_024)
  const set = { count: 1, command: () => ['SET', key, 'v'.repeat(8_192)], expected: () => '+OK' }
  const gets = { count, command: () => ['GET', key], expected: () => '$8192', writesFirst: true }
  return [...(await runPipeline(to, set)), ...(await runPipeline(to, gets))]
}

type Queue = Record<'drain' | 'obliterate' | 'close', () => Promise<void>> & {
  addBulk(jobs: readonly object[]): Promise<unknown>
  getJobCountByTypes(...states: string[]): Promise<number>
}
type Worker = { on(event: string, listener: (value: unknown) => void): void; close(): Promise<void> }
type BullMq = {
  Queue: new (name: string, options: object) => Queue
  Worker: new (name: string, process: (job: { data: number }) => Promise<unknown>, options: object) => Worker
}

/** Installed by test/compatibility/redis-libraries/setup.sh, so the type check cannot see it. */
function loadBullMq(): BullMq {
  return createRequire(new URL('../../test/compatibility/redis-libraries/', import.meta.url))(
    'bullmq',
  ) as BullMq
}

async function withJobs(
  to: Endpoint,
  count: number,
  use: (queue: Queue, name: string) => Promise<string[]>,
): Promise<string[]> {
  const name = `jobs-${Math.round(performance.now())}`
  const queue = new (loadBullMq().Queue)(name, { connection: { ...to } })
  try {
    await queue.addBulk(Array.from({ length: count }, (_, data) => ({ name: 'job', data })))
    return [...(await expectJobs(queue, 'waiting', count)), ...(await use(queue, name))]
  } catch (error) {
    return [String(error).slice(0, 200)]
  } finally {
    await queue.close()
  }
}

async function expectJobs(queue: Queue, state: string, expected: number): Promise<string[]> {
  const found = await queue.getJobCountByTypes(state)
  return found === expected ? [] : [`${found} jobs are ${state} instead of ${expected}`]
}

function processJobs(to: Endpoint, count: number): Promise<string[]> {
  return withJobs(to, count, async (queue, name) => {
    const seen = new Set<number>()
    const options = { connection: { ...to }, concurrency: WORKER_CONCURRENCY }
    const worker = new (loadBullMq().Worker)(name, async ({ data }) => seen.add(data).size, options)
    let completed = 0
    try {
      await new Promise<void>((resolve, reject) => {
        worker.on('error', reject)
        worker.on('completed', () => ++completed === count && resolve())
      })
    } finally {
      await worker.close()
    }
    const missed = seen.size === count ? [] : [`${count - seen.size} jobs were not processed`]
    return [...missed, ...(await expectJobs(queue, 'completed', count))]
  })
}

function removeJobs(to: Endpoint, count: number, method: 'drain' | 'obliterate'): Promise<string[]> {
  return withJobs(to, count, async (queue) => {
    await queue[method]()
    return expectJobs(queue, 'waiting', 0)
  })
}
