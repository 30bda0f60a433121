/**
 * The filter functions. Milvus functions that Holdfast lacks are recognised by name, so that the error says
 * "not supported yet" rather than "unknown".
 */
import { FilterError, nearNames } from '../filter-error.ts'

export type FunctionName =
  | 'contains'
  | 'contains_all'
  | 'contains_any'
  | 'array_length'
  | 'random_sample'
  | 'text_match'
  | 'phrase_match'
  | '$not'
  | '$caseless'

/** Milvus treats the `array_` and `json_` prefixes as synonyms for any field type. */
const FUNCTIONS: ReadonlyMap<string, FunctionName> = new Map([
  ['array_contains', 'contains'],
  ['array_contains_all', 'contains_all'],
  ['array_contains_any', 'contains_any'],
  ['json_contains', 'contains'],
  ['json_contains_all', 'contains_all'],
  ['json_contains_any', 'contains_any'],
  ['array_length', 'array_length'],
  ['random_sample', 'random_sample'],
  ['text_match', 'text_match'],
  ['phrase_match', 'phrase_match'],
])

const UNSUPPORTED = /^(text_match_fuzzy|element_filter|match_\w+|bloom_\w+|st_\w+)$/

/** Function names are case-insensitive. `isLowered` admits the internal functions of the library's `where` option. */
export function functionNamed(written: string, at: number, isLowered: boolean): FunctionName {
  if (isLowered && (written === '$not' || written === '$caseless')) return written
  const name = written.toLowerCase()
  const known = FUNCTIONS.get(name)
  if (known !== undefined) return known
  if (UNSUPPORTED.test(name)) {
    throw new FilterError(`${written} is not supported yet`, at, 'filter by other conditions')
  }
  const near = nearNames(name, [...FUNCTIONS.keys()]).slice(0, 3)
  throw new FilterError(`there is no function ${written}`, at, `the functions include ${near.join(', ')}`)
}
