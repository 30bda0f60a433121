/** Which filters skip the compiler. test/integration/api/listed-cases.ts compares their results and errors with those of the planner. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeField } from '../../../../test/support/tables/arbitrary-rows.ts'
import { DataType } from '../columns/schema.ts'
import { BoundFilter } from './bound-filter.ts'
import { type Expression, expressionOf, withCondition } from './expression.ts'
import { isOneOf, nameOf } from './syntax/build-syntax.ts'
import type { TemplateValue } from './syntax/parse-syntax.ts'

const schema = {
  fields: [
    makeField(100, 'id', DataType.int64, { isPrimaryKey: true }),
    makeField(101, 'team', DataType.int64),
    makeField(102, 'name', DataType.varChar),
    makeField(103, 'rank', DataType.int64, { defaultValue: 1 }),
  ],
}

function equalitiesOf(expression: Expression, values: Record<string, TemplateValue> = {}): object | null {
  const { equalities } = new BoundFilter(schema, { expression, values: Object.entries(values) })
  return equalities && Object.fromEntries(equalities.map(({ field, keys }) => [field.name, keys]))
}

test('a filter of equalities is recognised, however it is written', () => {
  const expected = {
    'team == {team}': { team: [1] },
    '{team}==team': { team: [1] },
    'id in {list}': { id: [1, 2] },
    '(name == {name}) AND (team in { list })': { name: ['a'], team: [1, 2] },
    'team == {team} + 1 && name == "b"': { team: [2], name: ['b'] },
    'team >= {team}': null,
    'team not in {list}': null,
    'team == {team} or name == {name}': null,
    'team == {team} and team == 2': null,
    'team == {team} and true': null,
    'rank == {team}': null,
  }
  for (const [text, equalities] of Object.entries(expected))
    assert.deepEqual(equalitiesOf(text, { team: 1, name: 'a', list: [1, 2] }), equalities, text)
})

test('a tree has equalities alone and together with a text', () => {
  const tree = isOneOf(nameOf('team'), [3])
  assert.deepEqual(equalitiesOf(expressionOf(tree)), { team: [3] })
  assert.deepEqual(equalitiesOf(withCondition('name == "a"', tree)), { name: ['a'], team: [3] })
  assert.equal(equalitiesOf(withCondition('name > "a"', tree)), null)
})

test('values of another type, and long lists, leave a filter to the compiler', () => {
  for (const team of ['a', 1.5, [1], 2n ** 60n]) assert.equal(equalitiesOf('team == {team}', { team }), null)
  assert.equal(equalitiesOf('name == {name}', { name: '\ud800' }), null)
  assert.equal(equalitiesOf('team in {list}', { list: Array.from({ length: 129 }, (_, at) => at) }), null)
})
