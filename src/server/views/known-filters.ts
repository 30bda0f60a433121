/**
 * Caches the recently compiled filters that have no values besides their text. Parsing a filter costs more than a small search, and
 * a segment keeps the results of a compiled filter that it meets again.
 */

import type { BoundFilter } from '../../state/tables/filter/bound-filter.ts'
import type { Filter } from '../../state/tables/filter/plan.ts'
import type { Syntax } from '../../state/tables/filter/syntax/syntax.ts'

const FILTERS_MAX = 64
/**
 * The maximum length of a cached expression. Longer ones are value lists that rarely repeat, and their plans use as much
 * memory as many rows.
 */
const KEPT_CHARS_MAX = 1_024

export class KnownFilters {
  /** Keyed by expression, oldest first. */
  readonly #filters = new Map<string, Filter>()

  /** Throws a `FilterError`. */
  compile(bound: BoundFilter): Filter {
    const key = hasValues(bound) ? null : JSON.stringify(bound.expression)
    if (key === null || key.length > KEPT_CHARS_MAX) return bound.compile()
    const known = this.#filters.get(key)
    if (known !== undefined) return known
    const filter = bound.compile()
    this.#filters.set(key, filter)
    const [oldest] = this.#filters.keys()
    if (this.#filters.size > FILTERS_MAX && oldest !== undefined) this.#filters.delete(oldest)
    return filter
  }

  /** Call when the schema changes. */
  clear(): void {
    this.#filters.clear()
  }
}

/** Whether the filter has templates, or a tree with constants. Such values usually change with each call. */
export function hasValues({ expression, values }: Pick<BoundFilter, 'expression' | 'values'>): boolean {
  return values.size > 0 || (typeof expression !== 'string' && !testsOnlyNulls(expression.tree))
}

function testsOnlyNulls(syntax: Syntax): boolean {
  if ('operands' in syntax) return syntax.operands.every(testsOnlyNulls)
  return syntax.kind === 'isNull' || (syntax.kind === 'not' && testsOnlyNulls(syntax.operand))
}
