/** Finds the words of a question in a passage. The result is data, not HTML, so markup in a document stays text. */
import { stem } from 'porter2'

/** The capture group makes `split` keep the words. */
const WORD = /([\p{L}\p{M}\p{N}]+)/u
/** Words that say nothing about the subject of a question, and the endings of contractions. */
const STOP_WORDS = new Set(
  `a an and are as at be but by can d do does for from how i if in into is it ll m me my no not of on or re s should t
   that the their then there these they this to ve was we what when where which who why will with you your`.split(
    /\s+/,
  ),
)

export type Span = { readonly text: string; readonly isMatch: boolean }

/** Splits `passage` into the matching words and the text between them. */
export function highlight(passage: string, question: string): Span[] {
  const stems = new Set(question.split(WORD).map(stemOf))
  stems.delete(null)
  const spans: Span[] = []
  for (const text of passage.split(WORD).filter(Boolean)) {
    const isMatch = stems.has(stemOf(text))
    const previous = spans.at(-1)?.isMatch === isMatch ? spans.pop() : undefined
    spans.push({ text: (previous?.text ?? '') + text, isMatch })
  }
  return spans
}

/** Uses the stemmer of the analyzer `english`, so "booking" matches "booked". Null for punctuation, spaces and stop words. */
function stemOf(token: string): string | null {
  const word = token.toLowerCase()
  return WORD.test(word) && !STOP_WORDS.has(word) ? stem(word) : null
}
