/** Refuses filter expressions that are valid, but match other rows than the application can have meant. */

import { DataType, type Schema } from '../../state/tables/columns/schema.ts'
import { FilterError } from '../../state/tables/filter/filter-error.ts'
import type { FilterTemplates } from '../../state/tables/filter/parse-filter.ts'
import { preparedSyntax } from '../../state/tables/filter/syntax/prepared-syntax.ts'
import { TokenReader } from '../../state/tables/filter/syntax/read-tokens.ts'
import type { Syntax } from '../../state/tables/filter/syntax/syntax.ts'
import type { Filter } from '../../state/tables/request/read-plans.ts'
import { invalidArgument } from '../arguments.ts'

/** Unix times in seconds since 2001, and in milliseconds until 2286. As microseconds, all are in the first months of 1970. */
const COARSE_TIME = { min: 1e9, max: 1e13 }

/** The options `filter` and `values`. */
export type WrittenFilter = Filter & { readonly expression: string }

/** With `isCombined`, the text may be put in parentheses for a peer (release-12-filters.ts), so it must be valid by itself. */
export function refuseMistakes(schema: Schema, filter: WrittenFilter, isCombined: boolean): void {
  const { expression, values } = filter
  const dates = schema.fields.filter(
    ({ type, name }) => type === DataType.timestamptz && expression.includes(name),
  )
  try {
    if (values.size > 0 && /["']/.test(expression)) refuseQuotedValues(filter)
    const syntax =
      isCombined || dates.length > 0 ? preparedSyntax(expression, values as FilterTemplates) : null
    if (syntax !== null)
      refuseCoarseTimes(
        syntax,
        expression,
        dates.map(({ name }) => name),
      )
  } catch (error) {
    throw error instanceof FilterError ? invalidArgument(`cannot parse expression: ${error.message}`) : error
  }
}

function refuseQuotedValues({ expression, values }: WrittenFilter): void {
  const [quoted, used] = [new Set<string>(), new Set<string>()]
  let isTemplate = false
  for (const token = new TokenReader(expression); !token.isEnd(); token.advance()) {
    if (isTemplate) used.add(token.text)
    isTemplate = token.isSymbol('{')
    if (token.kind === 'string')
      for (const [, name = ''] of token.text.matchAll(/\{([^{}]+)\}/g)) quoted.add(name.trim())
  }
  for (const name of quoted)
    if (values.has(name) && !used.has(name))
      throw invalidArgument(
        `the filter uses the value '${name}' only inside quotes, where {${name}} is plain text; remove the quotes, and put any % of a pattern into the value`,
      )
}

function refuseCoarseTimes(syntax: Syntax, expression: string, dates: readonly string[]): void {
  const check = (side: Syntax, other: Syntax): void => {
    let field = side
    while (field.kind === 'shifted') field = field.operand
    if (field.kind !== 'name' || !dates.includes(field.name)) return
    // The parser has already converted an ISO literal to microseconds.
    if (/^\[?\s*iso/i.test(expression.slice(other.at))) return
    const values = other.kind === 'list' ? other.values : other.kind === 'constant' ? [other.value] : []
    const time = values.find(
      (value) => typeof value === 'number' && value >= COARSE_TIME.min && value < COARSE_TIME.max,
    )
    if (time !== undefined)
      throw invalidArgument(
        `the filter compares the date '${field.name}' with ${time}, which looks like milliseconds or seconds, but a number means microseconds; pass a Date in values`,
      )
  }
  if (syntax.kind === 'logical')
    for (const operand of syntax.operands) refuseCoarseTimes(operand, expression, dates)
  else if (syntax.kind === 'not') refuseCoarseTimes(syntax.operand, expression, dates)
  else if (syntax.kind === 'in') check(syntax.operand, syntax.list)
  else if (syntax.kind === 'comparison') {
    check(syntax.left, syntax.right)
    check(syntax.right, syntax.left)
  }
}
