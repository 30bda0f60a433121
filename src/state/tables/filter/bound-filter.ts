/**
 * A filter with its values, for one read of one table. The drafts and the view that serve the read share it, so that each form is
 * derived at most once.
 *
 * Most filters of an application only compare fields with strings or integers: `chat == {chat} and author == {me}`, or a `where` of
 * plain values. Compiling and planning such a filter costs more than reading its rows. Its `equalities` can be looked up in an
 * index and tested against a row as they are, so it needs neither.
 *
 * Failure model: a filter with a value of another type has no `equalities`, so the compiler reports its error.
 */
import { DataType, type Field, fieldNamed, type Schema } from '../columns/schema.ts'
import type { Key } from '../values/cells.ts'
import { type Expression, syntaxOf } from './expression.ts'
import { compileSyntax, type FilterTemplates, NO_TEMPLATES } from './parse-filter.ts'
import type { Filter } from './plan.ts'
import { conjunctsOf } from './syntax/build-syntax.ts'
import type { TemplateValue } from './syntax/parse-syntax.ts'
import type { Syntax } from './syntax/syntax.ts'

const EQUALITIES_MAX = 4
/** A longer list is left to the planner, which works in steps. */
const LISTED_VALUES_MAX = 128

/** The field has one of `keys`, which may repeat. */
export type Equality = { readonly field: Field; readonly keys: readonly Key[] }

type Unbound = {
  readonly expression: Expression
  readonly values: FilterTemplates | readonly (readonly [string, TemplateValue])[]
}

export class BoundFilter {
  readonly expression: Expression
  readonly values: FilterTemplates
  readonly #schema: Schema
  #syntax: Syntax | null | undefined
  #equalities: readonly Equality[] | null | undefined
  #compiled: Filter | undefined

  constructor(schema: Schema, { expression, values }: Unbound) {
    this.expression = expression
    this.values = 'size' in values ? values : values.length === 0 ? NO_TEMPLATES : new Map(values)
    this.#schema = schema
  }

  /** Null unless the filter consists of equalities on distinct fields. */
  get equalities(): readonly Equality[] | null {
    if (this.#equalities !== undefined) return this.#equalities
    // Parsing a text without templates would cost more than taking its plan from the view's cache.
    const syntax = typeof this.expression === 'string' && this.values.size === 0 ? null : this.#parse()
    this.#equalities = syntax && equalitiesOf(this.#schema, conjunctsOf(syntax))
    return this.#equalities
  }

  /** Throws a `FilterError`. */
  compile(): Filter {
    this.#compiled ??= compileSyntax(this.#parse(), this.#schema, this.values)
    return this.#compiled
  }

  #parse(): Syntax | null {
    this.#syntax ??= syntaxOf(this.expression, this.values)
    return this.#syntax
  }
}

function equalitiesOf(schema: Schema, conditions: readonly Syntax[]): Equality[] | null {
  if (conditions.length > EQUALITIES_MAX) return null
  const equalities: Equality[] = []
  for (const condition of conditions) {
    const equality = equalityOf(schema, condition)
    if (equality === null || equalities.some(({ field }) => field === equality.field)) return null
    equalities.push(equality)
  }
  return equalities
}

/** Null unless the condition is `field == value`, `value == field` or `field in list`. */
function equalityOf(schema: Schema, condition: Syntax): Equality | null {
  if (condition.kind === 'in') return listedIn(schema, condition.operand, condition.list.values)
  if (condition.kind !== 'comparison' || condition.operator !== '==') return null
  const { left, right } = condition
  if (right.kind === 'constant') return listedIn(schema, left, [right.value])
  return left.kind === 'constant' ? listedIn(schema, right, [left.value]) : null
}

function listedIn(schema: Schema, operand: Syntax, values: readonly unknown[]): Equality | null {
  const field = operand.kind === 'name' && operand.path.length === 0 ? fieldNamed(schema, operand.name) : null
  // An equality with a default also matches the rows that store no value, so its plan depends on the value.
  if (field === null || field.defaultValue !== null || field.backfill !== undefined) return null
  if (values.length === 0 || values.length > LISTED_VALUES_MAX) return null
  const fits =
    field.type === DataType.int64
      ? values.every(Number.isSafeInteger)
      : field.type === DataType.varChar && values.every(isWellFormed)
  return fits ? { field, keys: values as readonly Key[] } : null
}

function isWellFormed(value: unknown): boolean {
  return typeof value === 'string' && value.isWellFormed()
}
