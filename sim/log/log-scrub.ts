/**
 * Rot under a log that is in use: a bit of any file flips, a sector turns to zeros or can't be read. Either `verify` finds
 * it, and after the repair from memory everything is whole; or nothing depended on it. Both are proved by a start
 * on the same disk, which has to find exactly what was acknowledged.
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
import { assertSame } from './log-damage.ts'
import { raceCrash } from './log-schedule.ts'
import { LogRun } from './log-workload.ts'

const SEGMENT_BYTES = 8 * 1024
const STEPS_MAX = 12
/** Of the disk, within which a process dies while it repairs. */
const CRASH_CALLS_MAX = 60

export type ScrubCounts = { found: number; harmless: number; crashedAmid: number }

/** So much damage, one after the other, or until a crash amid a repair. Throws when any of it is neither found nor harmless, or comes back. */
export async function runLogScrub(seed: number, damages: number): Promise<ScrubCounts> {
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
  const counts: ScrubCounts = { found: 0, harmless: 0, crashedAmid: 0 }
  await run.open()
  for (let at = 0; at < damages; at++) {
    assert.equal(await run.work(random.between(1, STEPS_MAX)), 'running')
    const dies = random.chance(0.05)
    const what = spoilAnything(run, random, dies)
    try {
      if (dies) {
        await crashAmid(run, random)
        counts.crashedAmid++
        return counts
      }
      if (await scrub(run)) counts.found++
      else counts.harmless++
      if (random.chance(0.3)) assert.equal(await run.work(random.between(1, STEPS_MAX)), 'running')
      run.crash()
      run.armed()
      await run.open()
    } catch (error) {
      throw new Error(`seed ${seed}, damage ${at}: ${what}`, { cause: error })
    }
  }
  return counts
}

/** `isBeforeStart`: a start may come before it is found. Zeros in the last frame it would take for a torn write: the known gap. */
function spoilAnything({ sim }: LogRun, random: SimRandom, isBeforeStart: boolean): string {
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

/** As a node does it: what the groups hold in memory is written again. True: there was damage. */
async function scrub(run: LogRun): Promise<boolean> {
  const { log } = run
  assert(log !== null)
  const { corrupt, groups } = await log.verify(() => undefined)
  if (corrupt.length === 0) return false
  for (const group of groups) assert(await run.append([wholeOf(run, group)]))
  await log.collectGarbage()
  assert.deepEqual((await log.verify(() => undefined)).corrupt, [], 'what was repaired is found again')
  return true
}

/** Whenever the process dies: what does not count as damaged is what was acknowledged; all of it once the repair was durable. */
async function crashAmid(run: LogRun, random: SimRandom): Promise<void> {
  run.crashAfterCalls(random.between(1, CRASH_CALLS_MAX))
  let isRepaired = false
  const repair = scrub(run).then(
    () => {
      isRepaired = true
    },
    (error: unknown) => {
      // What a dead process still does in its last turn is nobody's business.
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
    assert(recovered !== undefined || log.losses.length > 0, `group ${group} is gone and nothing is said`)
    if (recovered?.damage === null) assertSame(recovered, group, expected)
    else assert(!isRepaired, `group ${group} is damaged after its repair`)
  }
}

function wholeOf({ model }: LogRun, group: GroupId): LogRecord {
  const { hardState, base, membership, entries } = model.get(group) ?? assert.fail(`no group ${group}`)
  return { kind: 'whole', group, hardState, base, membership: Buffer.from(membership), entries }
}
