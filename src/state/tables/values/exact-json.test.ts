import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseExactJson } from './exact-json.ts'

test('large integers stay exact, up to a limit on their digits', () => {
  assert.deepEqual(parseExactJson(`[9007199254740993, 1${'0'.repeat(400)}]`), [2n ** 53n + 1n, 10n ** 400n])
  assert.throws(() => parseExactJson('9'.repeat(65_537)), {
    name: 'SyntaxError',
    message: /more than 65536 digits/,
  })
})
