import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { formatTimestamp, parseTimestamp } from './timestamps.ts'

test('timestamps survive formatting and parsing', () => {
  const microseconds = fc.bigInt({ min: -62_135_596_800_000_000n, max: 253_402_300_799_999_999n })
  fc.assert(fc.property(microseconds, (value) => assert.equal(parseTimestamp(formatTimestamp(value)), value)))
})

test('time zone offsets and short forms are parsed', () => {
  const noon = parseTimestamp('2026-01-31T12:00:00Z')
  assert.notEqual(noon, null)
  for (const text of ['2026-01-31 12:00', '2026-01-31T14:30:00+02:30', '2026-01-31T04:00:00.000-0800'])
    assert.equal(parseTimestamp(text), noon, text)
  assert.equal(parseTimestamp('1970-01-01'), 0n)
})

test('an invalid timestamp parses as null', () => {
  for (const text of ['', 'now', '2026-02-30', '2026-13-01', '2026-01-31T25:00', '0000-01-01', '1e3'])
    assert.equal(parseTimestamp(text), null, text)
})

test('an offset has at most 23 hours and 59 minutes', () => {
  for (const offset of ['+99:99', '+24:00', '-24:00', '+00:60', '-0075'])
    assert.equal(parseTimestamp(`2026-01-31T12:00:00${offset}`), null, offset)
  assert.equal(parseTimestamp('1970-01-01T23:59:00+23:59'), 0n)
})
