/**
 * Parses a filter into a tree by precedence climbing. Operators bind as in Milvus' grammar, tightest first:
 *
 *   like, is null   **   - + ~ !   * / %   + -   << >>   in   < <= > >=   == !=   &   ^   |   not   and   or
 *
 * All are left-associative, including `**`. One difference: Milvus binds `not` as tightly as `!`, so that
 * `not a == 1` is invalid; here it means what it does in SQL. Parsing takes linear time, nesting is limited,
 * and invalid input throws a `FilterError`.
 */

import type { ScalarValue } from '../../columns/schema.ts'
import { worded } from '../../refusals/explain.ts'
import { narrow } from '../../values/exact-json.ts'
import { FilterError } from '../filter-error.ts'
import {
  CONDITIONS_MAX,
  FILTER_DEPTH_MAX,
  FILTER_LENGTH_MAX,
  LIST_ITEMS_MAX,
  MATCH_CHARS_MAX,
  TEMPLATE_REUSE_MAX,
  TIME_LITERALS_MAX,
} from '../limits.ts'
import { addInterval, negateInterval, parseInterval } from '../time/interval.ts'
import { parseInstant } from '../time/parse-instant.ts'
import { assertFitsInt64, foldArithmetic, foldSign, makeConstant } from './fold-constants.ts'
import { functionNamed, RELEASE_12_TEMPLATE } from './function-names.ts'
import { TokenReader } from './read-tokens.ts'
import type { ArithmeticOperator, ComparisonOperator, Constant, List, Name, Syntax } from './syntax.ts'

/** Values for `{name}`. */
export type TemplateValue = ScalarValue | readonly ScalarValue[]
type Templates = ReadonlyMap<string, TemplateValue>

/** The gateway passes the request's time zone and a sampling seed with the template values, under these names. */
export const TIME_ZONE_TEMPLATE = '$timezone'
export const SEED_TEMPLATE = '$seed'

const ARITHMETIC: Readonly<Record<string, number>> = {
  '|': 4,
  '^': 5,
  '&': 6,
  '<<': 10,
  '>>': 10,
  '+': 11,
  '-': 11,
  '*': 12,
  '/': 12,
  '%': 12,
  '**': 14,
}
const COMPARISONS: Readonly<Record<string, number>> = { '==': 7, '!=': 7, '<': 8, '<=': 8, '>': 8, '>=': 8 }
const OR = 1
const AND = 2
const NOT = 3
const RELATION = 8
const IN = 9
const SIGN = 13

/** Reserved words. All others can be names, including `is`, `null` and function names. */
const KEYWORDS = new Set(
  ['and', 'or', 'not', 'in', 'like', 'exists'].flatMap((word) => [word, word.toUpperCase()]),
)
const BOOLEANS: ReadonlyMap<string, boolean> = new Map([
  ...['true', 'True', 'TRUE'].map((word) => [word, true] as const),
  ...['false', 'False', 'FALSE'].map((word) => [word, false] as const),
])

/** Returns null for a blank text. Records the name of the template behind each node in `uses`. */
export function parseSyntax(text: string, templates: Templates, uses?: Map<Syntax, string>): Syntax | null {
  if (text.length > FILTER_LENGTH_MAX) {
    const what = `the filter has ${text.length} characters; the limit is ${FILTER_LENGTH_MAX}`
    throw new FilterError(what, FILTER_LENGTH_MAX, 'pass long lists as templates: id in {ids}')
  }
  return new Parser(text, templates, uses).parse()
}

class Parser {
  readonly #token: TokenReader
  readonly #templates: Templates
  readonly #uses: Map<Syntax, string> | undefined
  readonly #usedTemplates = new Set<string>()
  #reusedSize = 0
  #depth = 0
  #conditions = 1
  #matchChars = 0
  #timeLiterals = 0

  constructor(text: string, templates: Templates, uses?: Map<Syntax, string>) {
    this.#token = new TokenReader(text)
    this.#templates = templates
    this.#uses = uses
  }

  parse(): Syntax | null {
    if (this.#token.isEnd()) return null
    const syntax = this.#parseExpression(OR)
    if (!this.#token.isEnd()) {
      const hint = 'join conditions with and/or, and close all parentheses and brackets'
      throw this.#error(`expected an operator, found ${this.#token.describe()}`, hint)
    }
    return syntax
  }

  #error(what: string, hint: string): FilterError {
    return new FilterError(what, this.#token.at, hint)
  }

  #take(symbol: string, hint: string): void {
    if (!this.#token.isSymbol(symbol)) {
      throw this.#error(`expected '${symbol}', found ${this.#token.describe()}`, hint)
    }
    this.#token.advance()
  }

  #nested<Result>(parse: () => Result): Result {
    if (++this.#depth > FILTER_DEPTH_MAX) {
      const what = `the filter is nested deeper than ${FILTER_DEPTH_MAX} levels`
      throw this.#error(what, 'use `in` instead of many conditions, and remove parentheses')
    }
    const result = parse()
    this.#depth--
    return result
  }

  #countCondition(): void {
    if (++this.#conditions <= CONDITIONS_MAX) return
    throw this.#error(`the filter has more than ${CONDITIONS_MAX} conditions`, 'use `in` with a list')
  }

  #countMatchText(text: Syntax | undefined): void {
    if (text?.kind !== 'constant' || typeof text.value !== 'string') return
    this.#matchChars += text.value.length
    if (this.#matchChars <= MATCH_CHARS_MAX) return
    const what = `the texts of text_match and phrase_match have more than ${MATCH_CHARS_MAX} characters`
    throw new FilterError(what, text.at, 'shorten them')
  }

  /** Parses all operators that bind at least as tightly as `binding`. */
  #parseExpression(binding: number): Syntax {
    let left = this.#parseOperand(binding)
    for (;;) {
      const token = this.#token
      if (token.kind !== 'symbol' && token.kind !== 'word') return left
      const { text, at } = token
      const arithmetic = Object.hasOwn(ARITHMETIC, text) ? (ARITHMETIC[text] ?? 0) : 0
      const comparison = Object.hasOwn(COMPARISONS, text) ? (COMPARISONS[text] ?? 0) : 0
      if (arithmetic > 0 && arithmetic >= binding) {
        token.advance()
        if ((text === '+' || text === '-') && token.isBeforeString('interval'))
          left = this.#parseShift(text, left)
        else
          left = makeArithmetic(text as ArithmeticOperator, at, left, this.#parseExpression(arithmetic + 1))
      } else if (comparison > 0 && comparison >= binding) {
        left = this.#parseComparison(left, comparison)
      } else if (binding <= AND && (text === '&&' || token.isKeyword('and'))) {
        left = this.#parseLogical('and', left, AND + 1)
      } else if (binding <= OR && (text === '||' || token.isKeyword('or'))) {
        left = this.#parseLogical('or', left, OR + 1)
      } else if (binding <= IN && (token.isKeyword('in') || token.isKeyword('not'))) {
        left = this.#parseIn(left)
      } else if (text === '=~' || text === '!~') {
        throw this.#error(`'${text}' (regular expressions) is not supported yet`, 'use like with % and _')
      } else return left
    }
  }

  /** A chain of any length is one node. */
  #parseLogical(operator: 'and' | 'or', left: Syntax, binding: number): Syntax {
    const operands = [left]
    while (this.#token.isKeyword(operator) || this.#token.isSymbol(operator === 'and' ? '&&' : '||')) {
      this.#countCondition()
      this.#token.advance()
      operands.push(this.#parseExpression(binding))
    }
    return { kind: 'logical', at: left.at, operator, operands }
  }

  /** `1 < a <= 5` is `1 < a and a <= 5`. */
  #parseComparison(first: Syntax, binding: number): Syntax {
    const steps: Syntax[] = []
    let left = first
    let direction = ''
    while (this.#token.kind === 'symbol' && COMPARISONS[this.#token.text] === binding) {
      const { text, at } = this.#token
      if (binding === RELATION) {
        if (direction !== '' && direction !== text.charAt(0)) {
          throw this.#error(
            `a range cannot combine '${direction}' with '${text}'`,
            'write two conditions, with and',
          )
        }
        direction = text.charAt(0)
      } else if (steps.length > 0) {
        throw this.#error(`'${text}' cannot follow another comparison`, 'write two conditions, with and')
      }
      if (steps.length > 0) this.#countCondition()
      this.#token.advance()
      const right = this.#parseExpression(binding + 1)
      steps.push({ kind: 'comparison', at, operator: text as ComparisonOperator, left, right })
      left = right
    }
    const [only] = steps
    if (steps.length === 1 && only !== undefined) return only
    return { kind: 'logical', at: first.at, operator: 'and', operands: steps }
  }

  #parseIn(operand: Syntax): Syntax {
    const { at } = this.#token
    const isNegated = this.#token.isKeyword('not')
    if (isNegated) this.#token.advance()
    if (!this.#token.isKeyword('in')) {
      throw this.#error(`expected 'in' after 'not', found ${this.#token.describe()}`, 'write a not in [1, 2]')
    }
    this.#token.advance()
    const list = this.#nested(() => this.#parsePrimary())
    if (list.kind !== 'list')
      throw new FilterError("'in' needs a list", list.at, 'write a in [1, 2] or a in {list}')
    const syntax: Syntax = { kind: 'in', at, operand, list }
    return isNegated ? { kind: 'not', at, operand: syntax } : syntax
  }

  #parseOperand(binding: number): Syntax {
    const token = this.#token
    const { at, text } = token
    if (token.isKeyword('not') || token.isSymbol('!')) {
      const isLoose = text !== '!' && binding <= NOT
      token.advance()
      const operand = this.#nested(() => this.#parseExpression(isLoose ? NOT : SIGN))
      if (operand.kind === 'constant' && typeof operand.value === 'boolean')
        return makeConstant(at, !operand.value)
      return { kind: 'not', at, operand }
    }
    if (token.isSymbol('-') || token.isSymbol('+') || token.isSymbol('~')) {
      token.advance()
      return makeSigned(
        text as '-' | '+' | '~',
        at,
        this.#nested(() => this.#parseExpression(SIGN)),
      )
    }
    if (token.isKeyword('exists')) {
      token.advance()
      const operand = this.#nested(() => this.#parsePrimary())
      if (operand.kind === 'name') return { kind: 'exists', at, operand }
      throw new FilterError("'exists' needs a key of a JSON field", operand.at, 'write exists field["key"]')
    }
    return this.#parsePostfix(this.#parsePrimary())
  }

  /** Parses `like` and `is null`, which apply to the single preceding operand. */
  #parsePostfix(operand: Syntax): Syntax {
    const token = this.#token
    const { at } = token
    if (token.isKeyword('like')) {
      token.advance()
      return { kind: 'like', at, operand, pattern: this.#parsePattern() }
    }
    if (!token.isKeyword('is')) return operand
    token.advance()
    const isNegated = token.isKeyword('not')
    if (isNegated) token.advance()
    if (!token.isKeyword('null')) {
      throw this.#error(`expected 'null' after 'is', found ${token.describe()}`, 'write a is null, or a == 1')
    }
    token.advance()
    if (operand.kind !== 'name') {
      throw new FilterError(
        "'is null' applies only to a field or a JSON key",
        operand.at,
        'write field is null',
      )
    }
    const syntax: Syntax = { kind: 'isNull', at, operand }
    return isNegated ? { kind: 'not', at, operand: syntax } : syntax
  }

  #parsePattern(): Constant {
    const { at } = this.#token
    const found = this.#token.describe()
    const pattern = this.#parsePrimary()
    if (pattern.kind === 'constant' && typeof pattern.value === 'string') return pattern
    throw new FilterError(`'like' needs a pattern, found ${found}`, at, 'write name like "abc%"')
  }

  #parsePrimary(): Syntax {
    const token = this.#token
    const { at, kind, text, number, isFloat } = token
    if (kind === 'number' || kind === 'string') {
      token.advance()
      return kind === 'number'
        ? { kind: 'constant', at, value: number, isFloat, isNumeral: true }
        : makeConstant(at, text)
    }
    if (kind === 'word' && !KEYWORDS.has(text)) {
      token.advance()
      const boolean = BOOLEANS.get(text)
      if (boolean !== undefined) return makeConstant(at, boolean)
      if (token.kind === 'string') return this.#parseTime(text, at)
      return token.isSymbol('(') ? this.#parseCall(text, at) : this.#parseName(text, at)
    }
    if (token.isSymbol('[')) return this.#parseList()
    if (token.isSymbol('{')) return this.#parseTemplate()
    if (!token.isSymbol('(')) {
      const hint = 'write a field, a number, or a string between quotes'
      throw this.#error(`expected a value, found ${token.describe()}`, hint)
    }
    token.advance()
    const inner = this.#nested(() => this.#parseExpression(OR))
    this.#take(')', token.isSymbol(',') ? 'write a list in brackets: a in [1, 2]' : 'close the parenthesis')
    return inner
  }

  #parseName(name: string, at: number): Name {
    const path: (string | number)[] = []
    while (this.#token.isSymbol('[')) {
      this.#token.advance()
      const { kind, text, number, isFloat } = this.#token
      if (kind === 'string') path.push(text)
      else if (kind === 'number' && typeof number === 'number' && !isFloat) path.push(number)
      else {
        const hint = `write ${name}["key"] or ${name}[0]`
        throw this.#error(`expected a key or an index, found ${this.#token.describe()}`, hint)
      }
      this.#token.advance()
      this.#take(']', 'close the bracket')
    }
    return { kind: 'name', at, name, path }
  }

  /** ISO "2026-01-31T12:00:00Z": a Timestamptz. */
  #parseTime(word: string, at: number): Constant {
    const { text } = this.#token
    if (word.toLowerCase() === 'interval')
      throw new FilterError('an INTERVAL must follow a time', at, "write field + INTERVAL 'P1D'")
    if (word.toLowerCase() !== 'iso') {
      throw new FilterError(`expected an operator after ${word}, found a string`, this.#token.at, 'write ==')
    }
    if (++this.#timeLiterals > TIME_LITERALS_MAX)
      throw this.#error(`the filter has more than ${TIME_LITERALS_MAX} ISO literals`, 'compare with a range')
    const microseconds = parseInstant(text, this.#templates.get(TIME_ZONE_TEMPLATE)?.toString())
    if (microseconds === null) {
      const hint = 'write ISO "2026-01-31T12:00:00Z"'
      throw new FilterError(`${this.#token.describe()} is not a time`, this.#token.at, hint)
    }
    this.#token.advance()
    return makeConstant(at, microseconds)
  }

  #parseShift(operator: '+' | '-', operand: Syntax): Syntax {
    const { at } = this.#token
    this.#token.advance()
    const parsed = parseInterval(this.#token.text)
    if (parsed === null)
      throw this.#error(`${this.#token.describe()} is not an interval`, "write INTERVAL 'P1Y2M3DT4H5M6S'")
    this.#token.advance()
    const interval = operator === '+' ? parsed : negateInterval(parsed)
    if (operand.kind !== 'constant') return { kind: 'shifted', at, operand, interval }
    const { value } = operand
    const time =
      typeof value === 'bigint' || Number.isInteger(value) ? addInterval(BigInt(value), interval) : null
    if (time === null)
      throw new FilterError('an INTERVAL must follow a time', at, 'write ISO "2026-01-31T12:00:00Z"')
    return makeConstant(operand.at, narrow(time))
  }

  #parseCall(written: string, at: number): Syntax {
    const name = functionNamed(written, at, this.#templates.has(RELEASE_12_TEMPLATE))
    this.#token.advance()
    const operands: Syntax[] = []
    while (!this.#token.isSymbol(')')) {
      if (
        name === 'text_match' &&
        operands.length === 2 &&
        !this.#token.skipNamedArgument('minimum_should_match')
      )
        throw this.#error('text_match has one option', 'write minimum_should_match=2')
      operands.push(this.#nested(() => this.#parseExpression(OR)))
      if (!this.#token.isSymbol(')'))
        this.#take(',', 'separate operands with commas, and close the parenthesis')
    }
    this.#take(')', 'close the parenthesis')
    if (name === 'text_match' || name === 'phrase_match') this.#countMatchText(operands[1])
    return { kind: 'call', at, name, operands }
  }

  #parseList(): List {
    const token = this.#token
    const { at } = token
    const values: ScalarValue[] = []
    token.advance()
    while (!token.isSymbol(']')) {
      if (values.length === LIST_ITEMS_MAX) {
        throw this.#error(`a list has more than ${LIST_ITEMS_MAX} items`, 'split it over several requests')
      }
      const item = this.#nested(() => this.#parseExpression(OR))
      if (item.kind !== 'constant') {
        const what =
          item.kind === 'list' ? 'nested lists are not supported yet' : 'a list holds constants only'
        throw new FilterError(what, item.at, 'write [1, 2] or ["a", "b"]')
      }
      assertFitsInt64(item.value, item.at)
      values.push(item.value)
      if (!token.isSymbol(']')) this.#take(',', 'separate items with commas, and close the bracket')
    }
    token.advance()
    return { kind: 'list', at, values }
  }

  #parseTemplate(): Constant | List {
    const { at } = this.#token
    this.#token.advance()
    const name = this.#token.text
    if (this.#token.kind !== 'word') throw this.#error('a template has no name', 'write {name}')
    const value = this.#templates.get(name)
    if (value === undefined) {
      const known = [...this.#templates.keys()].join(', ')
      const hint = worded`${{ kind: 'term', term: 'passValue' }}; ${known === '' ? 'none were sent' : `the request has ${known}`}`
      throw new FilterError(`no value for the template {${name}}`, at, hint)
    }
    this.#token.advance()
    this.#take('}', 'close the brace')
    this.#countUse(name, value, at)
    const node = templateNode(name, value, at)
    this.#uses?.set(node, name)
    return node
  }

  #countUse(name: string, value: TemplateValue, at: number): void {
    if (this.#usedTemplates.has(name)) this.#reusedSize += templateSize(value)
    this.#usedTemplates.add(name)
    if (this.#reusedSize <= TEMPLATE_REUSE_MAX) return
    const what = `repeated templates add more than ${TEMPLATE_REUSE_MAX} items and characters`
    throw new FilterError(what, at, `use {${name}} fewer times`)
  }
}

/** Validates the value of `{name}`, and returns its node. */
export function templateNode(name: string, value: TemplateValue, at: number): Constant | List {
  if (typeof value !== 'object') {
    assertScalar(value, name, at)
    return makeConstant(at, value, typeof value === 'number' && !Number.isSafeInteger(value))
  }
  if (value.length > LIST_ITEMS_MAX) {
    const what = `{${name}} has more than ${LIST_ITEMS_MAX} items`
    throw new FilterError(what, at, 'split it over several requests')
  }
  // A list may have integers beyond 64 bits: a Double or a JSON number can equal one.
  for (const item of value) if (typeof item !== 'bigint') assertScalar(item, name, at)
  return { kind: 'list', at, values: value }
}

export function templateSize(value: TemplateValue): number {
  const items: readonly ScalarValue[] = Array.isArray(value) ? value : [value as ScalarValue]
  return items.reduce<number>((size, item) => size + 1 + (typeof item === 'string' ? item.length : 0), 0)
}

/** Rejects template values that no literal could express: non-finite numbers, and lists that contain null, lists or objects. */
function assertScalar(value: unknown, name: string, at: number): void {
  const isScalar =
    value !== null && typeof value !== 'object' && (typeof value !== 'number' || Number.isFinite(value))
  if (isScalar) return assertFitsInt64(value as ScalarValue, at)
  const what = Array.isArray(value)
    ? 'a list'
    : typeof value === 'object' && value !== null
      ? 'an object'
      : value
  throw new FilterError(`{${name}} has ${what}`, at, 'send strings, booleans and finite numbers')
}

function makeSigned(operator: '-' | '+' | '~', at: number, operand: Syntax): Syntax {
  if (operand.kind === 'constant') return keepNumeral(foldSign(operator, at, operand), operand)
  if (operator === '+') return operand
  // -a is 0 - a, and ~a is a ^ -1.
  if (operator === '-')
    return { kind: 'arithmetic', at, operator: '-', left: makeConstant(at, 0), right: operand }
  return { kind: 'arithmetic', at, operator: '^', left: operand, right: makeConstant(at, -1) }
}

function makeArithmetic(operator: ArithmeticOperator, at: number, left: Syntax, right: Syntax): Syntax {
  if (left.kind === 'constant' && right.kind === 'constant')
    return keepNumeral(foldArithmetic(operator, at, left, right), left, right)
  return { kind: 'arithmetic', at, operator, left, right }
}

function keepNumeral(folded: Constant, left: Constant, right = left): Constant {
  return left.isNumeral && right.isNumeral ? { ...folded, isNumeral: true } : folded
}
