/** One seed for each fault and control. `node sim/availability/main.ts` runs each with every role and layout. */
import { test } from 'node:test'
import { FAULT_NAMES, planAvailability, runAvailability } from './run-availability.ts'

for (let seed = 1; seed <= FAULT_NAMES.length; seed++) {
  const { fault, role } = planAvailability(seed)
  test(`no call fails or stalls: ${fault}, ${role} (seed ${seed})`, () => runAvailability(seed))
}

test('a leader stays if all disks are slow and a follower is one sync ahead', () =>
  runAvailability(89, { fault: 'allDisksSlow', role: 'control', hasArchive: true, hasGateway: true }))

test("a gateway without replicas learns of a dead leader's successor before its retry timeout", () =>
  runAvailability(111, { fault: 'deadHost', role: 'leader', hasArchive: false, hasGateway: true }))
