import assert from 'node:assert/strict'
import { test } from 'node:test'
import { shapeKeyOf, shapeOf } from './query-shape.ts'

const textOf = (expression: string): string => shapeOf({ expression, values: [['list', ['secret']]] }).text

test('a shape has the fields of a filter and none of its values', () => {
  for (const [expression, shape] of [
    ['', ''],
    ['name == "secret" and age > -41.5', 'where name == ? and age > ?'],
    ['name in ["secret"] or name in {list}', 'where name in ?'],
    [
      'meta["owner"][0] like "secret%" and (ok == true or a is null)',
      'where meta["owner"][0] like ? and (ok == ? or a is null)',
    ],
    ['not text_match(body, "secret")', 'where not(text_match(body, ?))'],
    ['1 < age % 7 < 5', 'where ? < (age % ?) and (age % ?) < ?'],
    ['name == "secret', '(invalid filter)'],
    [`name == "${'secret'.repeat(1_000)}"`, '(long filter)'],
  ] as const)
    assert.equal(textOf(expression), shape)
})

test('filters share a key if they differ only in compared numbers', () => {
  const keyOf = (expression: string): string =>
    shapeKeyOf({ kind: 'search', filter: { expression, values: [] } })
  assert.equal(keyOf('(a < 9.25 or b==7) and c >= 0'), keyOf('(a < 1 or b==12) and c >= 0.5'))
  for (const [one, other] of [
    ['a1 < 5', 'a2 < 5'],
    ['a < 5', 'a <= 5'],
    ['a["(b<1)"] < 5', 'a["(b<2)"] < 5'],
    ['a < 9', 'a < 09'],
    ['a < 9', 'a < 99999999999999999999'],
  ] as const)
    assert.notEqual(keyOf(one), keyOf(other))
})

test('nested comparison chains have a short shape', () => {
  const text = textOf(`${'1 < ('.repeat(30)}a${') < 2'.repeat(30)}`)
  assert(text.startsWith('where ? < ') && text.length <= 300, text)
})
