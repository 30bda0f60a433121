import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { isBackupName, makeBackupName, timeOfName } from './backup-name.ts'

test('a backup name encodes its UTC time, matching Date', () => {
  const random = createSimRandom('names')
  const times = [
    0,
    Date.UTC(2000, 1, 29, 23, 59, 59),
    Date.UTC(2100, 1, 28),
    Date.UTC(2100, 2, 1),
    Date.UTC(2024, 11, 31),
  ]
  while (times.length < 2_000) times.push(random.below(200 * 366) * 86_400_000 + random.below(86_400_000))
  for (const madeMs of times) {
    const name = makeBackupName(madeMs, random)
    const expected = new Date(madeMs).toISOString().replaceAll(/[-:]/g, '')
    assert.equal(name.slice(0, -9), expected)
    assert(isBackupName(name))
    assert.equal(timeOfName(name), madeMs)
  }
})
