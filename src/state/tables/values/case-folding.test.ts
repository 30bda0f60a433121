import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { test } from 'node:test'
import { casesOf, foldCase } from './case-folding.ts'
import { FOLDING_RUNS } from './case-folding-table.ts'

test('the folding table never changes, because replicas decide writes by it', () => {
  assert.equal(
    createHash('sha256').update(JSON.stringify(FOLDING_RUNS)).digest('hex').slice(0, 16),
    '7e83d2e9cf6fc005',
  )
})

test('folding is simple, and independent of a locale', () => {
  assert.equal(foldCase('Ada@Example.COM'), 'ada@example.com')
  assert.equal(foldCase('ÉΣς\u212aẞ𐐀'), 'éσσkß𐐨')
  assert.equal(foldCase('İıße\u0301'), 'İıße\u0301')
  assert.deepEqual(casesOf('K'), ['K', 'k', '\u212a'])
})

test('the table agrees with the regular expressions of a runtime with Unicode 17', {
  skip: process.versions['unicode'] !== '17.0',
}, () => {
  const all = Array.from({ length: 0x1_f000 }, (_, point) => String.fromCodePoint(point))
  const cased = all.filter((one) => /\p{Cased}/u.test(one) || casesOf(one).length > 1)
  const text = cased.join('')
  for (const one of cased) assert.deepEqual(text.match(new RegExp(one, 'giu'))?.sort(), casesOf(one))
})
