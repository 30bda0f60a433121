/** Finds the name that a misspelled one probably means. */

/** Bounds the time of a comparison, because a client chooses the length of a name. */
const COMPARED_CHARS_MAX = 64

/** Suggests the known word closest to a misspelled `word`; null if none is close. */
export function suggest(word: string, known: Iterable<string>): string | null {
  let best: string | null = null
  let bestDistance = Math.min(3, Math.floor(word.length / 3)) + 1
  for (const candidate of known) {
    const distance = editDistance(word.toLowerCase(), candidate.toLowerCase())
    if (distance < bestDistance) {
      best = candidate
      bestDistance = distance
    }
  }
  return best
}

/**
 * The number of insertions, deletions and replacements that turn `from` into `to`. A swap of adjacent characters counts
 * as one edit. Only the start of a long name is compared.
 */
export function editDistance(from: string, to: string): number {
  const [left, right] = [from.slice(0, COMPARED_CHARS_MAX), to.slice(0, COMPARED_CHARS_MAX)]
  let beforePrevious: number[] = []
  let previous = Array.from({ length: right.length + 1 }, (_, column) => column)
  for (let row = 1; row <= left.length; row++) {
    const current = [row]
    for (let column = 1; column <= right.length; column++) {
      const same = left[row - 1] === right[column - 1]
      let cost = Math.min(
        at(previous, column) + 1,
        at(current, column - 1) + 1,
        at(previous, column - 1) + (same ? 0 : 1),
      )
      const swapped =
        row > 1 && column > 1 && left[row - 1] === right[column - 2] && left[row - 2] === right[column - 1]
      if (swapped) cost = Math.min(cost, at(beforePrevious, column - 2) + 1)
      current.push(cost)
    }
    beforePrevious = previous
    previous = current
  }
  return at(previous, right.length)
}

function at(row: readonly number[], column: number): number {
  const value = row[column]
  if (value === undefined) throw new RangeError(`no column ${column}`)
  return value
}
