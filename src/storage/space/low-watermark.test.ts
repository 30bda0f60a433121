import assert from 'node:assert/strict'
import { test } from 'node:test'
import { storageError } from '../../base/errors/errors.ts'
import { LowWatermark } from './low-watermark.ts'

test('a shortage begins below the limit and ends at 1.5 times the limit', () => {
  const watch = new LowWatermark((free, limit) =>
    storageError('diskFull', { message: `${free} of ${limit}` }),
  )
  const answers = [101, 99, 1, 100, 149, 150, 101, 98].map((free) => {
    watch.update(free, 100)
    return watch.shortage?.message ?? 'enough'
  })
  assert.deepEqual(answers, [
    'enough',
    '99 of 150',
    '1 of 150',
    '100 of 150',
    '149 of 150',
    'enough',
    'enough',
    '98 of 150',
  ])
})

test('a limit of zero never causes a shortage', () => {
  const watch = new LowWatermark(() => assert.fail())
  watch.update(0, 0)
  assert.equal(watch.shortage, null)
})
