/**
 * Case folding maps the strings that differ only in case to one string, which is mostly the lower-case form. Unique
 * constraints decide writes by it, so all nodes must agree. It therefore uses a pinned table, and not the Unicode data of
 * the Node.js version.
 */
import { Buffer } from 'node:buffer'
import { FOLDING_RUNS } from './case-folding-table.ts'

const NOT_ASCII = /[\u0080-\uffff]/

type Tables = {
  /** Maps a character to its folded form. A character without an entry folds to itself. */
  readonly folded: ReadonlyMap<string, string>
  /** Maps a folded character to all characters that fold to it, in ascending order. */
  readonly cases: ReadonlyMap<string, readonly string[]>
}

/** Built on first use, because every thread loads this module at startup. */
let tables: Tables | undefined

function expandRuns(): Tables {
  const [folded, cases] = [new Map<string, string>(), new Map<string, string[]>()]
  for (const [first, count, step, offset] of FOLDING_RUNS)
    for (let point = first; point < first + count * step; point += step) {
      const [character, target] = [String.fromCodePoint(point), String.fromCodePoint(point + offset)]
      folded.set(character, target)
      cases.set(target, [...(cases.get(target) ?? [target]), character].sort())
    }
  return { folded, cases }
}

export function foldCase(text: string): string {
  if (!NOT_ASCII.test(text)) return text.toLowerCase()
  const { folded } = (tables ??= expandRuns())
  let result = ''
  for (const character of text) result += folded.get(character) ?? character
  return result
}

/** Folds the UTF-8 string in `bytes` from `start` to `end`. */
export function foldCaseAt(bytes: Uint8Array, start: number, end: number): string {
  return foldCase((Buffer.prototype as Buffer).utf8Slice.call(bytes, start, end))
}

/** The characters that equal `character` if case is ignored, including itself. */
export function casesOf(character: string): readonly string[] {
  const { folded, cases } = (tables ??= expandRuns())
  return cases.get(folded.get(character) ?? character) ?? [character]
}
