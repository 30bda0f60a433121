/**
 * Finds the texts of a block that equal a constant or start with it. The loop compares one 32-bit word of each text, and the rest only
 * if that word matches. Names and IDs often share long parts, so after a false match it moves on to the word that differed.
 */
import type { TextBlock } from './blocks.ts'

const WORD_BYTES = 4

/** Calls `onMatch`, in order, for each row that is not missing and starts with `prefix`. With `isWhole`, it must also end there. */
export function findPrefix(
  { bytes, starts, ends, isMissing }: TextBlock,
  prefix: Uint8Array,
  isWhole: boolean,
  onMatch: (row: number) => void,
): void {
  const { length } = prefix
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const wanted = new DataView(prefix.buffer, prefix.byteOffset, length)
  const [count, lastAt] = [starts.length, bytes.length - WORD_BYTES]
  const mask = length < WORD_BYTES ? (1 << (8 * length)) - 1 : -1
  const offsetMax = Math.max(0, length - WORD_BYTES)
  let offset = offsetMax
  let word = wordAt(prefix, offset)
  for (let row = 0; ; row++) {
    row = nextCandidate(view, lastAt, starts, row, offset, mask, word)
    if (row === count) return
    const start = starts[row] as number
    const size = (ends[row] as number) - start
    if ((isWhole ? size !== length : size < length) || isMissing?.[row] === 1) continue
    let matched = 0
    while (matched + WORD_BYTES <= length && view.getInt32(start + matched) === wanted.getInt32(matched))
      matched += WORD_BYTES
    while (matched < length && bytes[start + matched] === prefix[matched]) matched++
    if (matched === length) onMatch(row)
    else {
      offset = Math.min(Math.max(0, matched - 1), offsetMax)
      word = wordAt(prefix, offset)
    }
  }
}

/**
 * The first row from `from` on that has `word` at `offset`, or whose word would start after `lastAt` and so cannot be read. The word
 * of a short text extends into the next one, which can only cause a false match.
 */
function nextCandidate(
  view: DataView,
  lastAt: number,
  starts: Int32Array,
  from: number,
  offset: number,
  mask: number,
  word: number,
): number {
  const count = starts.length
  for (let row = from; row < count; row++) {
    const at = (starts[row] as number) + offset
    if (at > lastAt || (view.getInt32(at, true) & mask) === word) return row
  }
  return count
}

/** Little-endian, and padded with zeros. */
function wordAt(bytes: Uint8Array, offset: number): number {
  let word = 0
  for (let at = Math.min(bytes.length, offset + WORD_BYTES) - 1; at >= offset; at--)
    word = (word << 8) | (bytes[at] as number)
  return word
}
