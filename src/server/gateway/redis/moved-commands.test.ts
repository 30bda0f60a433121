import assert from 'node:assert/strict'
import { test } from 'node:test'
import { error } from '../../../state/keys/reply.ts'
import { MovedCommands } from './moved-commands.ts'

const MOVING = error('TRYAGAIN slots of this command are moving to another group')

/** The pauses between the attempts of a command that a group refuses after `attemptMs` each time. */
function pausesAfter(attemptMs: number): number[] {
  const pauses: number[] = []
  let nowMs = 0
  const setTimer = (pauseMs: number, run: () => void): void => {
    pauses.push(pauseMs)
    nowMs += pauseMs
    run()
  }
  const clock = { monotonicMs: () => nowMs, setTimer } as never
  const moved = new MovedCommands({ clock, submit: () => {}, giveUp: () => {} })
  const command = { serial: 1, isWrite: false } as never
  moved.take(command, MOVING, undefined)
  moved.begin(1)
  for (let attempt = 0; attempt < 3; attempt++) {
    nowMs += attemptMs
    moved.take(command, MOVING, undefined)
  }
  return pauses.slice(1)
}

test("retries of a refused command back off further when the group's log is congested", () => {
  assert.deepEqual(pausesAfter(5), [1, 2, 4])
  assert.deepEqual(pausesAfter(400), [800, 800, 800])
  assert.deepEqual(pausesAfter(1_000), [1_500, 1_500, 1_500])
})
