/** Limits on the cost of compiling a filter. Exceeding one throws a `FilterError` that names it. */

/** The maximum length of a filter: several times that of a list of 100,000 64-bit integers. */
export const FILTER_LENGTH_MAX = 4 * 1024 * 1024
/** The maximum nesting of parentheses, signs and calls, and the maximum length of operator chains other than `and` and `or`. */
export const FILTER_DEPTH_MAX = 200
/**
 * The maximum number of `and` and `or` operands and chained comparisons. Each takes microseconds to compile, and is then
 * evaluated for every row.
 */
export const CONDITIONS_MAX = 128 * 1024
/** The maximum total length of the texts in `text_match` and `phrase_match` calls, which are analyzed during compilation. */
export const MATCH_CHARS_MAX = 256 * 1024
/** The maximum number of `ISO` literals. Each one without an offset takes up to four lookups in the time zone database. */
export const TIME_LITERALS_MAX = 16 * 1024
export const LIST_ITEMS_MAX = 1_000_000
/** The maximum number of list items and characters added by repeated uses of templates. Each use is compiled separately. */
export const TEMPLATE_REUSE_MAX = 4 * 1024 * 1024
/** The maximum size of a `like` pattern. Matching one row takes up to the text's length times the pattern's length in steps. */
export const PATTERN_BYTES_MAX = 1024

/** Estimates the number of values and conditions in a filter without parsing it. */
export function countFilterValues(expression: unknown): number {
  return typeof expression === 'string' && expression.length <= FILTER_LENGTH_MAX ? expression.length / 4 : 0
}
