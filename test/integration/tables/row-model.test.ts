/** The model test of the library's rows on a real node. The `rows` and `fields` simulations run it on three nodes under faults. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FieldRounds } from '../../../sim/library/field-rounds.ts'
import { RowRounds } from '../../../sim/library/row-rounds.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { open } from '../../../src/index.ts'
import { temporaryDirectory } from '../holdfast-process.ts'

const SEED = Number(process.env['ROW_MODEL_SEED'] ?? 1)

test(`concurrent row calls match a plain model across restarts (seed ${SEED})`, async (t) => {
  const dataDir = await temporaryDirectory(t)
  const rounds = new RowRounds(createSimRandom(SEED), 'modelled')
  for (let start = 0; start < 3; start++) {
    await using db = await open({ dataDir })
    if (start === 0) await rounds.create(db)
    for (let round = 0; round < 15; round++) assert((await rounds.run([db])) > 0)
  }
})

test(`schema changes beside writers with earlier schemas match a plain model across restarts (seed ${SEED})`, async (t) => {
  const dataDir = await temporaryDirectory(t)
  const rounds = new FieldRounds(createSimRandom(SEED), 'altered')
  for (let start = 0; start < 3; start++) {
    await using db = await open({ dataDir, onLog: () => {} })
    if (start === 0) await rounds.create(db)
    for (let round = 0; round < 16; round++) assert((await rounds.run([db])) > 0)
  }
})
