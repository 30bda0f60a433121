/** The version gate and the limits of key reservation. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Call } from '../service/call.ts'
import { checkAutoIdMin } from '../statements/auto-ids.ts'
import type { Method } from './method.ts'
import { EXTENSION_METHODS } from './row-ids.ts'

const atVersion = (version: number): Call => ({ clusterVersion: () => version }) as Call

test('keys are reserved only at cluster version 3, and in bounded blocks', async () => {
  const reserve = EXTENSION_METHODS.get('ReserveRowIds') as Method<object>
  await assert.rejects(reserve(atVersion(2), { count: 1 }), /requires cluster version 3/)
  await assert.rejects(reserve(atVersion(3), { count: 2 ** 20 + 1 }), /count must be from 1 to 1048576/)
})

test('holdfast.autoid.min requires cluster version 3 and an integer from 0 to 2^48', () => {
  const check = (version: number, value: string): void =>
    checkAutoIdMin(atVersion(version), { 'holdfast.autoid.min': value })
  assert.throws(() => check(2, '7'), /requires cluster version 3/)
  for (const value of ['', '-1', '1.5', String(2 ** 48 + 1)])
    assert.throws(() => check(3, value), /must be an integer/)
  assert.doesNotThrow(() => check(3, String(2 ** 48)))
})
