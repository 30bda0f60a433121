/** Decodes a text file as a stream: compression and the encoding are detected, and invalid text is reported by line. */
import { type Buffer, isAscii } from 'node:buffer'
import { createReadStream } from 'node:fs'
import { open, stat } from 'node:fs/promises'
import { pipeline } from 'node:stream'
import { createGunzip, createZstdDecompress } from 'node:zlib'
import { invalidInput } from '../source.ts'
import type { Candidate, Decoder } from './legacy-encodings.ts'
import type { Decoding } from './reader.ts'

const CHUNK_BYTES = 96 * 1024
const DECOMPRESSORS = [
  ['\x1f\x8b', createGunzip],
  ['\x28\xb5\x2f\xfd', createZstdDecompress],
] as const
export const ROW_CHARS_MAX = 16 * 1024 * 1024
/** The limit for a row of CSV or JSON Lines, which holds the largest values with their escapes. */
export const LINE_CHARS_MAX = 128 * 1024 * 1024

export type TextChunk = { readonly text: string; readonly progress: number }

export async function readMagic(path: string): Promise<string> {
  const file = await open(path)
  try {
    const { buffer, bytesRead } = await file.read(new Uint8Array(8), 0, 8, 0)
    return String.fromCharCode(...buffer.subarray(0, bytesRead))
  } finally {
    await file.close()
  }
}

async function openBytes(path: string): Promise<{ bytes: AsyncIterable<Buffer>; progress: () => number }> {
  const { size } = await stat(path)
  const magic = await readMagic(path)
  const decompress = DECOMPRESSORS.find(([start]) => magic.startsWith(start))?.[1]
  const file = createReadStream(path, { highWaterMark: CHUNK_BYTES })
  // Iterating over the bytes throws the pipeline's error.
  const bytes = decompress ? pipeline(file, decompress({ chunkSize: CHUNK_BYTES }), () => {}) : file
  return { bytes, progress: () => file.bytesRead / size }
}

export async function* readText(path: string, { encoding, notify }: Decoding): AsyncGenerator<TextChunk> {
  let decoder: Decoder | undefined =
    encoding === undefined ? undefined : (await import('./legacy-encodings.ts')).createDecoder(encoding)
  const { bytes, progress } = await openBytes(path)
  // While the text is ASCII, it is valid in every legacy encoding too.
  let canSwitch = encoding === undefined
  let isBetweenCharacters = false
  let lines = 1
  const decode = async (chunk?: Buffer): Promise<string> => {
    if (decoder === undefined) return ''
    try {
      return decoder.decode(chunk, { stream: chunk !== undefined })
    } catch {
      const { createDecoder, detectLegacyEncoding } = await import('./legacy-encodings.ts')
      const { candidates, isClear } = await detectLegacyEncoding((await openBytes(path)).bytes)
      const [best] = candidates
      if (!canSwitch || !isClear || best === undefined || decoder.encoding !== 'utf-8')
        throw invalidText(`${path}, line ${lines + linesBeforeError(decoder, chunk)}`, decoder, candidates)
      notify?.(path, `read as ${best.encoding} ("${best.example}"); --encoding overrides this`)
      decoder = createDecoder(best.encoding)
      return decode(chunk)
    }
  }
  for await (const chunk of bytes) {
    decoder ??= new TextDecoder(detectUnicode(chunk), { fatal: true })
    const isPlain = isAscii(chunk)
    // Copying ASCII is several times faster than the streaming decoder.
    const text: string = isBetweenCharacters && isPlain ? chunk.toString('latin1') : await decode(chunk)
    canSwitch &&= isPlain
    isBetweenCharacters = decoder.encoding === 'utf-8' && (chunk.at(-1) as number) < 0x80
    lines += countLineFeeds(text)
    yield { text, progress: progress() }
  }
  yield { text: await decode(), progress: 1 }
}

function linesBeforeError({ encoding }: Decoder, chunk: Buffer | undefined): number {
  const lenient = new TextDecoder(encoding).decode(chunk)
  // Search from index 3, because the chunk may start with the last bytes of a character from the previous chunk.
  return countLineFeeds(lenient.slice(0, Math.max(0, lenient.indexOf('\ufffd', 3))))
}

function invalidText(place: string, { encoding }: Decoder, candidates: readonly Candidate[]): Error {
  const options = candidates.map((one) => `--encoding ${one.encoding} ("${one.example}")`)
  const isCorrupt =
    options.length === 0 || candidates[0]?.encoding === encoding || encoding.startsWith('utf-16')
  return invalidInput(
    `${place}: the text is not valid ${encoding.toUpperCase()}`,
    isCorrupt
      ? 'Correct that line, or name another encoding with --encoding.'
      : `Save the file as UTF-8, or pass the option whose example reads correctly: ${options.join(', ')}.`,
  )
}

export function countLineFeeds(text: string): number {
  let count = 0
  for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) count++
  return count
}

/** Without a byte order mark, UTF-16 shows in the zero byte of its line feeds, or else of its first character. */
function detectUnicode(chunk: Buffer): string {
  const [first, second] = chunk
  if (first === 0xff && second === 0xfe) return 'utf-16le'
  if (first === 0xfe && second === 0xff) return 'utf-16be'
  const lineFeeds = chunk.includes(0) ? [...chunk.keys()].filter((at) => chunk[at] === 0x0a) : []
  const wide = lineFeeds.filter((at) => chunk[at ^ 1] === 0)
  if (2 * wide.length > lineFeeds.length) return (wide[0] as number) % 2 === 0 ? 'utf-16le' : 'utf-16be'
  if ((first === 0) === (second === 0)) return 'utf-8'
  return first === 0 ? 'utf-16be' : 'utf-16le'
}
