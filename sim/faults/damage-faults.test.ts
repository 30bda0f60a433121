import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { SimDiskCall, SimDiskFault } from '../disk/disk.ts'
import { createSimRandom } from '../world/random.ts'
import { DAMAGE_FAULTS } from './damage-faults.ts'
import type { Harm } from './harm.ts'

test("a disk loses no write while a group's majority depends on it (seed 610158)", () => {
  let faultOf = (_call: SimDiskCall): SimDiskFault | null => null
  let isNeeded = false
  const setFaults = (faults: typeof faultOf): void => {
    faultOf = faults
  }
  const harm = {
    cluster: { nodes: [{ disk: { setFaults }, isUp: false }], scheduler: { nowMs: 0 } },
    atlas: { permits: () => true, hurt: () => {}, isNeeded: () => isNeeded },
    random: createSimRandom(1),
    durationMs: () => 1_000,
    whileItLasts: () => {},
    note: () => {},
  } as unknown as Harm
  assert(DAMAGE_FAULTS.lostWrite?.(harm))
  const write = { operation: 'write', path: 'log/1.segment', offset: 0, length: 512 } as SimDiskCall
  const losesAny = (): boolean =>
    Array.from({ length: 200 }, () => faultOf(write)).some((one) => one !== null)
  assert(losesAny())
  isNeeded = true
  assert(!losesAny())
})
