import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { SimDiskCall, SimDiskFault } from '../disk/disk.ts'
import { createSimRandom } from '../world/random.ts'
import { CORRUPTION_FAULTS } from './corruption-faults.ts'
import type { FaultContext } from './fault-context.ts'

test("a disk loses no write while a group's majority depends on it (seed 610158)", () => {
  let faultOf = (_call: SimDiskCall): SimDiskFault | null => null
  let isNeeded = false
  const setFaults = (faults: typeof faultOf): void => {
    faultOf = faults
  }
  const context = {
    cluster: { nodes: [{ disk: { setFaults }, isUp: false }], scheduler: { nowMs: 0 } },
    atlas: { permits: () => true, recordLoss: () => {}, isNeeded: () => isNeeded },
    random: createSimRandom(1),
    durationMs: () => 1_000,
    undoAfter: () => {},
    note: () => {},
  } as unknown as FaultContext
  assert(CORRUPTION_FAULTS.lostWrite?.(context))
  const write = { operation: 'write', path: 'log/1.segment', offset: 0, length: 512 } as SimDiskCall
  const losesAny = (): boolean =>
    Array.from({ length: 200 }, () => faultOf(write)).some((one) => one !== null)
  assert(losesAny())
  isNeeded = true
  assert(!losesAny())
})
