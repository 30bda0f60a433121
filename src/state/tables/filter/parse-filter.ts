/**
 * Compiles a filter expression to a plan for `evaluateFilter`. Every error in a filter is
 * detected here and thrown as a `FilterError`; a compiled plan never fails on rows of its schema.
 */

import type { Schema } from '../columns/schema.ts'
import { compileCondition } from './compile-condition.ts'
import type { Context } from './compile-operands.ts'
import { type Expression, syntaxOf } from './expression.ts'
import type { Filter } from './plan.ts'
import { SEED_TEMPLATE, type TemplateValue } from './syntax/parse-syntax.ts'
import type { Syntax } from './syntax/syntax.ts'

/** Values for `{name}`: scalars, and lists of scalars. */
export type FilterTemplates = ReadonlyMap<string, TemplateValue>

export const NO_TEMPLATES: FilterTemplates = new Map()

/** A blank filter passes all rows. */
export function compileFilter(
  expression: Expression,
  schema: Schema,
  templates: FilterTemplates = NO_TEMPLATES,
): Filter {
  return compileSyntax(syntaxOf(expression, templates), schema, templates)
}

export function compileSyntax(syntax: Syntax | null, schema: Schema, templates: FilterTemplates): Filter {
  if (syntax === null) return { condition: { kind: 'always', isTrue: true }, fields: [] }
  const seed = templates.has(SEED_TEMPLATE) ? Number(templates.get(SEED_TEMPLATE)) : undefined
  const context: Context = { schema, fields: new Set(), depth: 0, seed }
  const condition = compileCondition(context, syntax)
  const fields = [...context.fields]
  return { condition, fields: fields.length > 1 ? fields.sort((left, right) => left - right) : fields }
}
