/** Which rows a statement selects, and which part of them the application sees. */

import { type Expression, withCondition } from '../filter/expression.ts'
import type { TemplateValue } from '../filter/syntax/parse-syntax.ts'
import type { Syntax } from '../filter/syntax/syntax.ts'

/** A filter expression with its template values. Null `partitions` selects all. */
export type RowFilter = {
  readonly expression: Expression
  readonly values: readonly (readonly [name: string, value: TemplateValue])[]
  readonly partitions: readonly number[] | null
}

/** The conjunction of a filter and a further condition. */
export function restricted({ expression, values, partitions }: RowFilter, condition: Syntax): RowFilter {
  return { expression: withCondition(expression, condition), values, partitions }
}

/** The part of a statement's rows that the application sees. */
export type Compared = {
  readonly fields: readonly number[]
  readonly dynamicKeys: readonly string[] | null
  readonly offset: number
}
