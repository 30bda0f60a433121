import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeReplicaId } from '../../base/ids.ts'
import type { ReplicaRecovery } from '../../replica/group/replica-recovery.ts'
import { type RecoveryMeasurement, RecoveryMeter } from './recovery-meter.ts'

const HOUR_SECONDS = 3_600
const STEP_SECONDS = 5
const BASE: ReplicaRecovery = {
  replica: makeReplicaId(2),
  source: null,
  phase: 'copy',
  doneBytes: 0,
  remainingBytes: null,
  obstacle: null,
}

/** Samples a recovery as the node's monitor does. */
function measure(seconds: number, at: (second: number) => Partial<ReplicaRecovery>): RecoveryMeasurement[] {
  const meter = new RecoveryMeter(0)
  return Array.from({ length: seconds / STEP_SECONDS + 1 }, (_, step) =>
    meter.measure({ ...BASE, ...at(step * STEP_SECONDS) }, step * STEP_SECONDS * 1_000),
  )
}

/** Each change of the obstacle, with its time in seconds. */
function changesOf(measured: readonly RecoveryMeasurement[]): readonly string[] {
  return measured.flatMap(({ obstacle }, step) =>
    obstacle === (measured[step - 1]?.obstacle ?? null) ? [] : `${obstacle} ${step * STEP_SECONDS}`,
  )
}

test('the rate and the remaining time of a copy follow its recent samples', () => {
  const measured = measure(200, (second) => {
    const doneBytes = 100 * second + 900 * Math.max(0, second - 100)
    return { doneBytes, remainingBytes: 1_000_000 - doneBytes }
  })
  assert.deepEqual(
    [0, 20, 40].map((step) => [measured[step]?.bytesPerSecond, measured[step]?.remainingMs]),
    [
      [null, null],
      [100, 9_900_000],
      [1_000, 890_000],
    ],
  )
})

test('the remaining time of a catch-up accounts for the writes that continue', () => {
  const last = measure(60, (second) => ({
    phase: 'catch-up',
    doneBytes: 1_000 * second,
    remainingBytes: 100_000 - 250 * second,
  })).at(-1)
  assert.deepEqual([last?.bytesPerSecond, last?.remainingMs], [1_000, 340_000])
})

test('a copy that exceeds its estimated size has an unknown remainder', () => {
  const last = measure(60, (second) => ({ doneBytes: second, remainingBytes: Math.max(0, 30 - second) })).at(
    -1,
  )
  assert.deepEqual([last?.remainingBytes, last?.remainingMs, last?.obstacle], [null, null, null])
})

test('an hour of slow progress in any phase has no obstacle, despite pauses and a new sender', () => {
  for (const phase of ['copy', 'catch-up', 'replay'] as const) {
    const measured = measure(HOUR_SECONDS, (second) => {
      const doneBytes = Math.floor((second % 2_000) / 25)
      return { phase, doneBytes, remainingBytes: 1_000 - doneBytes }
    })
    assert.deepEqual(changesOf(measured), [], phase)
    assert.ok(measured.every(({ bytesPerSecond }) => (bytesPerSecond ?? 0) >= 0))
  }
})

test('a catch-up or replay is outpaced while its remainder has not shrunk for three minutes', () => {
  for (const phase of ['catch-up', 'replay'] as const) {
    const measured = measure(600, (second) => ({
      phase,
      doneBytes: second,
      remainingBytes: 10_000 + second - 9 * Math.max(0, second - 300),
    }))
    assert.deepEqual(changesOf(measured), ['outpaced 180', 'null 325'])
    assert.equal(measured[40]?.remainingMs, null)
  }
})

test('a repair that alternates between attempts and pauses is stalled until data arrives', () => {
  const measured = measure(300, (second) =>
    second < 200 ? { phase: second % 30 < 20 ? 'copy' : 'waiting' } : { doneBytes: second },
  )
  assert.deepEqual(changesOf(measured), ['stalled 60', 'null 200'])
})

test('a full disk takes precedence over the stall that it causes', () => {
  const measured = measure(400, (second) =>
    second < 300 ? { phase: 'waiting', obstacle: 'disk-full' } : { doneBytes: second },
  )
  assert.deepEqual(changesOf(measured), ['disk-full 0', 'null 300'])
})

test('a lost history remains the obstacle until a copy succeeds', () => {
  const measured = measure(300, (second) => ({
    phase: second < 200 ? 'copy' : 'replay',
    doneBytes: second % 100,
    obstacle: second >= 80 && second < 100 ? 'history-lost' : null,
  }))
  assert.deepEqual(changesOf(measured), ['history-lost 80', 'null 200'])
})
