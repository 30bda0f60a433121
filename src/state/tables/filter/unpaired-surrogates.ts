/**
 * Compiles a predicate whose constants have an unpaired surrogate. The kernels compare UTF-8, which encodes every such
 * surrogate as U+FFFD, so they would take different strings for equal. The right result depends on how the field stores one:
 *
 *   a key (ID or shard key)   Writes refuse the string, so no row has it.
 *   JSON                      An escape keeps the surrogate, so only the same string matches.
 *   any other string field    Writes store U+FFFD, and the constant stands for that.
 */
import { DataType } from '../columns/schema.ts'
import { isKeyField } from '../columns/sharding.ts'
import {
  findJson,
  firstItem,
  isJsonList,
  isJsonString,
  nextItem,
  readString,
  skipJson,
} from '../values/read-json.ts'
import type { Block } from './blocks.ts'
import { escaped } from './caseless.ts'
import { type Context, compilePath, findField } from './compile-operands.ts'
import type { Condition } from './plan.ts'
import { loadTexts } from './row-blocks.ts'
import type { Constant, List, Name, Syntax } from './syntax/syntax.ts'
import { FALSE, makeTruths, TRUE, type Truths } from './truth.ts'

type Compile = (syntax: Syntax) => Condition
/** A predicate that tests a field against a constant or a list. */
type Predicate = {
  readonly syntax: Syntax
  readonly name: Name
  readonly given: Constant | List
  /** Returns the same predicate with other values. */
  readonly withValues: (values: List['values']) => Syntax
}

const UNPAIRED = /\p{Surrogate}/u
/** The first code point after the surrogates. */
const AFTER_SURROGATES = '\ue000'

export function isIllFormed(value: unknown): value is string {
  return typeof value === 'string' && !value.isWellFormed()
}

/** Returns null for any other condition. */
export function compileIllFormed(context: Context, syntax: Syntax, compile: Compile): Condition | null {
  const operands = operandsOf(syntax)
  const given = operands.find((one) => one.kind === 'list' || one.kind === 'constant')
  if (given === undefined || !valuesOf(given).some(isIllFormed)) return null
  const name = operands.find((one) => one.kind === 'name')
  if (name === undefined) return null
  const withValues: Predicate['withValues'] = (values) =>
    replaceOperand(
      syntax,
      given,
      given.kind === 'list' ? { ...given, values } : { ...given, value: values[0] ?? '' },
    )
  const predicate = { syntax, name, given, withValues }
  // This also reports a predicate that does not suit its field.
  const replaced = compile(withValues(valuesOf(given).map(toWellFormed)))
  const { field } = findField(context, name)
  if (isKeyField(field)) return onKey(predicate, compile)
  return field.type === DataType.json ? onJson(context, predicate, replaced, compile) : replaced
}

function onKey({ syntax, given, withValues }: Predicate, compile: Compile): Condition {
  const others = valuesOf(given).filter((value) => !isIllFormed(value))
  if (others.length > 0) return compile(withValues(others))
  if (syntax.kind !== 'comparison' || syntax.operator === '==') return { kind: 'always', isTrue: false }
  if (syntax.operator === '!=') return { kind: 'always', isTrue: true }
  // In the order of code points, the constant lies just before this bound, and no key lies between them.
  const text = String(valuesOf(given)[0])
  const bounded = withValues([text.slice(0, text.search(UNPAIRED)) + AFTER_SURROGATES]) as typeof syntax
  const selectsGreater = syntax.operator.startsWith('>') === (syntax.right === given)
  const [above, below] = syntax.right === given ? (['>=', '<'] as const) : (['<=', '>'] as const)
  return compile({ ...bounded, operator: selectsGreater ? above : below })
}

/** `replaced` matches the strings with any surrogate, or U+FFFD, in the place of the constant's. A second test narrows it. */
function onJson(context: Context, predicate: Predicate, replaced: Condition, compile: Compile): Condition {
  const { syntax, name, given, withValues } = predicate
  const { field, path } = findField(context, name)
  const [exact, others] = [
    valuesOf(given).filter(isIllFormed),
    valuesOf(given).filter((one) => !isIllFormed(one)),
  ]
  const call = syntax.kind === 'call' ? syntax.name : null
  const inList = call === null ? syntax.kind === 'comparison' && given.kind === 'list' : call !== 'caseless'
  const matching = (pattern: string, flags = 'u'): Condition => ({
    kind: 'jsonString',
    field: field.id,
    path: compilePath(path),
    inList,
    pattern: new RegExp(pattern, flags),
  })
  const equalTo = (texts: readonly string[]): Condition => matching(`^(?:${texts.map(escaped).join('|')})$`)
  const all = (first: Condition, ...rest: Condition[]): Condition => ({
    kind: 'and',
    operands: [first, ...rest],
  })
  if (syntax.kind === 'like')
    return all(
      replaced,
      ...Array.from(new Set(exact[0]?.match(new RegExp(UNPAIRED, 'gu'))), (one) => matching(one)),
    )
  if (syntax.kind === 'comparison' && syntax.operator !== '==') {
    const equal = compile({ ...syntax, operator: '==' })
    if (syntax.operator === '!=') return { kind: 'not', operand: equal }
    // A range follows the order of the replaced strings, but includes its bound only if that is the same string.
    if (syntax.operator.length === 1) return replaced
    return {
      kind: 'or',
      operands: [compile({ ...syntax, operator: syntax.operator === '<=' ? '<' : '>' }), equal],
    }
  }
  if (syntax.kind === 'comparison' || call === 'contains_all')
    return all(replaced, ...exact.map((one) => equalTo([one])))
  const found = all(
    replaced,
    call === 'caseless' ? matching(exact.map(escaped).join('|'), 'iu') : equalTo(exact),
  )
  return others.length === 0 ? found : { kind: 'or', operands: [compile(withValues(others)), found] }
}

/**
 * A row passes if its value, or with `inList` one of its items, is a string that matches the pattern. A value of another type
 * passes too, so that the condition that this one narrows decides whether the result is unknown.
 */
export function testJsonString(
  { field, path, inList, pattern }: Condition & { readonly kind: 'jsonString' },
  block: Block,
): Truths {
  const { bytes, starts, ends, isMissing } = loadTexts({ kind: 'column', field }, block)
  const truths = makeTruths(block.count)
  for (let row = 0; row < block.count; row++) {
    const end = ends[row] as number
    const matches = (at: number): boolean =>
      isJsonString(bytes, at) && pattern.test(readString(bytes, at, skipJson(bytes, at, end)))
    let at = isMissing?.[row] === 1 ? -1 : findJson(bytes, starts[row] as number, end, path)
    if (inList && isJsonList(bytes, at)) {
      at = firstItem(bytes, at + 1, end)
      while (at >= 0 && !matches(at)) at = nextItem(bytes, at, end)
      truths[row] = at >= 0 ? TRUE : FALSE
    } else truths[row] = inList || !isJsonString(bytes, at) || matches(at) ? TRUE : FALSE
  }
  return truths
}

function operandsOf(syntax: Syntax): readonly Syntax[] {
  if (syntax.kind === 'comparison') return [syntax.left, syntax.right]
  if (syntax.kind === 'in') return [syntax.operand, syntax.list]
  if (syntax.kind === 'like') return [syntax.operand, syntax.pattern]
  return syntax.kind === 'call' ? syntax.operands : []
}

function replaceOperand(syntax: Syntax, old: Syntax, next: Constant | List): Syntax {
  const swap = (one: Syntax): Syntax => (one === old ? next : one)
  if (syntax.kind === 'comparison') return { ...syntax, left: swap(syntax.left), right: swap(syntax.right) }
  if (syntax.kind === 'in') return { ...syntax, list: next as List }
  if (syntax.kind === 'like') return { ...syntax, pattern: next as Constant }
  return syntax.kind === 'call' ? { ...syntax, operands: syntax.operands.map(swap) } : syntax
}

function valuesOf(given: Constant | List): List['values'] {
  return given.kind === 'list' ? given.values : [given.value]
}

function toWellFormed(value: Constant['value']): Constant['value'] {
  return typeof value === 'string' ? value.toWellFormed() : value
}
