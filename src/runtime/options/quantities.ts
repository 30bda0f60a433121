/** Parses and formats durations and sizes. The parsers return null for invalid or ambiguous input. */

export { showDuration, showSize } from '../../base/display/show-quantity.ts'

const DURATION_SPELLINGS: readonly (readonly [RegExp, number])[] = [
  [/^(ms|msecs?|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, 1_000],
  // Do not accept `M`: it often means months, and a retention misread as minutes would delete backups.
  [/^m$/, 60_000],
  [/^(mins?|minutes?)$/i, 60_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, 86_400_000],
  [/^(w|weeks?)$/i, 604_800_000],
]

/** Parses a duration such as `150ms`, `7 days` or `1h30m` into milliseconds. Only zero may omit the unit. */
export function parseDuration(text: string): number | null {
  if (text === '0') return 0
  let totalMs = 0
  let parsedLength = 0
  let previousUnitMs = Number.POSITIVE_INFINITY
  for (const [term, count, unit = ''] of text.matchAll(/(\d{1,12}(?:\.\d{1,3})?)\s*([A-Za-z]+)\s*/gy)) {
    const unitMs = DURATION_SPELLINGS.find(([spelling]) => spelling.test(unit))?.[1]
    if (unitMs === undefined || unitMs >= previousUnitMs) return null
    previousUnitMs = unitMs
    totalMs += Number(count) * unitMs
    parsedLength += term.length
  }
  return text !== '' && parsedLength === text.length ? Math.round(totalMs) : null
}

/** Parses a size into bytes. Case is ignored: `G` and `GB` are powers of 1,000, `Gi` and `GiB` powers of 1,024. */
export function parseSize(text: string): number | null {
  if (/^\d{1,15}$/.test(text)) return Number(text)
  const match = /^(\d{1,15}(?:\.\d{1,3})?)\s*(?:b|([kmgt])(i)?b?)$/.exec(text.toLowerCase())
  if (match === null) return null
  const [, count, prefix = 'b', binary] = match
  return Math.round(Number(count) * (binary === undefined ? 1_000 : 1_024) ** 'bkmgt'.indexOf(prefix))
}
