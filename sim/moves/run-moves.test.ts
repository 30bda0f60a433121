import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runMoves } from './run-moves.ts'

test('despite lost, repeated and late move steps, each slot has one owner and each write is applied once', async () => {
  const total = { done: 0, givenUp: 0, acknowledged: 0 }
  for (let seed = 1; seed <= 8; seed++) {
    const result = await runMoves(seed).catch((cause: unknown) => {
      throw new Error(`seed ${seed} failed`, { cause })
    })
    total.done += result.done
    total.givenUp += result.givenUp
    total.acknowledged += result.acknowledged
  }
  assert(
    total.done > 50 && total.givenUp > 20 && total.acknowledged > 500,
    `too little activity: ${JSON.stringify(total)}`,
  )
})

test('a slot move seed is deterministic', async () => {
  assert.deepEqual(await runMoves(9), await runMoves(9))
})
