/** Errors are counted once wherever they appear, and timing a call does not change it. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { storageError } from '../../base/errors/errors.ts'
import { DiskFault } from '../../env/disk.ts'
import type { Logger } from '../../env/logger.ts'
import { countingLogger, createMeasurements } from './measurements.ts'
import { RecentCount } from './recent-count.ts'

const silent: Logger = { debug() {}, info() {}, warning() {}, error() {}, with: () => silent }

function setUp() {
  const time = { ms: 1_000 }
  return { time, ...createMeasurements({ monotonicMs: () => time.ms }) }
}

test('a failure counts once however often it is logged, and each failed command counts once', () => {
  const { errors } = setUp()
  const logger = countingLogger(silent, errors).with({ group: 1 })
  const fault = new DiskFault('datasync', 'log/1', 'ENOSPC')
  logger.error('the log failed', { error: fault })
  logger.warning('a group heard of it', { error: fault })
  logger.error('given up', { error: storageError('retriesExhausted', { cause: fault }) })
  const refusal = storageError('storageNeedsOperator', { cause: fault })
  for (let count = 0; count < 3; count++) errors.answered(refusal)
  logger.info('not handled here', { error: storageError('diskFull') })
  logger.error('a line without an error', { reason: 'x' })
  assert.deepEqual(
    errors.all().map(({ name, type, count }) => [name, type, count]),
    [
      ['diskFull', 'resourceExhausted', 1],
      ['storageNeedsOperator', 'permanent', 3],
    ],
  )
})

test('rates are per minute and per hour, and older errors drop out', () => {
  const { errors, time } = setUp()
  const read = (): readonly number[] => {
    const found = errors.recent().find(({ type }) => type === 'corruption')
    return [found?.perMinute ?? -1, found?.perHour ?? -1]
  }
  assert.deepEqual(read(), [0, 0])
  for (let at = 0; at < 12; at++) {
    errors.answered(storageError('logDamaged'))
    time.ms += 5_000
  }
  assert.deepEqual(read(), [12, 12])
  time.ms += 66_000
  assert.deepEqual(read(), [0, 12])
  time.ms += 3_900_000
  assert.deepEqual(read(), [0, 0])
  errors.answered(storageError('logDamaged'))
  assert.deepEqual(read(), [1, 1])
})

test('writes that a rebuild refuses count in the totals, but not in the rates that alerts watch', () => {
  const { errors } = setUp()
  for (let count = 0; count < 20; count++) errors.answered(storageError('collectionRebuilding'))
  errors.answered(storageError('rebuildAborted'))
  assert.partialDeepStrictEqual(errors.all(), [{ name: 'collectionRebuilding', count: 20 }])
  assert.partialDeepStrictEqual(errors.recent(), [{ type: 'temporary', perMinute: 1, perHour: 1 }])
})

test('a recent count covers its period and at most one more bucket', () => {
  const recent = new RecentCount(60, 12)
  const times: number[] = []
  for (let nowMs = 0; nowMs < 1_000; nowMs += 1 + ((nowMs * 7) % 13)) {
    recent.add(nowMs)
    times.push(nowMs)
    const within = (ms: number): number => times.filter((time) => time > nowMs - ms).length
    const count = recent.read(nowMs)
    assert.ok(count >= within(60) && count <= within(65), `${count} at ${nowMs}`)
  }
})

test('calls are timed by outcome, and the age of the oldest open call is reported', async () => {
  const { openCalls, latencies, time } = setUp()
  const first = Promise.withResolvers<string>()
  const second = Promise.withResolvers<string>()
  assert.equal(openCalls.time('log-append', first.promise), first.promise)
  time.ms += 2_000
  const failing = openCalls.time('log-append', second.promise)
  time.ms += 1_000
  assert.deepEqual([openCalls.oldestMs('log-append'), openCalls.oldestMs('engine-read')], [3_000, 0])
  first.resolve('done')
  assert.equal(await first.promise, 'done')
  assert.equal(openCalls.oldestMs('log-append'), 1_000)
  second.reject(new DiskFault('datasync', 'log/1', 'EIO'))
  await assert.rejects(failing, /EIO/)
  assert.equal(openCalls.oldestMs('log-append'), 0)
  await assert.rejects(openCalls.time('engine-read', Promise.reject(new Error('a bug'))))
  const counted = latencies.all().filter(({ histogram }) => histogram.cumulative().at(-1) !== 0)
  assert.deepEqual(
    counted.map(({ operation, status, histogram }) => [operation, status, histogram.sumMs]),
    [
      ['log-append', 'success', 3_000],
      ['log-append', 'temporary', 1_000],
      ['engine-read', 'unknown', 0],
    ],
  )
})
