/** Parses the numeric options of this repository's scripts, so that a typo fails instead of changing the run. */

/** `name` includes its dashes. Throws a usage message if `text` is invalid. */
export function numberOption(name: string, text: string): number {
  const value = Number(text)
  if (text.trim() !== '' && Number.isFinite(value) && value >= 0) return value
  throw new Error(`${name} must be a non-negative number, not ${JSON.stringify(text)}`)
}
