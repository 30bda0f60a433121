/** Formats rows and the elements of keys as text that is safe to show in a terminal or a page. */
import { type ByteString, bytesToUtf8 } from '../../base/bytes.ts'
import { showBytes, showLines, showText, showTextLines, UNSAFE } from '../../base/display/show-bytes.ts'
import { tryJson } from '../../base/json/try-json.ts'
import { stringifyJson } from '../../state/tables/values/deep-json.ts'
import { toExactItem } from '../../state/tables/values/exact-json.ts'
import type { KeyType } from './list-keys.ts'
import { pairsOf, VALUE_COLUMNS } from './read-value.ts'

/** Formats a field value on one line. A missing field becomes an empty string. */
export function showCell(value: unknown, isTyped = false): string {
  if (value === undefined) return ''
  return isPlainText(value, isTyped) ? showText(value) : showJson(value)
}

/**
 * Whether the value is a string that needs no quotes to be told from any other value of its column. A column whose type is declared
 * (`isTyped`) holds only strings and nulls if it holds this string. Any other column can hold every JSON value.
 */
export function isPlainText(value: unknown, isTyped: boolean): value is string {
  if (typeof value !== 'string' || /^$|^null$|^["\s]|\s$/.test(value)) return false
  return isTyped || tryJson(value) === undefined
}

/** Valid JSON with exact integers. JSON has no infinity, so such a number becomes a string. */
export function showJson(value: unknown): string {
  const replace = (_key: string, item: unknown): unknown =>
    typeof item === 'number' && !Number.isFinite(item) ? String(item) : toExactItem(item)
  return stringifyJson(value, replace).replace(
    UNSAFE,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
}

/** One cell for each of the type's `VALUE_COLUMNS`. */
export function showEntry(type: KeyType, entry: readonly ByteString[]): string[] {
  if (type === 'string') return entry.map(showLines)
  if (type === 'queue') return entry.map((cell) => showText(bytesToUtf8(cell)))
  if (type !== 'stream') return entry.map(showBytes)
  const [id = '', ...fields] = entry
  const pairs = pairsOf(fields).map(([name, value]) => `${showBytes(name)}: ${showBytes(value)}`)
  return [id, pairs.join(', ')]
}

/** As `showEntry`, but a job's error keeps its line breaks, which a page can show within a cell. */
export function showEntryInPage(type: KeyType, entry: readonly ByteString[]): string[] {
  const cells = showEntry(type, entry)
  const at = VALUE_COLUMNS[type].indexOf('Error')
  return at < 0 ? cells : cells.with(at, showTextLines(bytesToUtf8(entry[at] ?? '')))
}

export function shorten(text: string, length: number): string {
  return text.length <= length ? text : `${text.slice(0, length - 1).replace(/[\ud800-\udbff]$/, '')}…`
}
