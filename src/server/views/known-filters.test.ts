import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeField } from '../../../test/support/tables/arbitrary-rows.ts'
import { DataType } from '../../state/tables/columns/schema.ts'
import { BoundFilter } from '../../state/tables/filter/bound-filter.ts'
import { type Expression, expressionOf } from '../../state/tables/filter/expression.ts'
import type { Filter } from '../../state/tables/filter/plan.ts'
import { isNull, isOneOf, nameOf } from '../../state/tables/filter/syntax/build-syntax.ts'
import { KnownFilters } from './known-filters.ts'

test('compiled filters are cached, except long ones and those with values', () => {
  const schema = { fields: [makeField(100, 'id', DataType.int64, { isPrimaryKey: true })] }
  const filters = new KnownFilters()
  const compile = (expression: Expression, values = new Map<string, number>()): Filter =>
    filters.compile(new BoundFilter(schema, { expression, values }))
  const isKept = (...filter: Parameters<typeof compile>): boolean => compile(...filter) === compile(...filter)
  assert(isKept('id > 5'))
  assert(isKept(expressionOf(isNull(nameOf('id')))))
  assert(!isKept('id > {x}', new Map([['x', 5]])))
  assert(!isKept(expressionOf(isOneOf(nameOf('id'), [5]))))
  assert(!isKept(`id in [${Array.from({ length: 1_000 }, (_, id) => id).join()}]`))
  const before = compile('id > 5')
  for (let id = 0; id < 64; id++) compile(`id == ${id}`)
  assert.notEqual(compile('id > 5'), before)
})
