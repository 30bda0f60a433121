/** Cuts fragments around the matching terms of a text and wraps those terms in tags, as Milvus' lexical highlighter does. */
import type { Analyzer } from './analyzer.ts'

export type HighlightStyle = {
  /** The matches of a fragment cycle through the tags. */
  readonly preTags: readonly string[]
  readonly postTags: readonly string[]
  /** Code points before a fragment's first match. */
  readonly fragmentOffset: number
  /** Code points in a fragment. It grows to include the end of a match. */
  readonly fragmentSize: number
  readonly fragmentCount: number
}

type Span = { readonly start: number; end: number }
type Fragment = Span & { readonly matches: Span[] }

/** The text is not escaped. */
export function highlight(
  analyzer: Analyzer,
  text: string,
  isMatch: (term: string) => boolean,
  style: HighlightStyle,
): string[] {
  const fragments: Fragment[] = []
  for (const match of findMatches(analyzer, text, isMatch)) {
    const last = fragments.at(-1)
    if (last !== undefined && match.start <= last.end) {
      last.matches.push(match)
      last.end = Math.max(last.end, match.end)
      continue
    }
    if (fragments.length === style.fragmentCount) break
    const start = retreat(text, match.start, style.fragmentOffset)
    fragments.push({
      start,
      end: Math.max(match.end, advance(text, start, style.fragmentSize)),
      matches: [match],
    })
  }
  return fragments.map((fragment) => render(text, fragment, style))
}

/** Adjacent and overlapping matches are merged. */
function findMatches(analyzer: Analyzer, text: string, isMatch: (term: string) => boolean): readonly Span[] {
  const found: Span[] = []
  analyzer.forEachTerm(text, (term, start, end) => {
    if (isMatch(term)) found.push({ start, end })
  })
  const matches: Span[] = []
  for (const match of found.sort((left, right) => left.start - right.start)) {
    const last = matches.at(-1)
    if (last !== undefined && match.start <= last.end) last.end = Math.max(last.end, match.end)
    else matches.push(match)
  }
  return matches
}

function render(
  text: string,
  { start, end, matches }: Fragment,
  { preTags, postTags }: HighlightStyle,
): string {
  let rendered = ''
  let cursor = start
  for (const [at, match] of matches.entries()) {
    rendered += text.slice(cursor, match.start) + (preTags[at % preTags.length] as string)
    rendered += text.slice(match.start, match.end) + (postTags[at % postTags.length] as string)
    cursor = match.end
  }
  return rendered + text.slice(cursor, end)
}

function advance(text: string, from: number, codePoints: number): number {
  let at = from
  for (let left = codePoints; left > 0 && at < text.length; left--) at += isPairAt(text, at) ? 2 : 1
  return at
}

function retreat(text: string, from: number, codePoints: number): number {
  let at = from
  for (let left = codePoints; left > 0 && at > 0; left--) at -= isPairAt(text, at - 2) ? 2 : 1
  return at
}

function isPairAt(text: string, at: number): boolean {
  return (text.codePointAt(at) ?? 0) > 0xffff
}
