/**
 * An analyzer turns a text into terms: a tokenizer followed by filters, defined by Milvus' `analyzer_params`.
 *
 * Results depend on the runtime's Unicode and ICU data. They must therefore never be stored or decide the result of a
 * replicated command: only views and gateways analyze text.
 */
import { rememberLast } from '../../base/remember-last.ts'
import {
  AnalyzerError,
  allowOptions,
  componentOf,
  isOptions,
  lookUp,
  type Options,
} from './analyzer-options.ts'
import { createFilter, type TokenFilter } from './token-filters.ts'
import { TOKENIZERS, type Tokenizer } from './tokenizers.ts'

/** `start` and `end` count UTF-16 code units. `position` counts the tokenizer's tokens, including removed ones. */
export type Token = {
  readonly term: string
  readonly start: number
  readonly end: number
  readonly position: number
}

const PARAMS_CHARS_MAX = 65_536
const FILTERS_MAX = 32
const CACHED_ANALYZERS = 16
const CACHED_TOKENS_MAX = 32_768
/**
 * The maximum length of a cached token. V8 represents a longer substring as a reference to its source, so caching it would
 * retain the whole text.
 */
const CACHED_TOKEN_CHARS_MAX = 12

const BUILT_IN: ReadonlyMap<string, { readonly tokenizer: string; readonly filter: readonly unknown[] }> =
  new Map([
    ['standard', { tokenizer: 'standard', filter: ['lowercase'] }],
    [
      'english',
      {
        tokenizer: 'standard',
        filter: [
          'lowercase',
          { type: 'stemmer', language: 'english' },
          { type: 'stop', stop_words: ['_english_'] },
        ],
      },
    ],
    ['chinese', { tokenizer: 'jieba', filter: ['cnalphanumonly'] }],
    ['whitespace', { tokenizer: 'whitespace', filter: [] }],
  ])

export class Analyzer {
  readonly #tokenizer: Tokenizer
  readonly #filters: readonly TokenFilter[]
  readonly #filtered = new Map<string, readonly string[]>()

  constructor(tokenizer: Tokenizer, filters: readonly TokenFilter[]) {
    this.#tokenizer = tokenizer
    this.#filters = filters
  }

  forEachTerm(
    text: string,
    visit: (term: string, start: number, end: number, position: number) => void,
  ): void {
    let position = 0
    this.#tokenizer(text, (start, end) => {
      for (const term of this.#termsOf(text.slice(start, end))) visit(term, start, end, position)
      position += 1
    })
  }

  tokens(text: string): Token[] {
    const tokens: Token[] = []
    this.forEachTerm(text, (term, start, end, position) => tokens.push({ term, start, end, position }))
    return tokens
  }

  /** How often each term occurs, in order of first occurrence. */
  frequencies(text: string): Map<string, number> {
    const counts = new Map<string, number>()
    this.forEachTerm(text, (term) => counts.set(term, (counts.get(term) ?? 0) + 1))
    return counts
  }

  #termsOf(token: string): readonly string[] {
    const cached = this.#filtered.get(token)
    if (cached !== undefined) return cached
    let terms: readonly string[] = [token]
    for (const filter of this.#filters)
      terms = terms.length === 1 ? filter(terms[0] as string) : terms.flatMap((term) => filter(term))
    if (this.#filtered.size === CACHED_TOKENS_MAX) this.#filtered.clear()
    if (token.length <= CACHED_TOKEN_CHARS_MAX) this.#filtered.set(token, terms)
    return terms
  }
}

/** The analyzer for the JSON text of `analyzer_params`; an empty text selects `standard`. Throws an `AnalyzerError`. */
export const analyzerOf: (params: string) => Analyzer = rememberLast(CACHED_ANALYZERS, createAnalyzer)

function createAnalyzer(params: string): Analyzer {
  const options = parseParams(params)
  const { tokenizer, filter = [] } = 'tokenizer' in options ? options : expandBuiltIn(options)
  if ('tokenizer' in options) allowOptions('a custom analyzer', options, ['tokenizer', 'filter'])
  if (!Array.isArray(filter) || filter.length > FILTERS_MAX)
    throw new AnalyzerError(`filter must be an array of at most ${FILTERS_MAX} filters`)
  const component = componentOf('tokenizer', tokenizer)
  const split = lookUp('tokenizer', TOKENIZERS, component.type)
  allowOptions(`the tokenizer '${component.type}'`, component, ['type'])
  return new Analyzer(split, filter.map(createFilter))
}

function expandBuiltIn(options: Options): Options {
  if ('filter' in options && !('type' in options)) throw new AnalyzerError('filter requires a tokenizer')
  const { type = 'standard', stop_words } = options
  const { tokenizer, filter } = lookUp('analyzer type', BUILT_IN, type)
  allowOptions('a built-in analyzer', options, ['type', 'stop_words'])
  return { tokenizer, filter: stop_words === undefined ? filter : [...filter, { type: 'stop', stop_words }] }
}

function parseParams(params: string): Options {
  if (params.length > PARAMS_CHARS_MAX)
    throw new AnalyzerError(`the definition exceeds ${PARAMS_CHARS_MAX} characters`)
  let value: unknown
  try {
    value = JSON.parse(params === '' ? '{}' : params)
  } catch (error) {
    throw new AnalyzerError(`the definition is not valid JSON: ${(error as Error).message}`)
  }
  if (isOptions(value)) return value
  throw new AnalyzerError('the definition must be a JSON object')
}
