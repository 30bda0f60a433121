/**
 * The syntax tree that the parser or build-syntax.ts passes to the compiler. Constants are already folded, and names are not yet
 * resolved. `at` is a node's position in the text, for error messages.
 */

import type { ScalarValue } from '../../columns/schema.ts'
import type { Interval } from '../time/interval.ts'
import type { FunctionName } from './function-names.ts'

export type ComparisonOperator = '==' | '!=' | '<' | '<=' | '>' | '>='
export type ArithmeticOperator = '+' | '-' | '*' | '/' | '%' | '**' | '<<' | '>>' | '&' | '|' | '^'

export type Constant = {
  readonly kind: 'constant'
  readonly at: number
  /** An unsafe integer is a bigint. */
  readonly value: ScalarValue
  /** Written as a float (2.0) or computed from one. Selects float rather than integer division. */
  readonly isFloat: boolean
  /** Written as a number, or computed from such. It cannot stand for a time, unlike an ISO literal or a template. */
  readonly isNumeral?: true
}

/** A field, or a path into one: `a`, `a["b"][0]`. */
export type Name = {
  readonly kind: 'name'
  readonly at: number
  readonly name: string
  readonly path: readonly (string | number)[]
}

export type List = {
  readonly kind: 'list'
  readonly at: number
  readonly values: readonly ScalarValue[]
}

export type Syntax =
  | Constant
  | Name
  | List
  | {
      readonly kind: 'call'
      readonly at: number
      readonly name: FunctionName
      readonly operands: readonly Syntax[]
    }
  | {
      readonly kind: 'arithmetic'
      readonly at: number
      readonly operator: ArithmeticOperator
      readonly left: Syntax
      readonly right: Syntax
    }
  | {
      readonly kind: 'comparison'
      readonly at: number
      readonly operator: ComparisonOperator
      readonly left: Syntax
      readonly right: Syntax
    }
  | {
      readonly kind: 'logical'
      readonly at: number
      readonly operator: 'and' | 'or'
      /** Two or more: a long chain is one node, not a deep tree. */
      readonly operands: readonly Syntax[]
    }
  /** `operand + INTERVAL '…'` */
  | { readonly kind: 'shifted'; readonly at: number; readonly operand: Syntax; readonly interval: Interval }
  | { readonly kind: 'not'; readonly at: number; readonly operand: Syntax }
  | { readonly kind: 'in'; readonly at: number; readonly operand: Syntax; readonly list: List }
  | { readonly kind: 'like'; readonly at: number; readonly operand: Syntax; readonly pattern: Constant }
  /** `is null`; `is not null` and `exists` are its negation. */
  | { readonly kind: 'isNull'; readonly at: number; readonly operand: Name }
  | { readonly kind: 'exists'; readonly at: number; readonly operand: Name }
