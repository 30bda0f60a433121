/**
 * Random schedules of appends, rotations, garbage collection, crashes and disk faults. The recovered state
 * must always be one that a correct WAL could have.
 */
import assert from 'node:assert/strict'
import type { SimDiskCall, SimDiskFault } from '../disk/disk.ts'
import { createSimDisk } from '../disk/disk.ts'
import type { SimRandom } from '../world/random.ts'
import { createSimRandom } from '../world/random.ts'
import { LogRun } from './log-workload.ts'

const OPENING_ATTEMPTS_MAX = 50
const GROWING = { firstSegmentBytes: 2048, segmentBytes: 64 * 1024 } as const

export type LogSchedule = {
  readonly segmentBytes: number
  /** Default: `segmentBytes`, so that segments do not grow. */
  readonly firstSegmentBytes?: number
  readonly incarnations: number
  readonly stepsMax: number
  readonly callsMax: number
  /** The probability that each disk call fails while faults are enabled. */
  readonly faultChance: number
}

export async function runLogSchedule(seed: number, schedule: LogSchedule): Promise<void> {
  const random = createSimRandom(`log ${seed}`)
  const disk = random.fork('disk')
  const faults = random.fork('faults')
  let isFaulty = false
  const sim = createSimDisk({
    random: disk,
    faults: (call: SimDiskCall): SimDiskFault | null => {
      run.crashIfDue(call.number)
      return isFaulty && faults.chance(schedule.faultChance) ? fault(faults, call) : null
    },
  })
  const run: LogRun = new LogRun({
    random: random.fork('run'),
    sim,
    segmentBytes: schedule.segmentBytes,
    firstSegmentBytes: schedule.firstSegmentBytes,
    largestPayload: 3 * (schedule.firstSegmentBytes ?? schedule.segmentBytes),
  })
  try {
    for (let life = 0; life < schedule.incarnations; life++) {
      isFaulty = schedule.faultChance > 0 && random.chance(0.7)
      run.crashAfterCalls(1 + random.below(schedule.callsMax))
      await openUntilItWorks(run, random, () => (isFaulty = false))
      let outcome = await run.work(random.between(1, schedule.stepsMax))
      for (let failures = 0; outcome === 'failed' && failures < 5; failures++) {
        if (random.chance(0.3)) break
        outcome = await reopen(run, () => (isFaulty = false))
        if (outcome === 'running') outcome = await run.work(random.between(1, schedule.stepsMax))
      }
      if (outcome === 'running' && random.chance(0.2)) {
        run.armed()
        isFaulty = false
        await run.log?.close()
      }
      if (!run.isCrashed) run.crash()
    }
    isFaulty = false
    run.armed()
    await run.open()
  } catch (error) {
    throw new Error(`seed ${seed} of ${JSON.stringify(schedule)}`, { cause: error })
  }
}

/** Retries opening the WAL until it succeeds. An attempt may fail or crash, and each runs as a new process. */
async function openUntilItWorks(run: LogRun, random: SimRandom, heal: () => void): Promise<void> {
  for (let attempt = 0; attempt < OPENING_ATTEMPTS_MAX; attempt++) {
    if (attempt === 5) heal()
    const outcome = await raceCrash(run, run.open())
    if (outcome === 'done') return
    if (outcome === 'failed') run.sim.kill()
    run.armed()
    if (random.chance(0.5)) run.crashAfterCalls(1 + random.below(60))
  }
  assert.fail('the WAL does not open')
}

async function reopen(run: LogRun, heal: () => void): Promise<'running' | 'failed' | 'crashed'> {
  for (let attempt = 0; attempt < 10; attempt++) {
    if (attempt === 5) heal()
    const outcome = await raceCrash(run, run.reopen())
    if (outcome !== 'failed') return outcome === 'done' ? 'running' : 'crashed'
  }
  return 'failed'
}

/** A crashed disk never completes its calls, so this waits for either the result or the crash. */
export async function raceCrash(run: LogRun, work: Promise<void>): Promise<'done' | 'failed' | 'crashed'> {
  let outcome: 'done' | 'failed' | 'crashed' = 'crashed'
  let problem: unknown = null
  work.then(
    () => (outcome = 'done'),
    (error: unknown) => {
      outcome = 'failed'
      problem = error
    },
  )
  while (outcome === 'crashed' && !run.isCrashed) await new Promise(setImmediate)
  if (problem instanceof Error && problem.name !== 'DiskFault') throw problem
  return outcome
}

function fault(random: SimRandom, call: SimDiskCall): SimDiskFault | null {
  switch (call.operation) {
    case 'write':
    case 'open':
    case 'truncate':
      return { kind: 'error', errno: random.pick(['EIO', 'ENOSPC', 'EDQUOT']) }
    case 'datasync':
    case 'syncDirectory':
    case 'rename':
    case 'remove':
    case 'close':
    case 'makeDirectory':
      return { kind: 'error', errno: 'EIO' }
    default:
      // Inject no fault here. An unreadable sector is corruption rather than an I/O failure, and is covered by other tests.
      return null
  }
}

/** The `log` simulation picks one of these by seed, and the tests run each separately. */
export const LOG_SCHEDULES = {
  appending: { segmentBytes: 64 * 1024, incarnations: 4, stepsMax: 25, callsMax: 120, faultChance: 0 },
  rotating: { segmentBytes: 4096, incarnations: 5, stepsMax: 40, callsMax: 400, faultChance: 0 },
  failing: { segmentBytes: 8192, incarnations: 5, stepsMax: 30, callsMax: 400, faultChance: 0.03 },
  failingOften: { segmentBytes: 4096, incarnations: 5, stepsMax: 30, callsMax: 300, faultChance: 0.2 },
  growing: { ...GROWING, incarnations: 5, stepsMax: 40, callsMax: 200, faultChance: 0 },
  growingAndFailing: { ...GROWING, incarnations: 5, stepsMax: 30, callsMax: 300, faultChance: 0.05 },
} as const satisfies Readonly<Record<string, LogSchedule>>

export async function runLogSeed(seed: number): Promise<void> {
  const schedules = Object.values(LOG_SCHEDULES)
  await runLogSchedule(seed, schedules[seed % schedules.length] as LogSchedule)
}
