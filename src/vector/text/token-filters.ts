/** Token filters, under Milvus' names. Each maps one token to zero or more, without looking at its neighbours. */
import { Buffer } from 'node:buffer'
import { stem } from 'porter2'
import {
  AnalyzerError,
  allowOptions,
  componentOf,
  lookUp,
  type Options,
  stringsOf,
} from './analyzer-options.ts'

export type TokenFilter = (token: string) => readonly string[]

type FilterType = { readonly options: readonly string[]; readonly create: (options: Options) => TokenFilter }

/** Lucene's list, which Milvus also uses. */
const ENGLISH_STOP_WORDS =
  'a an and are as at be but by for if in into is it no not of on or such that the their then there these they this to was will with'
const STOP_LISTS = new Map([['_english_', ENGLISH_STOP_WORDS.split(' ')]])
const STEMMERS = new Map([['english', stem]])
/** The maximum word length in a decompounder's word list. The cost per character grows with the square of the longest word. */
const COMPOUND_PART_CHARS_MAX = 64

/** Characters that have an ASCII equivalent but no Unicode decomposition into it. */
const FOLDED = new Map(
  `ßss ẞSS æae ÆAE œoe ŒOE øo ØO đd ĐD ðd ÐD þth ÞTH łl ŁL ħh ĦH ıi ŋn ŊN ŧt ŦT ‘' ’' “" ”" «" »" –- —-`
    .split(' ')
    .map((pair) => [pair.charAt(0), pair.slice(1)]),
)

const FILTERS: ReadonlyMap<string, FilterType> = new Map([
  // Without the replacement, a capital sigma would depend on its position in the word.
  ['lowercase', plain((token) => [token.replaceAll('Σ', 'σ').toLowerCase()])],
  ['asciifolding', plain((token) => [token.replaceAll(/\P{ASCII}/gu, foldToAscii)])],
  ['alphanumonly', plain(keep((token) => !/[^A-Za-z0-9]/.test(token)))],
  ['cncharonly', plain(keep((token) => /\p{Script=Han}/u.test(token)))],
  ['cnalphanumonly', plain(keep((token) => /[\p{Script=Han}A-Za-z0-9]/u.test(token)))],
  ['removepunct', plain(keep((token) => !/[\p{P}\s]/u.test(token)))],
  ['length', { options: ['max'], create: lengthFilter }],
  ['stop', { options: ['stop_words'], create: stopFilter }],
  ['stemmer', { options: ['language'], create: stemmerFilter }],
  ['decompounder', { options: ['word_list'], create: decompounder }],
])

/** Throws an `AnalyzerError`. */
export function createFilter(definition: unknown): TokenFilter {
  const component = componentOf('filter', definition)
  const { options, create } = lookUp('filter', FILTERS, component.type)
  allowOptions(`the filter '${component.type}'`, component, ['type', ...options])
  return create(component)
}

function plain(filter: TokenFilter): FilterType {
  return { options: [], create: () => filter }
}

function keep(isKept: (token: string) => boolean): TokenFilter {
  return (token) => (isKept(token) ? [token] : [])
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

function stopFilter(options: Options): TokenFilter {
  const expand = (word: string): readonly string[] =>
    /^_[a-z]+_$/.test(word) ? lookUp('stop word list', STOP_LISTS, word) : [word]
  const words = new Set(stringsOf(options, 'stop_words').flatMap(expand))
  return keep((token) => !words.has(token))
}

function stemmerFilter({ language }: Options): TokenFilter {
  if (typeof language !== 'string') throw new AnalyzerError("the filter 'stemmer' needs a language")
  const stemmer = lookUp('stemmer language', STEMMERS, language.toLowerCase())
  return (token) => [stemmer(token)]
}

/** Splits a token only if listed words cover all of it, taking the longest word at each step. */
function decompounder(options: Options): TokenFilter {
  const words = new Set(stringsOf(options, 'word_list'))
  const longest = [...words].reduce((most, { length }) => Math.max(most, length), 0)
  if (longest > COMPOUND_PART_CHARS_MAX)
    throw new AnalyzerError(`a word in word_list exceeds ${COMPOUND_PART_CHARS_MAX} characters`)
  return (token) => {
    const parts: string[] = []
    for (let start = 0; start < token.length; ) {
      let end = Math.min(token.length, start + longest)
      while (end > start && !words.has(token.slice(start, end))) end--
      if (end === start) return [token]
      parts.push(token.slice(start, end))
      start = end
    }
    return parts
  }
}
