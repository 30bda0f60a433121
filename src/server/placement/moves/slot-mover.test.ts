/** A slot move never sends records to a group at a lower state machine version. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import { makeGroupId } from '../../../base/ids.ts'
import type { Reply } from '../../../state/keys/reply.ts'
import { type MoveSource, SlotMover } from './slot-mover.ts'

const MOVE = { number: 1, first: 0, last: 9, from: makeGroupId(1), to: makeGroupId(2), isCancelled: false }

/** The steps of one attempt, if every step gets the same reply. */
async function stepsOf(applied: { machineVersion: number }, reply: () => Reply): Promise<readonly string[]> {
  const steps: string[] = []
  const mover = new SlotMover(
    {
      clock: createSimClock(createScheduler()),
      source: { isLeader: true, raft: { term: 1 }, store: { scope: '', applied } } as unknown as MoveSource,
      ask: (group, { kind }) => {
        steps.push(`${kind} at ${group}`)
        return Promise.resolve(reply())
      },
      inTurn: (copyPage) => copyPage(),
      slotsOf: () => [],
      isCancelled: () => false,
      warmTarget: async () => true,
      missing: async (_epoch, range) => [range],
      nextEpoch: () => 1,
    },
    MOVE,
  )
  await mover.run()
  return steps
}

test('the target must reach the version of the source first', async () => {
  assert.deepEqual(await stepsOf({ machineVersion: 1 }, () => 1), ['receiveSlots at 2'])
  assert.deepEqual(await stepsOf({ machineVersion: 2 }, () => 1), ['requireVersion at 2'])
  assert.deepEqual(await stepsOf({ machineVersion: 2 }, () => 2), [
    'requireVersion at 2',
    'receiveSlots at 2',
  ])
})

test('an attempt ends when the version of the source rises', async () => {
  const applied = { machineVersion: 1 }
  const raise = (): Reply => {
    applied.machineVersion = 2
    return 'ok'
  }
  await assert.rejects(stepsOf(applied, raise), /rose during the move/)
})
