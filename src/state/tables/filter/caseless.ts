/** Case-insensitive matching of strings, by Unicode's simple case folding. The library's `where` option and unique constraints produce it. */

import { Buffer } from 'node:buffer'
import { casesOf, foldCase } from '../values/case-folding.ts'
import type { TextBlock } from './blocks.ts'
import { FilterError } from './filter-error.ts'
import type { Condition, Source } from './plan.ts'
import { testTexts } from './text-tests.ts'
import type { Truths } from './truth.ts'

type Caseless = Condition & { readonly kind: 'caseless' }

const TEXT_CHARS_MAX = 1_024
const TEXTS_MAX = 1_024
/** The number of prefixes to look up in an index. Each letter at least doubles the spellings of a text. */
const SPELLINGS_MAX = 256

/** `mode` is an operator of `where` (eq, startsWith, endsWith or contains), or `probe`: the `eq` of a unique constraint, which has no limits. */
export function compileCaseless(text: Source, wanted: readonly string[], mode: string, at: number): Caseless {
  if (
    mode !== 'probe' &&
    (wanted.length > TEXTS_MAX || wanted.some(({ length }) => length > TEXT_CHARS_MAX))
  ) {
    const what = `ignoreCase accepts up to ${TEXTS_MAX} strings of up to ${TEXT_CHARS_MAX} characters`
    throw new FilterError(what, at, 'store the values in lower case instead')
  }
  const isWhole = mode === 'eq' || mode === 'probe'
  const start = isWhole || mode === 'startsWith' ? '^' : ''
  const end = isWhole || mode === 'endsWith' ? '$' : ''
  // A pattern rejects most rows of a scan at their first character. A set costs less to build, and tests a list in one step.
  const matcher =
    mode === 'probe' || (isWhole && wanted.length !== 1)
      ? new Set(wanted.map(foldCase))
      : new RegExp(`${start}(?:${wanted.map(patternOf).join('|')})${end}`, 'u')
  return { kind: 'caseless', text, matcher, prefixes: start === '' ? null : wanted, isWhole }
}

/** Lists the cases of each letter, because the flag `i` would use the Unicode data of the Node.js version. */
function patternOf(text: string): string {
  return Array.from(text, casesOf)
    .map((cases) => (cases.length > 1 ? `[${cases.join('')}]` : escaped(cases.join(''))))
    .join('')
}

export function testCaseless(texts: TextBlock, matcher: Caseless['matcher']): Truths {
  const bytes = Buffer.from(texts.bytes.buffer, texts.bytes.byteOffset, texts.bytes.length)
  return testTexts(texts, (_, start, end) => {
    const text = bytes.toString('utf8', start, end)
    return matcher instanceof RegExp ? matcher.test(text) : matcher.has(foldCase(text))
  })
}

/** A condition that every match passes and that an index can serve: the text starts with some spelling of a prefix. */
export function indexableSuperset({ text, prefixes }: Caseless): Condition {
  if (prefixes === null) return { kind: 'always', isTrue: true }
  const spellings = prefixes.flatMap((prefix) => spellingsOf(prefix, SPELLINGS_MAX / prefixes.length))
  const operands = spellings.map((spelling): Condition => {
    const parts = [Buffer.from(spelling), new Uint8Array()]
    return { kind: 'like', source: text, pattern: { parts, isPlain: true } }
  })
  return { kind: 'or', operands }
}

/** All spellings of the longest prefix of `text` that has at most `max`. */
function spellingsOf(text: string, max: number): string[] {
  let spellings = ['']
  for (const character of text) {
    const cases = casesOf(character)
    if (spellings.length * cases.length > max) break
    spellings = spellings.flatMap((start) => cases.map((one) => start + one))
  }
  return spellings
}

export function escaped(text: string): string {
  return text.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&')
}
