import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { TableReplaced } from './await-replacement.ts'
import { planAgain } from './plan-again.ts'

test('after a lost reply, a refusal becomes unknown, but a partial write keeps its final cause', async () => {
  const call = { clock: createSimClock(createScheduler()), random: createSimRandom(1) }
  const failWith = (error: Error) => planAgain(call, () => Promise.reject(error), { mayHaveApplied: true })
  await assert.rejects(failWith(storageError('noLeader')), { name: 'outcomeUnknown' })
  const partial = storageError('partlyWritten', { cause: new TableReplaced() })
  await assert.rejects(failWith(partial), (error) => error === partial)
})
