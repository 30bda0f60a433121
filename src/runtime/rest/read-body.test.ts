import assert from 'node:assert/strict'
import { test } from 'node:test'
import { countObjects } from './read-body.ts'

test('braces in the text of a row do not count as objects', () => {
  const data = ['if (a) { b({}) }', '"{', 'ends with \\', '{é'].map((text) => ({ text, meta: { [text]: 1 } }))
  assert.equal(countObjects(Buffer.from(JSON.stringify({ data }))), 9)
})
