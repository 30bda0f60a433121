import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeField } from '../../../../test/support/tables/arbitrary-rows.ts'
import { makeDynamicField } from '../../../state/tables/catalog/schema-rules.ts'
import { DataType } from '../../../state/tables/columns/schema.ts'
import { withCondition } from '../../../state/tables/filter/expression.ts'
import { compileFilter } from '../../../state/tables/filter/parse-filter.ts'
import * as build from '../../../state/tables/filter/syntax/build-syntax.ts'
import { choiceAsText } from './release-12-filters.ts'

const schema = {
  fields: [
    makeField(100, 'id', DataType.int64, { isPrimaryKey: true }),
    makeField(101, 'name', DataType.varChar, { isNullable: true }),
    makeField(102, 'tags', DataType.array, { elementType: DataType.varChar }),
    makeDynamicField(103),
  ],
}

test('the text of a tree compiles to the plan of that tree', () => {
  const [id, name, tags] = [build.nameOf('id'), build.nameOf('name'), build.nameOf('tags')]
  const member = build.nameOf('$meta', ['a "b"', 0])
  const leaves = [
    build.constantOf(false),
    build.comparison(id, '>=', build.constantOf(2n ** 60n)),
    build.comparison(member, '<', build.constantOf(1.5)),
    build.comparison(tags, '==', build.listOf(['a', 'b'])),
    build.negation(build.isIn(id, [1, 2])),
    build.negation(build.isNull(member)),
    build.isLike(name, 'a"%'),
    build.caseless(name, ['É'], 'startsWith'),
    build.callOf('contains', tags, build.constantOf('a')),
    build.callOf('contains_all', member, build.listOf([1, 'a'])),
  ]
  const nested = leaves.map((leaf) =>
    build.allOf([build.anyOf([leaf, build.isNull(name)]), build.complement(build.allOf([leaf, leaf]))]),
  )
  for (const text of ['', 'id == {own} or name == "x"'])
    for (const tree of [...leaves, ...nested]) {
      const choice = {
        expression: withCondition(text, tree),
        values: new Map([['own', 7]]),
        partitions: null,
      }
      const { expression, values } = choiceAsText(choice)
      assert(typeof expression === 'string')
      assert.deepEqual(
        compileFilter(expression, schema, values),
        compileFilter(choice.expression, schema, choice.values),
        expression,
      )
    }
})
