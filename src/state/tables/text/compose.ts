/** Unicode normalization (NFC), so that composed and decomposed spellings of a word give the same term. */

/** Normalization takes quadratic time in a run of combining marks. Stream-safe text (UAX #15) has at most 30. */
const TOO_MANY_MARKS = /\p{M}{31}/u
/** A character with the combining marks, and the Hangul vowels and final consonants, that follow it. */
const CLUSTER = /.[\p{M}\u1160-\u11ff]*/gsu

function compose(text: string): string {
  return TOO_MANY_MARKS.test(text) ? text : text.normalize()
}

/** `sourceOffset` maps an offset in the composed text to one in the original. */
export function composeWithOffsets(text: string): {
  readonly composed: string
  readonly sourceOffset: (offset: number) => number
} {
  if (compose(text) === text) return { composed: text, sourceOffset: (offset) => offset }
  let composed = ''
  const offsets: number[] = []
  for (const { 0: cluster, index } of text.matchAll(CLUSTER)) {
    offsets.push(index)
    composed += cluster.normalize()
    while (offsets.length < composed.length) offsets.push(index + cluster.length)
  }
  return { composed, sourceOffset: (offset) => offsets[offset] ?? text.length }
}

/** Also removes variation selectors, which choose only a glyph. */
export function normalizeToken(token: string): string {
  return compose(token.replaceAll(/(?!^)\p{Variation_Selector}/gu, ''))
}
