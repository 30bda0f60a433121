/** Matches a phrase against a text. The index has no positions, so candidate rows are analyzed again. */
import type { Analyzer, Token } from './analyzer.ts'

/**
 * Each token of the phrase must match a distinct occurrence in the text. An occurrence's shift is its position in the text
 * minus the token's position in the phrase, and the shifts may differ by at most `slop`. Swapping two adjacent words thus
 * costs 2.
 */
export function containsPhrase(
  analyzer: Analyzer,
  text: string,
  phrase: readonly Token[],
  slop: number,
): boolean {
  const positions = new Map<string, number[]>(phrase.map(({ term }) => [term, []]))
  analyzer.forEachTerm(text, (term, _start, _end, position) => positions.get(term)?.push(position))
  const cursors = new Uint32Array(phrase.length)
  const taken = new Map<string, number>()
  // Match each token to its first unused occurrence with a shift of at least `lowest`. `lowest` never decreases.
  for (let lowest = -phrase.reduce((last, { position }) => Math.max(last, position), 0); ;) {
    let highest = lowest
    taken.clear()
    for (const [at, { term, position }] of phrase.entries()) {
      const occurrences = positions.get(term) as number[]
      let cursor = Math.max(cursors[at] as number, taken.get(term) ?? 0)
      while (cursor < occurrences.length && (occurrences[cursor] as number) - position < lowest) cursor++
      if (cursor === occurrences.length) return false
      cursors[at] = cursor
      taken.set(term, cursor + 1)
      highest = Math.max(highest, (occurrences[cursor] as number) - position)
    }
    if (highest - lowest <= slop) return true
    lowest = highest - slop
  }
}
