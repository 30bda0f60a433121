/** Limits on the cost of compiling a filter. Exceeding one throws a `FilterError` that names it. */

/** Enough for a list of 100,000 64-bit integers, several times. */
export const FILTER_LENGTH_MAX = 4 * 1024 * 1024
/**
 * The nesting of parentheses, signs and calls, and the length of operator chains other than `and` and `or`.
 */
export const FILTER_DEPTH_MAX = 200
/** Operands of `and` and `or`, and steps of ranges. Each takes microseconds to compile, and is then evaluated for every row. */
export const CONDITIONS_MAX = 128 * 1024
/** The texts of all `text_match` and `phrase_match` calls, which are analyzed during compilation. */
export const MATCH_CHARS_MAX = 256 * 1024
/** Each `ISO` literal without an offset takes up to four lookups in the time zone database. */
export const TIME_LITERALS_MAX = 16 * 1024
export const LIST_ITEMS_MAX = 1_000_000
/** List items and characters that the second and later uses of templates add. Each use is compiled separately. */
export const TEMPLATE_REUSE_MAX = 4 * 1024 * 1024
/** A row's text is searched for each part of a pattern, at worst in length x pattern steps. */
export const PATTERN_BYTES_MAX = 1024
