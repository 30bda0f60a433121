import assert from 'node:assert/strict'
import { test } from 'node:test'
import { rememberLast } from './remember-last.ts'

test('caches the most recent results, but not older ones or failures', () => {
  const decoded: string[] = []
  const decode = rememberLast(2, (bytes) => {
    decoded.push(bytes)
    return JSON.parse(bytes) as unknown
  })
  const first = decode('[1]')
  decode('[2]')
  assert.throws(() => decode('['))
  assert.throws(() => decode('['))
  assert.equal(decode('[1]'), first)
  decode('[3]')
  assert.deepEqual(decode('[1]'), [1])
  assert.deepEqual(decoded, ['[1]', '[2]', '[', '[', '[3]', '[1]'])
})
