/** How the columns of a file relate to field names. */
import { DYNAMIC_FIELD_NAME } from '../../../vector/schema.ts'

export type NamingOptions = {
  readonly rename: ReadonlyMap<string, string>
  readonly ignore: readonly string[]
}

const KEYWORD = /^(like|exists|and|or|not|in|is|null|true|false)$/i

/**
 * Normalizes a name by removing case, spaces and punctuation. Names with the same normalized form match, unless there is an
 * exact match.
 */
export function foldName(name: string): string {
  return name === DYNAMIC_FIELD_NAME ? name : name.toLowerCase().replace(/[^\p{L}\p{N}]/gu, '') || name
}

export function findNamed<Item extends { readonly name: string }>(
  items: readonly Item[],
  name: string,
): Item | undefined {
  return (
    items.find((item) => item.name === name) ?? items.find((item) => foldName(item.name) === foldName(name))
  )
}

/**
 * The column's name after `--rename`; null if `--ignore` matches it. An option value that equals one of `columns` exactly
 * matches only that column.
 */
export function renameColumn(
  column: string,
  columns: readonly string[],
  { rename, ignore }: NamingOptions,
): string | null {
  const matchesName = (name: string): boolean =>
    name === column || (foldName(name) === foldName(column) && !columns.includes(name))
  if (ignore.some(matchesName)) return null
  return [...rename].find(([from]) => matchesName(from))?.[1] ?? column
}

export function sameFieldProblem(first: string, second: string): string {
  return `columns '${first}' and '${second}' name the same field; use --rename or --ignore`
}

/**
 * A valid field name that equals the column name under `foldName`; null if there is none, as for a name with non-ASCII
 * letters.
 */
export function fieldNameFor(column: string): string | null {
  const name = /^\w+$/.test(column) ? column : column.replace(/\W+/g, '_').replace(/^_|_$/g, '')
  if (name === '' || foldName(name) !== foldName(column)) return null
  return /^\d/.test(name) || KEYWORD.test(name) ? `_${name}` : name
}
