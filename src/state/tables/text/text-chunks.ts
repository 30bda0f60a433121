/** Splits a text for a word segmenter, preferably after punctuation. */

/** `Intl.Segmenter` takes quadratic time on long strings, and Jieba needs many times their size in memory. */
const CHUNK_CHARS = 1_024
const CHUNK_END = /[\n 。！？；，、]/

export function forEachChunk(text: string, visit: (chunk: string, start: number) => void): void {
  for (let start = 0; start < text.length;) {
    const end = chunkEnd(text, start)
    visit(text.slice(start, end), start)
    start = end
  }
}

/**
 * Splits a text into pieces that together have its terms under every tokenizer. All but the last have at least `charsMin` characters,
 * and end with white space at the end of a chunk.
 */
export function* piecesOf(text: string, charsMin: number): Generator<string> {
  let start = 0
  for (let end = 0; text.length - start > charsMin && end < text.length;) {
    end = chunkEnd(text, end)
    if (end - start < charsMin || !' \n'.includes(text.charAt(end - 1))) continue
    yield text.slice(start, end)
    start = end
  }
  yield text.slice(start)
}

function chunkEnd(text: string, start: number): number {
  const limit = start + CHUNK_CHARS
  if (limit >= text.length) return text.length
  for (let end = limit; end > start; end--) if (CHUNK_END.test(text.charAt(end - 1))) return end
  const splitsSurrogatePair = (text.codePointAt(limit - 1) as number) > 0xffff
  return splitsSurrogatePair ? limit - 1 : limit
}
