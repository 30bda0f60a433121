/** The names of the built-in analyzers, stemmers and stop lists. The languages are those of Milvus. */

/** The languages besides English for which Snowball has a stemmer and a stop list. */
export const LANGUAGES_WITH_STOP_LIST = [
  'danish',
  'dutch',
  'finnish',
  'french',
  'german',
  'hungarian',
  'italian',
  'norwegian',
  'portuguese',
  'russian',
  'spanish',
  'swedish',
] as const
const LANGUAGES_WITHOUT_STOP_LIST = ['arabic', 'czech', 'greek', 'romanian', 'tamil', 'turkish'] as const

export type Language =
  (typeof LANGUAGES_WITH_STOP_LIST)[number] | (typeof LANGUAGES_WITHOUT_STOP_LIST)[number]
export type AnalyzerName = 'standard' | 'english' | 'chinese' | 'whitespace' | 'icu' | Language

export const LANGUAGES: readonly Language[] = [
  ...LANGUAGES_WITH_STOP_LIST,
  ...LANGUAGES_WITHOUT_STOP_LIST,
].sort()
export const STOP_LIST_NAMES: readonly string[] = [
  ...LANGUAGES_WITH_STOP_LIST,
  'arabic',
  'chinese',
  'thai',
].sort()
export const ANALYZER_NAMES: readonly AnalyzerName[] = [
  'standard',
  'english',
  'chinese',
  'whitespace',
  'icu',
  ...LANGUAGES,
]
