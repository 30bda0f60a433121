import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CommandWindow } from './command-window.ts'

/** Fills the window 60 times against a FIFO server, and returns the size of the last round. */
function settledSize(latencyMsOf: (commands: number, round: number) => number): number {
  let nowMs = 0
  const window = new CommandWindow<number>({ monotonicMs: () => nowMs }, 8_192)
  let commands = 0
  for (let round = 0; round < 60; round++) {
    for (commands = 0; !window.isFull; commands++) window.start(commands, 1)
    nowMs += latencyMsOf(commands, round)
    for (let command = 0; command < commands; command++) window.finish(command, 1)
  }
  return commands
}

test('cheap commands on a fast network get a window that queues for only a few milliseconds', () => {
  const size = settledSize((commands) => 1 + commands * 0.01)
  assert.ok(size >= 512 && size <= 1_024, String(size))
})

test('expensive commands get a small window', () => {
  assert.ok(settledSize((commands) => 1 + commands * 3) <= 320)
})

test('jitter that does not depend on the window size does not shrink the window', () => {
  assert.ok(settledSize((_commands, round) => (round % 5 === 0 ? 150 : 300)) >= 768)
})

test('a long round trip gets a large window, even if the latency rises later', () => {
  assert.equal(
    settledSize((commands) => 200 + commands * 0.001),
    8_192,
  )
  assert.equal(
    settledSize((commands, round) => (round < 10 ? 1 : 200) + commands * 0.001),
    8_192,
  )
})
