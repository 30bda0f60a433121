/**
 * Corrupts a running WAL: a bit of any file flips, or a sector is zeroed or becomes unreadable. Either
 * `verify` detects it and the repair from memory restores everything, or nothing depended on those bytes. A
 * restart on the same disk checks both cases: it must recover exactly what was acknowledged.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type { GroupId } from '../../src/base/ids.ts'
import { SECTOR_BYTES } from '../../src/storage/log/log-format.ts'
import { openSharedLog } from '../../src/storage/log/open-shared-log.ts'
import type { LogRecord } from '../../src/storage/log/shared-log.ts'
import { createSimDisk } from '../disk/disk.ts'
import type { SimRandom } from '../world/random.ts'
import { createSimRandom } from '../world/random.ts'
import { assertSame } from './log-corruption.ts'
import { raceCrash } from './log-schedule.ts'
import { LogRun } from './log-workload.ts'

const SEGMENT_BYTES = 8 * 1024
const STEPS_MAX = 12
/** A process that crashes during a repair does so within this many disk calls. */
const CRASH_CALLS_MAX = 60

export type ScrubCounts = { found: number; harmless: number; crashedDuringRepair: number }

/**
 * Injects `corruptions` corruptions in turn, stopping early after a crash during a repair. Throws if one is
 * neither detected nor harmless, or reappears.
 */
export async function runLogScrub(seed: number, corruptions: number): Promise<ScrubCounts> {
  const random = createSimRandom(`scrub ${seed}`)
  const sim = createSimDisk({
    random: random.fork('disk'),
    faults: (call) => {
      run.crashIfDue(call.number)
      return null
    },
  })
  const run: LogRun = new LogRun({
    random: random.fork('run'),
    sim,
    segmentBytes: SEGMENT_BYTES,
    largestPayload: SEGMENT_BYTES,
    dropsNothing: true,
  })
  const counts: ScrubCounts = { found: 0, harmless: 0, crashedDuringRepair: 0 }
  await run.open()
  for (let at = 0; at < corruptions; at++) {
    assert.equal(await run.work(random.between(1, STEPS_MAX)), 'running')
    const dies = random.chance(0.05)
    const what = corruptRandomly(run, random, dies)
    try {
      if (dies) {
        await crashDuringRepair(run, random)
        counts.crashedDuringRepair++
        return counts
      }
      if (await scrub(run)) counts.found++
      else counts.harmless++
      if (random.chance(0.3)) assert.equal(await run.work(random.between(1, STEPS_MAX)), 'running')
      run.crash()
      run.armed()
      await run.open()
    } catch (error) {
      throw new Error(`seed ${seed}, corruption ${at}: ${what}`, { cause: error })
    }
  }
  return counts
}

/**
 * `isBeforeStart` means that the process may restart before the corruption is detected. No sector is zeroed in that case,
 * because startup cannot distinguish zeros in the last frame from a torn write.
 */
function corruptRandomly({ sim }: LogRun, random: SimRandom, isBeforeStart: boolean): string {
  const path = random.pick(sim.paths().filter((one) => /^log\/\d+\.segment$/.test(one)))
  const size = sim.bytes(path).length
  const used = sim.bytes(path).findLastIndex((byte) => byte !== 0) + 1
  const offset = random.below(random.chance(0.8) ? Math.max(1, used) : size)
  const sector = Math.floor(offset / SECTOR_BYTES)
  const kind = random.pick(['flip', 'flip', 'flip', isBeforeStart ? 'flip' : 'zero', 'break'] as const)
  if (kind === 'flip') sim.flipBit(path, offset, random.below(8))
  else if (kind === 'zero') sim.zeroSector(path, sector)
  else sim.breakSector(path, sector)
  return `${kind} at ${offset} of ${path}, of which ${used} bytes are used`
}

/** Scrubs as a node does, rewriting the affected groups from memory. Returns true if there was corruption. */
async function scrub(run: LogRun): Promise<boolean> {
  const { log } = run
  assert(log !== null)
  const { corrupt, groups } = await log.verify(() => undefined)
  if (corrupt.length === 0) return false
  for (const group of groups) assert(await run.append([fullRecordOf(run, group)]))
  await log.collectGarbage()
  assert.deepEqual(
    (await log.verify(() => undefined)).corrupt,
    [],
    'corruption was found again after the repair',
  )
  return true
}

/**
 * Crashes at a random point of a repair, and checks that the groups not reported as corrupt hold exactly what was
 * acknowledged. Once the repair is durable, all groups must.
 */
async function crashDuringRepair(run: LogRun, random: SimRandom): Promise<void> {
  run.crashAfterCalls(random.between(1, CRASH_CALLS_MAX))
  let isRepaired = false
  const repair = scrub(run).then(
    () => {
      isRepaired = true
    },
    (error: unknown) => {
      // Ignore errors from a crashed process's last event loop turn.
      if (!run.isCrashed) throw error
    },
  )
  await raceCrash(run, repair)
  if (!run.isCrashed) run.crash()
  run.armed()
  const log = await openSharedLog(run.openOptions())
  const found = log.takeRecovered()
  for (const [group, expected] of run.model) {
    const recovered = found.find((one) => one.group === group)
    assert(
      recovered !== undefined || log.losses.length > 0,
      `group ${group} is missing and no loss was reported`,
    )
    if (recovered?.corruption === null) assertSame(recovered, group, expected)
    else assert(!isRepaired, `group ${group} is corrupt after its repair`)
  }
}

function fullRecordOf({ model }: LogRun, group: GroupId): LogRecord {
  const { hardState, base, membership, entries } = model.get(group) ?? assert.fail(`no group ${group}`)
  return { kind: 'whole', group, hardState, base, membership: Buffer.from(membership), entries }
}
