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
  // Only a built tree calls these (build-syntax.ts).
  | 'not'
  | 'caseless'

/** A gateway of release 0.12.0 sends a `where` to its peers as text. With this template, the text may call `$not` and `$caseless`. */
export const RELEASE_12_TEMPLATE = '$where'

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

/** Function names are case-insensitive. */
export function functionNamed(written: string, at: number, isFromRelease12: boolean): FunctionName {
  if (isFromRelease12 && (written === '$not' || written === '$caseless'))
    return written.slice(1) as FunctionName
  const name = written.toLowerCase()
  const known = FUNCTIONS.get(name)
  if (known !== undefined) return known
  if (UNSUPPORTED.test(name)) {
    throw new FilterError(`${written} is not supported yet`, at, 'filter by other conditions')
  }
  const near = nearNames(name, [...FUNCTIONS.keys()]).slice(0, 3)
  throw new FilterError(`there is no function ${written}`, at, `the functions include ${near.join(', ')}`)
}
