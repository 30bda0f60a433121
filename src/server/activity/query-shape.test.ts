import assert from 'node:assert/strict'
import { test } from 'node:test'
import { shapeOf } from './query-shape.ts'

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

test('nested comparison chains have a short shape', () => {
  const text = textOf(`${'1 < ('.repeat(30)}a${') < 2'.repeat(30)}`)
  assert(text.startsWith('where ? < ') && text.length <= 300, text)
})
