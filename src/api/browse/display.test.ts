import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { utf8ToBytes } from '../../base/bytes.ts'
import { parseShown, showBytes, showLines } from '../../base/display/show-bytes.ts'
import { shorten, showCell, showJson } from './display.ts'

const AWKWARD = [
  '"',
  '\\',
  'x',
  '4',
  'n',
  ' ',
  '\n',
  '\r',
  '\x1b',
  '\x7f',
  '\x9b',
  '\u202e',
  '\ufeff',
  'ü',
  '😀',
]
const awkwardText = fc.string({ unit: fc.constantFrom(...AWKWARD), maxLength: 6 })
const anyBytes = fc.uint8Array({ maxLength: 6 }).map((bytes) => String.fromCharCode(...bytes))
const CONTROL = /[\p{Cc}\u202e]/u

test('any key is shown without control characters, in a form that parses back to the same key', () => {
  const property = fc.property(fc.oneof(awkwardText.map(utf8ToBytes), anyBytes), (bytes) => {
    assert.doesNotMatch(showBytes(bytes), CONTROL)
    assert.doesNotMatch(showLines(bytes).replace(/[\n\t]/g, ''), CONTROL)
    assert.equal(parseShown(showBytes(bytes)), bytes)
  })
  fc.assert(property, { seed: 1, numRuns: 1_000 })
})

test('cells and JSON contain no control characters, and JSON keeps its value', () => {
  const property = fc.property(awkwardText, (text) => {
    assert.doesNotMatch(showCell(text) + showCell({ [text]: [text] }), CONTROL)
    assert.equal(JSON.parse(showJson(text)), text)
  })
  fc.assert(property, { seed: 1, numRuns: 300 })
})

test('plain text and large integers are unchanged', () => {
  assert.equal(showBytes(utf8ToBytes('user:Grüße a\\b')), 'user:Grüße a\\b')
  assert.equal(showBytes('a\xff\n'), '"a\\xff\\n"')
  assert.equal(showJson([2n ** 63n - 1n, Number.POSITIVE_INFINITY]), '[9223372036854775807,"Infinity"]')
  assert.equal(shorten('a😀bc', 3), 'a…')
})
