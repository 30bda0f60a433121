/**
 * The condition of a statement. A Milvus filter is a text, which the view parses. A `where` and the conditions that the executor
 * adds are trees from the start (syntax/build-syntax.ts). An expression is plain data, because it crosses threads and nodes.
 */
import { allOf } from './syntax/build-syntax.ts'
import type { TemplateValue } from './syntax/parse-syntax.ts'
import { preparedSyntax } from './syntax/prepared-syntax.ts'
import type { Syntax } from './syntax/syntax.ts'

/** A text, or the conjunction of a text and a tree. An empty text passes all rows. */
export type Expression = string | { readonly text: string; readonly tree: Syntax }

/** The conjunction of the conditions. */
export function expressionOf(...conditions: Syntax[]): Expression {
  return conditions.length === 0 ? '' : { text: '', tree: allOf(conditions) }
}

export function textOf(expression: Expression): string {
  return typeof expression === 'string' ? expression : expression.text
}

/** The conjunction of an expression and a further condition. */
export function withCondition(expression: Expression, condition: Syntax): Expression {
  return typeof expression === 'string'
    ? { text: expression, tree: condition }
    : { text: expression.text, tree: allOf([expression.tree, condition]) }
}

/** Null if the expression has no condition. Throws a `FilterError` if its text is invalid. */
export function syntaxOf(
  expression: Expression,
  templates: ReadonlyMap<string, TemplateValue>,
): Syntax | null {
  if (typeof expression === 'string') return preparedSyntax(expression, templates)
  const parsed = expression.text === '' ? null : preparedSyntax(expression.text, templates)
  return parsed === null ? expression.tree : allOf([parsed, expression.tree])
}
