import assert from 'node:assert/strict'
import { test } from 'node:test'
import { PollBackoff, pollWhile } from './poll-backoff.ts'

function pollsIn(backoff: PollBackoff, waits: number, isSuccess: boolean): number {
  let polls = 0
  for (let wait = 0; wait < waits; wait++) {
    if (!backoff.allows()) continue
    backoff.record(isSuccess)
    polls += 1
  }
  return polls
}

test('a thread never polls if polling is disabled, as it is with one core', () => {
  assert.equal(pollsIn(new PollBackoff(false), 1_000, true), 0)
})

test('a thread polls for every wait while its polls succeed, and rarely while they time out', () => {
  const backoff = new PollBackoff(true)
  assert.equal(pollsIn(backoff, 1_000, true), 1_000)
  assert.equal(pollsIn(backoff, 1_000, false), 11)
})

test('a poll ends when its word changes or its time is up, and also if the clock has stopped', ({ mock }) => {
  const words = new Int32Array(new SharedArrayBuffer(4))
  const now = mock.method(performance, 'now', () => 0)
  /** Returns the result of a poll of 3 ms, and its readings of the clock. */
  const pollWith = (clock: (readings: number) => number): [boolean, number] => {
    now.mock.resetCalls()
    now.mock.mockImplementation(() => clock(now.mock.callCount()))
    return [pollWhile(words, 0, 0, 3), now.mock.callCount()]
  }
  assert.deepEqual(
    pollWith((readings) => readings),
    [false, 4],
  )
  assert.deepEqual(
    pollWith(() => 0),
    [false, 32],
  )
  assert.deepEqual(
    pollWith(() => Atomics.store(words, 0, 1)),
    [true, 1],
  )
  assert.deepEqual(
    pollWith(() => 0),
    [true, 0],
  )
})
