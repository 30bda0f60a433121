/**
 * Builds the tree of a filter that has no text: a `where` of the library, or a condition that the executor derives from rows. The
 * values stand in the tree, so nothing needs quoting, templates or parsing.
 */
import type { ScalarValue } from '../../columns/schema.ts'
import { NO_POSITION as at } from '../filter-error.ts'
import type { FunctionName } from './function-names.ts'
import type { ComparisonOperator, Constant, List, Name, Syntax } from './syntax.ts'

const NO_PATH: Name['path'] = []

export function nameOf(name: string, path: Name['path'] = NO_PATH): Name {
  return { kind: 'name', at, name, path }
}

export function constantOf(value: ScalarValue): Constant {
  return { kind: 'constant', at, value, isFloat: typeof value === 'number' && !Number.isSafeInteger(value) }
}

export function listOf(values: readonly ScalarValue[]): List {
  return { kind: 'list', at, values }
}

export function comparison(left: Name, operator: ComparisonOperator, right: Constant | List): Syntax {
  return { kind: 'comparison', at, operator, left, right }
}

export function isIn(operand: Name, values: readonly ScalarValue[]): Syntax {
  return { kind: 'in', at, operand, list: listOf(values) }
}

/** As `isIn`, but one value gives a comparison, which costs less to compile. */
export function isOneOf(operand: Name, values: readonly ScalarValue[]): Syntax {
  return values.length === 1
    ? comparison(operand, '==', constantOf(values[0] as ScalarValue))
    : isIn(operand, values)
}

export function isLike(operand: Name, pattern: string): Syntax {
  return { kind: 'like', at, operand, pattern: constantOf(pattern) }
}

export function isNull(operand: Name): Syntax {
  return { kind: 'isNull', at, operand }
}

/** As in SQL, the negation of an unknown result is unknown. */
export function negation(operand: Syntax): Syntax {
  return { kind: 'not', at, operand }
}

/** True unless `operand` is true, also for a row with a null. */
export function complement(operand: Syntax): Syntax {
  return callOf('not', operand)
}

/** Matches any of `texts` in any letter case. `compileCaseless` defines the modes. */
export function caseless(operand: Name, texts: readonly ScalarValue[], mode: string): Syntax {
  return callOf('caseless', operand, listOf(texts), constantOf(mode))
}

export function callOf(name: FunctionName, ...operands: Syntax[]): Syntax {
  return { kind: 'call', at, name, operands }
}

/** True if there is no condition. */
export function allOf(conditions: readonly Syntax[]): Syntax {
  if (conditions.length < 2) return conditions[0] ?? constantOf(true)
  const operands = conditions.some(isConjunction) ? conditions.flatMap(conjunctsOf) : conditions
  return { kind: 'logical', at, operator: 'and', operands }
}

/** False if there is no condition. */
export function anyOf(operands: readonly Syntax[]): Syntax {
  if (operands.length < 2) return operands[0] ?? constantOf(false)
  return { kind: 'logical', at, operator: 'or', operands }
}

/** The conditions that `and` joins, at any depth. */
export function conjunctsOf(syntax: Syntax): readonly Syntax[] {
  if (!isConjunction(syntax)) return [syntax]
  return syntax.operands.some(isConjunction) ? syntax.operands.flatMap(conjunctsOf) : syntax.operands
}

function isConjunction(syntax: Syntax): syntax is Syntax & { readonly kind: 'logical' } {
  return syntax.kind === 'logical' && syntax.operator === 'and'
}
