/** Token filters, under Milvus' names. Each maps one token to zero or more, without looking at its neighbours. */
import { Buffer } from 'node:buffer'
import { stem } from 'porter2'
import { LANGUAGES, STOP_LIST_NAMES } from './analyzer-names.ts'
import {
  AnalyzerError,
  allowOptions,
  type Build,
  componentOf,
  lookUp,
  type Options,
  stringsOf,
} from './analyzer-options.ts'
import { normalizeToken } from './compose.ts'
import { languageLibrary } from './language-libraries.ts'
import { stopList } from './stop-lists.ts'

export type TokenFilter = (token: string) => readonly string[]

type FilterType = {
  readonly options: readonly string[]
  readonly create: (options: Options, build: Build) => TokenFilter
}

/** Lucene's list, which Milvus also uses. */
const ENGLISH_STOP_WORDS =
  'a an and are as at be but by for if in into is it no not of on or such that the their then there these they this to was will with'
/** A longer token is no word, and some stemmers take quadratic time on it. */
const STEMMED_CHARS_MAX = 256
/** The maximum word length in a decompounder's word list. The cost per character grows with the square of the longest word. */
const COMPOUND_PART_CHARS_MAX = 64

/** Characters that have an ASCII equivalent but no Unicode decomposition into it. */
const FOLDED = new Map(
  `ßss ẞSS æae ÆAE œoe ŒOE øo ØO đd ĐD ðd ÐD þth ÞTH łl ŁL ħh ĦH ıi ŋn ŊN ŧt ŦT ‘' ’' “" ”" «" »" –- —-`
    .split(' ')
    .map((pair) => [pair.charAt(0), pair.slice(1)]),
)

const REVISION_1: ReadonlyMap<string, FilterType> = new Map([
  // Without the replacement, a capital sigma would depend on its position in the word.
  ['lowercase', plain((token) => [token.replaceAll('Σ', 'σ').toLowerCase()])],
  ['asciifolding', plain((token) => [foldToken(token)])],
  ['alphanumonly', plain(keep((token) => !/[^A-Za-z0-9]/.test(token)))],
  ['cncharonly', plain(keep((token) => /\p{Script=Han}/u.test(token)))],
  ['cnalphanumonly', plain(keep((token) => /[\p{Script=Han}A-Za-z0-9]/u.test(token)))],
  ['removepunct', plain(keep((token) => !/[\p{P}\s]/u.test(token)))],
  ['length', { options: ['max'], create: lengthFilter }],
  ['stop', { options: ['stop_words'], create: stopFilter }],
  ['stemmer', { options: ['language'], create: stemmerFilter }],
  ['decompounder', { options: ['word_list'], create: decompounder }],
])

const REVISION_2: ReadonlyMap<string, FilterType> = new Map([
  ...REVISION_1,
  // The default lower case of İ is an i with a combining dot, which no query has.
  ['lowercase', plain((token) => [token.replaceAll('Σ', 'σ').replaceAll('İ', 'i').toLowerCase()])],
  ['asciifolding', plain((token) => [foldToken(token).replaceAll(/(?<=[A-Za-z])\p{M}+/gu, '')])],
  ['removepunct', plain(keep((token) => /[\p{L}\p{N}]/u.test(token) || !/[\p{P}\s]/u.test(token)))],
])

/** Throws an `AnalyzerError`. */
export function createFilter(definition: unknown, build: Build): TokenFilter {
  const component = componentOf('filter', definition)
  const { options, create } = lookUp('filter', build.revision === 1 ? REVISION_1 : REVISION_2, component.type)
  allowOptions(`the filter '${component.type}'`, component, ['type', ...options])
  return create(component, build)
}

function plain(filter: TokenFilter): FilterType {
  return { options: [], create: () => filter }
}

function keep(isKept: (token: string) => boolean): TokenFilter {
  return (token) => (isKept(token) ? [token] : [])
}

function foldToken(token: string): string {
  return token.replaceAll(/\P{ASCII}/gu, foldToAscii)
}

function foldToAscii(character: string): string {
  const base = character.normalize('NFKD').replaceAll(/\p{M}/gu, '')
  return FOLDED.get(base) ?? (/^\p{ASCII}+$/u.test(base) ? base : character)
}

function lengthFilter({ max }: Options): TokenFilter {
  if (typeof max !== 'number' || !Number.isInteger(max) || max < 0)
    throw new AnalyzerError("the filter 'length' needs max, a number of bytes")
  return keep((token) => Buffer.byteLength(token) <= max)
}

function stopFilter(options: Options, build: Build): TokenFilter {
  const names = new Map(supported(STOP_LIST_NAMES, build).map((name) => [`_${name}_`, name]))
  const [words, lists] = [new Set<string>(), new Set<string>()]
  for (const word of wordsOf(options, 'stop_words', build))
    if (/^_[a-z]+_$/.test(word)) lists.add(lookUp('stop word list', names, word))
    else words.add(word)
  if (lists.delete('english')) for (const word of ENGLISH_STOP_WORDS.split(' ')) words.add(word)
  if (lists.size > 0) build.libraries.add('stopLists')
  let others: readonly ReadonlySet<string>[] | undefined
  return keep((token) => {
    others ??= [...lists].map((name) => stopList(name, build.revision))
    return !words.has(token) && !others.some((list) => list.has(token))
  })
}

function stemmerFilter({ language }: Options, build: Build): TokenFilter {
  if (typeof language !== 'string') throw new AnalyzerError("the filter 'stemmer' needs a language")
  const names = new Map(supported(LANGUAGES, build).map((name) => [name, name]))
  const name = lookUp('stemmer language', names, language.toLowerCase())
  if (name === 'english') return (token) => [stem(token)]
  build.libraries.add('stemmers')
  return (token) => {
    const stemmer = languageLibrary('stemmers').get(name) as (word: string) => string
    // Some stemmers reduce a word that is also a suffix to nothing.
    return [token.length > STEMMED_CHARS_MAX ? token : stemmer(token) || token]
  }
}

function supported(languages: readonly string[], { revision }: Build): readonly string[] {
  return revision === 1 ? ['english'] : ['english', ...languages]
}

function wordsOf(options: Options, name: string, { revision }: Build): readonly string[] {
  const words = stringsOf(options, name)
  return revision === 1 ? words : words.map(normalizeToken)
}

/** Splits a token only if listed words cover all of it, taking the longest word at each step. */
function decompounder(options: Options, build: Build): TokenFilter {
  const words = new Set(wordsOf(options, 'word_list', build))
  const longest = [...words].reduce((most, { length }) => Math.max(most, length), 0)
  if (longest > COMPOUND_PART_CHARS_MAX)
    throw new AnalyzerError(`a word in word_list exceeds ${COMPOUND_PART_CHARS_MAX} characters`)
  return (token) => {
    const parts: string[] = []
    for (let start = 0; start < token.length;) {
      let end = Math.min(token.length, start + longest)
      while (end > start && !words.has(token.slice(start, end))) end--
      if (end === start) return [token]
      parts.push(token.slice(start, end))
      start = end
    }
    return parts
  }
}
