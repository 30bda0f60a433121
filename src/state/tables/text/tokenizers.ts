/** Tokenizers, under Milvus' names. */
import { allowOptions, type Build, componentOf, lookUp, type Tokenizer } from './analyzer-options.ts'
import { jiebaTokenizer } from './jieba.ts'
import { forEachChunk } from './text-chunks.ts'

let segmenter: Intl.Segmenter | undefined

const REVISION_1: ReadonlyMap<string, Tokenizer> = new Map([
  ['standard', matchesOf(/[\p{Alphabetic}\p{N}]{1,65535}/gu)],
  ['whitespace', matchesOf(/[^\t\n\f\r ]{1,65535}/gu)],
  ['icu', segmentWords],
  ['jieba', segmentWords],
])
/** Combining marks continue a word. */
const splitWords = matchesOf(/[\p{Alphabetic}\p{N}][\p{Alphabetic}\p{N}\p{Mn}\p{Mc}]{0,65534}/gu)

/** Throws an `AnalyzerError`. */
export function createTokenizer(definition: unknown, { revision, libraries }: Build): Tokenizer {
  const component = componentOf('tokenizer', definition)
  const { type } = component
  if (revision > 1 && type === 'jieba') {
    libraries.add('jieba')
    if (revision > 2) libraries.add('simplifyChinese')
    return jiebaTokenizer(component, revision > 2)
  }
  const tokenizer = revision > 1 && type === 'standard' ? splitWords : lookUp('tokenizer', REVISION_1, type)
  allowOptions(`the tokenizer '${type}'`, component, ['type'])
  return tokenizer
}

function matchesOf(pattern: RegExp): Tokenizer {
  return (text, emit) => {
    for (let next = 0, position = 0; ; position++) {
      pattern.lastIndex = next
      const match = pattern.exec(text)
      if (match === null) return
      next = pattern.lastIndex
      emit(match[0], match.index, next, position)
    }
  }
}

/** Spaces and punctuation are tokens too, as in Milvus; filters remove them. */
function segmentWords(...[text, emit]: Parameters<Tokenizer>): void {
  let position = 0
  forEachChunk(text, (chunk, start) => {
    // A fixed locale keeps the result independent of the host's settings.
    segmenter ??= new Intl.Segmenter('zh', { granularity: 'word' })
    for (const { index, segment } of segmenter.segment(chunk))
      emit(segment, start + index, start + index + segment.length, position++)
  })
}
