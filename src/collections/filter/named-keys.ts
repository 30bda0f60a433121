/**
 * Recognises filters that only list primary keys, such as `id in [1, 2]` or `id == 1`, whose rows are known
 * without a scan. Throws a `FilterError` for invalid syntax.
 */
import { DataType, primaryKeyOf, type ScalarValue, type Schema } from '../schema.ts'
import { fitsInt64 } from './arithmetic.ts'
import type { FilterTemplates } from './parse-filter.ts'
import { preparedSyntax } from './prepared-syntax.ts'
import type { Syntax } from './syntax.ts'

/** Returns null for any other filter. */
export function keysNamedBy(
  text: string,
  schema: Schema,
  templates: FilterTemplates,
): readonly ScalarValue[] | null {
  const { name, type } = primaryKeyOf(schema)
  const syntax = preparedSyntax(text, templates)
  const [operand, values] = syntax === null ? [] : membersOf(syntax)
  if (operand?.kind !== 'name' || operand.name !== name || operand.path.length > 0) return null
  const isKey = (value: ScalarValue): boolean =>
    type === DataType.int64 ? isInt64(value) : typeof value === 'string'
  return values?.every(isKey) === true ? values : null
}

function isInt64(value: ScalarValue): boolean {
  return typeof value === 'bigint'
    ? fitsInt64(value)
    : Number.isInteger(value) && fitsInt64(BigInt(value as number))
}

function membersOf(syntax: Syntax): readonly [] | readonly [Syntax, readonly ScalarValue[]] {
  if (syntax.kind === 'in') return [syntax.operand, syntax.list.values]
  if (syntax.kind !== 'comparison' || syntax.operator !== '==' || syntax.right.kind !== 'constant') return []
  return [syntax.left, [syntax.right.value]]
}
