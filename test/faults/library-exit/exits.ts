/**
 * Ends applications that embed Holdfast during loads, searches, index builds, open() and close(). Each must end with its own
 * exit code, and its directories must then hold every acknowledged row. The second half runs with every core kept busy, unless --idle.
 *
 *   node test/faults/library-exit/exits.ts [--count 100] [--first 0] [--idle]
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { Worker } from 'node:worker_threads'
import { open } from '../../../src/index.ts'
import { DIMENSION, EXIT_CODE, LOADED_ROWS, type Plan, rowsFrom, vectorOf } from './plan.ts'

const APPLICATION = fileURLToPath(new URL('application.ts', import.meta.url))
/** The lengths of these lists are coprime, so successive runs get different combinations. */
const ACTIVITIES = ['check', 'search', 'load', 'build', 'check', 'search', 'load', 'open', 'close'] as const
const ENDINGS = ['exit', 'fatal', 'exception', 'rejection'] as const
const THREADS = ['main', 'main', 'worker', 'main', 'mainAboveWorker'] as const
const TWO_DATABASES_EVERY = 7
const LANES = 2
const HANG_TIMEOUT_MS = 120_000

const { values } = parseArgs({
  options: {
    count: { type: 'string', default: '100' },
    first: { type: 'string', default: '0' },
    idle: { type: 'boolean', default: false },
  },
})
const [count, first] = [Number(values.count), Number(values.first)]
assert(Number.isInteger(count) && count > 0, '--count is a positive integer')
assert(Number.isInteger(first) && first >= 0, '--first is the number of a run')

const root = mkdtempSync(join(tmpdir(), 'holdfast-exits-'))
const template = join(root, 'template')
// Enable the compile cache; otherwise most of a run's CPU time goes into compiling the same modules.
process.env['NODE_COMPILE_CACHE'] = join(root, 'compile-cache')
const exitTimesMs: number[] = []
try {
  await createTemplate()
  const numbers = Array.from({ length: count }, (_, at) => first + at)
  await runAll(numbers.splice(0, values.idle ? count : Math.floor(count / 2)), 'idle')
  const spinners = Array.from(
    { length: availableParallelism() },
    () => new Worker('for (;;);', { eval: true }),
  )
  await runAll(numbers, 'busy')
  await Promise.all(spinners.map((spinner) => spinner.terminate()))
} finally {
  rmSync(root, { recursive: true })
}
exitTimesMs.sort((left, right) => left - right)
console.log(
  `${exitTimesMs.length} of ${count} exits had the application's exit code and kept every acknowledged row; ` +
    `median ${exitTimesMs[exitTimesMs.length >> 1]} ms, slowest ${exitTimesMs.at(-1)} ms`,
)
process.exitCode = exitTimesMs.length === count ? 0 : 1

async function createTemplate(): Promise<void> {
  const db = await open({ dataDir: template })
  await (await db.tables.create('rows', { dimension: DIMENSION })).insert(rowsFrom(0, LOADED_ROWS))
  const indexes = join(template, 'indexes')
  while (!existsSync(indexes) || !readdirSync(indexes).some((name) => name.endsWith('.index')))
    await sleep(50)
  await db.close()
}

async function runAll(numbers: number[], cores: string): Promise<void> {
  const runLane = async (): Promise<void> => {
    for (let number = numbers.shift(); number !== undefined; number = numbers.shift()) {
      const plan = planOf(number)
      const { activity, ending, thread, dataDirs } = plan
      const name = `${number}: ${ending} in ${thread} during ${activity}, ${dataDirs.length} open, ${cores} cores`
      try {
        const exitMs = await run(plan)
        exitTimesMs.push(exitMs)
        console.log(`${name}: ${exitMs} ms`)
      } catch (error) {
        console.log(`${name}: FAILED: ${(error as Error).message}`)
      }
      for (const dataDir of dataDirs) rmSync(dataDir, { recursive: true })
    }
  }
  await Promise.all(Array.from({ length: LANES }, runLane))
}

function planOf(number: number): Plan {
  const pick = <Item>(items: readonly Item[]): Item => items[number % items.length] as Item
  const [activity, ending, thread] = [pick(ACTIVITIES), pick(ENDINGS), pick(THREADS)]
  const names = number % TWO_DATABASES_EVERY === TWO_DATABASES_EVERY - 1 ? ['a', 'b'] : ['a']
  const canFail = activity !== 'open' && activity !== 'close' && thread !== 'mainAboveWorker'
  return {
    dataDirs: names.map((name) => join(root, `${number}${name}`)),
    activity,
    ending: ending === 'fatal' && !canFail ? 'exit' : ending,
    thread,
    delayMs: (number * 37) % (activity === 'close' ? 40 : 200),
  }
}

/** Runs one plan, and resolves with the time from the planned exit or error until the process has ended. */
async function run(plan: Plan): Promise<number> {
  for (const dataDir of plan.dataDirs) {
    cpSync(template, dataDir, { recursive: true })
    rmSync(join(dataDir, '.lock-holder'), { force: true })
    if (plan.activity === 'build' || plan.activity === 'check')
      rmSync(join(dataDir, 'indexes'), { recursive: true })
  }
  const child = spawn(process.execPath, [APPLICATION, JSON.stringify(plan)], {
    stdio: ['ignore', 'pipe', 'pipe'],
    timeout: HANG_TIMEOUT_MS,
    killSignal: 'SIGKILL',
  })
  const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'exit')])
  const exitMs = Date.now() - Number(/^ending (\d+)$/m.exec(stdout)?.[1])
  const isThrown = plan.ending === 'exception' || plan.ending === 'rejection'
  const outcome = child.signalCode ?? child.exitCode
  assert.equal(outcome, isThrown ? 1 : EXIT_CODE, `ended with ${outcome}: ${stderr.slice(0, 500)}`)
  if (isThrown) assert.match(stderr, /planned ending/)
  for (const [number, dataDir] of plan.dataDirs.entries()) {
    const acknowledged = [...stdout.matchAll(new RegExp(`^acknowledged ${number} (\\d+)$`, 'gm'))]
    await verify(dataDir, Number(acknowledged.at(-1)?.[1] ?? LOADED_ROWS))
  }
  return exitMs
}

async function verify(dataDir: string, rows: number): Promise<void> {
  const db = await open({ dataDir })
  try {
    const collection = db.tables.get('rows')
    assert.equal(await collection.count({ filter: `id < ${rows}` }), rows, 'acknowledged rows are missing')
    const [last] = await collection.query({ filter: `id == ${rows - 1}`, fields: ['vector'] })
    assert.deepEqual(Float32Array.from(last?.['vector'] as number[]), vectorOf(rows - 1))
  } finally {
    await db.close()
  }
}
