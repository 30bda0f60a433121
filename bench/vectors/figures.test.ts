import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startRun } from '../results.ts'
import { commonTarget, type StoreFigures, type SweepPoint, searchComparison } from './figures.ts'

const cost = (perSecond: number) => ({ perSecond, p99Ms: 1, cpuUs: 1, clientCpuUs: 1 })
const point = (recall: number): SweepPoint => ({ effort: 10, recall, ...cost(100) })

/** `rates` are those of one client in each round. */
function store(rates: readonly number[], target: number): StoreFigures {
  const rounds = rates.map((rate) => ({ one: cost(rate), eight: cost(8 * rate) }))
  return { build: null, memoryMib: 1_000, all: { sweep: [point(1)], target, rounds } }
}

test('the rounds use the highest recall target that every store reaches', () => {
  assert.equal(commonTarget([[point(0.9), point(0.99)], [point(1)]]), 0.99)
  assert.equal(commonTarget([[point(0.9), point(0.97)], [point(1)]]), 0.95)
})

test('a comparison has the rates of one client, omits a failed store, and names the lowest recall target', () => {
  const { loads, method } = searchComparison({
    ...startRun([]),
    rows: 1_000,
    timeoutSeconds: 600,
    seconds: 2,
    stores: { library: store([10, 20], 0.99), connect: store([3, 4], 0.95), zvec: { failure: 'timeout' } },
  })
  assert.deepEqual(loads, {
    all: { library: [{ perSecond: 10 }, { perSecond: 20 }], connect: [{ perSecond: 3 }, { perSecond: 4 }] },
  })
  assert.equal(method, '2 rounds of 2 s, one caller, a recall of at least 0.95')
})
