/**
 * The `jieba` tokenizer. In search mode, tokens overlap: 北京市 also yields 北京 and 京市. As in Milvus, a token's position
 * is its offset in code points, so a phrase has the same shape on its own as inside a longer word.
 */
import assert from 'node:assert/strict'
import { AnalyzerError, allowOptions, lookUp, type Options, type Tokenizer } from './analyzer-options.ts'
import { composeWithOffsets } from './compose.ts'
import { languageLibrary } from './language-libraries.ts'
import { forEachChunk } from './text-chunks.ts'

const IS_SEARCH_MODE = new Map([
  ['search', true],
  ['exact', false],
])
/**
 * Where the reference Jieba always splits and its Rust port does not: before a number that follows a symbol, as in
 * COVID-19, and around a Han character outside the dictionary's range.
 */
const BOUNDARY =
  /(?<=[A-Za-z\d][+#&_%-])(?=\d)|([\u3400-\u4dbf\u9fd6-\u9fff\uf900-\ufaff\u{20000}-\u{2ffff}])/u

/** Jieba's dictionary has only simplified characters. With `simplifies`, it finds the boundaries in a simplified copy of the text. */
export function jiebaTokenizer(options: Options, simplifies: boolean): Tokenizer {
  allowOptions("the tokenizer 'jieba'", options, ['type', 'mode', 'hmm', 'dict'])
  const { mode = 'search', hmm = true, dict = ['_default_'] } = options
  const isSearch = lookUp('jieba mode', IS_SEARCH_MODE, mode)
  if (typeof hmm !== 'boolean') throw new AnalyzerError("the option 'hmm' must be a boolean")
  if (JSON.stringify(dict) !== '["_default_"]')
    throw new AnalyzerError(`the option 'dict' of the tokenizer 'jieba' supports only ["_default_"]`)
  return (text, emit) => {
    const jieba = languageLibrary('jieba')
    let position = 0
    forEachChunk(text, (chunk, base) => {
      const { composed, sourceOffset } = composeWithOffsets(chunk)
      const pieces = composed
        .split(BOUNDARY)
        .filter(Boolean)
        .map((piece) => (simplifies ? simplify(piece) : piece))
      const words = pieces.flatMap((piece) => jieba.cut(piece, hmm))
      const tokens = isSearch ? pieces.flatMap((piece) => jieba.cutForSearch(piece, hmm)) : words
      let [start, next] = [0, 0]
      for (const word of words) {
        for (let at = 0, previous = ''; previous !== word; next++) {
          const token = tokens[next] as string
          at = word.indexOf(token, token.length === previous.length ? at + 1 : 0)
          assert(at >= 0, 'a search token is part of its word')
          emit(
            composed.slice(start + at, start + at + token.length),
            base + sourceOffset(start + at),
            base + sourceOffset(start + at + token.length),
            position + at,
          )
          previous = token
        }
        start += word.length
        // A surrogate pair is always a word of its own.
        position += (word.codePointAt(0) as number) > 0xffff ? 1 : word.length
      }
    })
  }
}

/** Keeps every offset: a run of Han characters stays as it is if its conversion has another length. */
function simplify(piece: string): string {
  return piece.replaceAll(/[\u4e00-\u9fd5]+/g, (run) => {
    const simplified = languageLibrary('simplifyChinese')(run)
    return simplified.length === run.length ? simplified : run
  })
}
