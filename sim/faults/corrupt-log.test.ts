/**
 * Tests that `corruptLog` corrupts the WAL only where the store promises to detect it, whatever a crash left at the WAL's
 * tail.
 */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { segmentName } from '../../src/storage/log/log-format.ts'
import { LOG_DIRECTORY } from '../../src/storage/log/open-shared-log.ts'
import { createSimDisk, type SimDisk } from '../disk/disk.ts'
import { type Built, buildLog, checkRecovery, openLogOn } from '../log/log-corruption.ts'
import { segmentsOf } from '../log/segment-files.ts'
import { createSimRandom } from '../world/random.ts'
import { corruptLog } from './corrupt-log.ts'

const EVIDENCE = `${LOG_DIRECTORY}/evidence`
const LOGS = 12
const CORRUPTIONS = 40
const CORRUPTIONS_AT_ONCE = 3

describe('WAL corruption', () => {
  test('is detected, or loses nothing', async () => {
    for (let seed = 1; seed <= LOGS; seed++) {
      const built = await buildLog(seed, 14, false)
      for (let at = 0; at < CORRUPTIONS; at++)
        await corruptAndVerify(built, built.sim, `${seed}, damage ${at}`)
    }
  })

  test('is detected, or loses nothing, after an interrupted start', async () => {
    for (let seed = 1; seed <= LOGS; seed++) {
      const built = await buildLog(seed, 14, false)
      for (let write = 1; ; write++) {
        const sim = built.sim.fork(createSimRandom(`${seed} ${write}`))
        if (!(await crashDuringWrite(sim, write))) break
        for (let at = 0; at < CORRUPTIONS; at++)
          await corruptAndVerify(built, sim, `${seed}, write ${write}, damage ${at}`)
      }
    }
  })

  test('never removes the first segment if it was preallocated and never used', async () => {
    const first = `${LOG_DIRECTORY}/${segmentName(1)}`
    for (let at = 0; at < CORRUPTIONS; at++) {
      const sim = createSimDisk({ random: createSimRandom(at) })
      await sim.disk().makeDirectory(LOG_DIRECTORY)
      sim.putFile(first, Buffer.alloc(4_096))
      corruptLog(sim, createSimRandom(at))
      assert.deepEqual(sim.paths(), [first])
    }
  })
})

/** Applies several corruptions with no read in between, and checks the recovery. */
async function corruptAndVerify(built: Built, sim: SimDisk, what: string): Promise<void> {
  const random = createSimRandom(what)
  const copy = sim.fork(random.fork('disk'))
  // A segment quarantined earlier is not part of the WAL, and must not count as proof of its length.
  await copy.disk().makeDirectory(EVIDENCE)
  copy.putFile(`${EVIDENCE}/${segmentName(1)}`, copy.bytes(segmentsOf(copy)[0] as string))
  const corruptions = Array.from({ length: random.between(1, CORRUPTIONS_AT_ONCE) }, () =>
    corruptLog(copy, random),
  )
  try {
    const log = await openLogOn(copy)
    checkRecovery(built, log, log.takeRecovered())
  } catch (error) {
    throw new Error(`${what}: ${corruptions.join('; ')}`, { cause: error })
  }
}

/**
 * Opens the WAL and stalls its n-th write or sync, then simulates a power loss. Returns false if startup makes fewer such
 * calls.
 */
async function crashDuringWrite(sim: SimDisk, number: number): Promise<boolean> {
  let seen = 0
  sim.setFaults(({ operation }) => {
    if (operation !== 'write' && operation !== 'datasync') return null
    seen += 1
    return seen >= number ? { kind: 'stall' } : null
  })
  // The stalled call never settles, as in a dead process.
  void openLogOn(sim)
  await new Promise(setImmediate)
  sim.crash()
  sim.setFaults(null)
  return seen >= number
}
