import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TurnBudget } from './turn-budget.ts'

function setUp() {
  const clock = { ms: 0 }
  const waiting: (() => void)[] = []
  const budget = new TurnBudget({ nowMs: () => clock.ms, afterTurn: (run) => waiting.push(run) })
  /** Reads until the budget is spent, and returns the number of reads that it allowed. */
  const readsOf = (readMs: number): number => {
    let reads = 0
    for (; reads < 10_000 && budget.allows(); reads++) clock.ms += readMs
    return reads
  }
  const turn = (): void => {
    assert.equal(waiting.length, 1)
    waiting.pop()?.()
  }
  return { clock, readsOf, turn }
}

test('the slower the reads, the fewer end in one turn of the event loop', () => {
  const { readsOf, turn } = setUp()
  for (const [readMs, reads] of [
    [1 / 32, 64],
    [1 / 2, 4],
    [10, 1],
  ] as const) {
    assert.equal(readsOf(readMs), reads)
    turn()
  }
})

test('only a turn of the event loop renews the budget, and idle time does not spend it', () => {
  const { clock, readsOf, turn } = setUp()
  assert.deepEqual([readsOf(1), readsOf(1)], [2, 0])
  turn()
  clock.ms += 60_000
  assert.equal(readsOf(1), 2)
})

test('a turn ends even if the clock has stopped', () => {
  assert.equal(setUp().readsOf(0), 256)
})
