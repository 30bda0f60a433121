/** Tests that pruning dead ends never changes the result of the linearizability check. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Call, checkLinearizability } from '../../checkers/linearizability.ts'
import { createSimRandom, type SimRandom } from '../../world/random.ts'
import { makeDeadEndTest } from './row-dead-ends.ts'
import {
  DONE,
  makeRowModel,
  partitionOfSerial,
  type Row,
  type RowAnswer,
  type RowOperation,
} from './row-model.ts'

type RowCall = Call<RowOperation, RowAnswer>

const KEYS = [0, 1, 2, 3, 4]
const MODEL = makeRowModel(KEYS.length)

function drawChange(random: SimRandom, at: number): RowOperation {
  if (random.chance(0.25)) return { kind: 'delete', key: random.pick(KEYS) }
  const keys = random.shuffle([...KEYS]).slice(0, random.pick([1, 2, 3]))
  return { kind: 'write', rows: keys.map((key): Row => [key, 1 + at * KEYS.length + key]) }
}

/** The replies of a correct store to these operations in sequence. */
function perform(operations: readonly RowOperation[]): { input: RowOperation; output: RowAnswer }[] {
  let state = MODEL.initial
  return operations.map((input) => {
    state = MODEL.step(state, input, undefined) ?? assert.fail()
    if (input.kind !== 'read') return { input, output: DONE }
    const rows = [...state.entries()].filter(
      ([, serial]) => serial !== 0 && [null, partitionOfSerial(serial)].includes(input.partition),
    )
    return { input, output: { kind: 'rows', rows, bound: Number.POSITIVE_INFINITY } }
  })
}

function check(calls: readonly RowCall[], stepsMax?: number): string {
  return checkLinearizability(calls, { ...MODEL, isDeadEnd: makeDeadEndTest(calls, MODEL) }, stepsMax)
}

test('pruning gives the same result as an exhaustive search', () => {
  const random = createSimRandom(1)
  const counts = { linearizable: 0, violated: 0, undecided: 0 }
  for (let round = 0; round < 2_000; round++) {
    const operations = Array.from(
      { length: 10 },
      (_, at): RowOperation =>
        random.chance(0.4)
          ? { kind: 'read', partition: random.pick([null, 0, 1]), near: null }
          : drawChange(random, at),
    )
    const calls = perform(operations).map(({ input, output }, at): RowCall => {
      // The interval often excludes the time of the effect, so many of these histories are not linearizable.
      const invokedAt = at + random.pick([-4, -2, -1, 0, 0, 2])
      const answer = { at: invokedAt + random.pick([0, 1, 2, 5]), output }
      return { client: 'a', input, invokedAt, answer: output === DONE && random.chance(0.25) ? null : answer }
    })
    const verdict = checkLinearizability(calls, MODEL)
    assert.equal(check(calls), verdict, JSON.stringify(calls))
    counts[verdict] += 1
  }
  assert(counts.linearizable > 300 && counts.violated > 300, JSON.stringify(counts))
})

test('a history of forty concurrent changes in any order is decided within the step limit (seed 541884)', () => {
  const random = createSimRandom(2)
  for (let round = 0; round < 200; round++) {
    const changes = Array.from({ length: 40 }, (_, at) => drawChange(random, at))
    const performed = perform([...changes, { kind: 'read', partition: null, near: null }])
    const calls = random.shuffle(performed).map(({ input, output }): RowCall => {
      const invokedAt = output === DONE ? 0 : 2
      return { client: 'a', input, invokedAt, answer: { at: invokedAt + 1, output } }
    })
    assert.equal(check(calls, 1_000), 'linearizable')
  }
})
