/**
 * Decompresses and decodes a text file as a stream. The encoding is that of the byte order mark, else that of `--encoding`,
 * else UTF-8. Invalid text is reported by line.
 */
import { type Buffer, isAscii } from 'node:buffer'
import { createReadStream } from 'node:fs'
import { open, stat } from 'node:fs/promises'
import { pipeline } from 'node:stream'
import { createGunzip, createZstdDecompress } from 'node:zlib'
// Node's own decoder misreads the Windows extension of EUC-KR and the Hong Kong extension of Big5 without an error.
import { getBOMEncoding, normalizeEncoding, TextDecoder } from '@exodus/bytes/encoding.js'
import { invalidInput } from '../source.ts'
import type { Decoding } from './reader.ts'

const CHUNK_BYTES = 96 * 1024
const DECOMPRESSORS = [
  ['\x1f\x8b', createGunzip],
  ['\x28\xb5\x2f\xfd', createZstdDecompress],
] as const
/** Windows and Python use these names, which the Encoding Standard lacks. */
const CODE_PAGES = new Map([
  ['cp874', 'windows-874'],
  ['cp932', 'shift_jis'],
  ['cp936', 'gbk'],
  ['cp949', 'euc-kr'],
  ['cp950', 'big5'],
])
const ENCODING_EXAMPLES = 'windows-1252, windows-1251, gbk, big5, shift_jis, euc-kr or utf-16le'
/** UTF-16 without a byte order mark can be valid UTF-8. It then has a NUL in its first line, or at the start of a line. */
const WIDE_TEXT = /^[^\n]*\0|\n\0/
export const ROW_CHARS_MAX = 16 * 1024 * 1024
/** The limit for a row of CSV or JSON Lines, which holds the largest values with their escapes. */
export const LINE_CHARS_MAX = 128 * 1024 * 1024

type Decoder = InstanceType<typeof TextDecoder>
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

export async function* readText(path: string, { encoding, isExport }: Decoding): AsyncGenerator<TextChunk> {
  const named = encoding === undefined ? undefined : parseEncoding(encoding)
  const { bytes, progress } = await openBytes(path)
  let decoder: Decoder | undefined
  let isBetweenCharacters = false
  let lines = 1
  const decode = (chunk?: Buffer): string => {
    if (decoder === undefined) return ''
    try {
      return decoder.decode(chunk, { stream: chunk !== undefined })
    } catch {
      throw invalidInput(
        `${path}, line ${lines + linesBeforeError(decoder, chunk)}: the text is not valid ${decoder.encoding.toUpperCase()}`,
        `Correct that line, or name the file's encoding with --encoding, such as ${ENCODING_EXAMPLES}.`,
      )
    }
  }
  for await (const chunk of bytes) {
    const isFirst = decoder === undefined
    decoder ??= new TextDecoder(getBOMEncoding(chunk) ?? named ?? 'utf-8', { fatal: true })
    // Copying ASCII is several times faster than the streaming decoder.
    const text: string = isBetweenCharacters && isAscii(chunk) ? chunk.toString('latin1') : decode(chunk)
    if (isFirst && named !== 'utf-8' && isExport !== true && WIDE_TEXT.test(text))
      throw invalidInput(
        `${path} has NUL bytes, like UTF-16 without a byte order mark`,
        'Pass --encoding utf-16le or --encoding utf-16be, or save the file as UTF-8. If the NUL bytes are data, pass --encoding utf-8.',
      )
    isBetweenCharacters = decoder.encoding === 'utf-8' && (chunk.at(-1) as number) < 0x80
    lines += countLineFeeds(text)
    yield { text, progress: progress() }
  }
  yield { text: decode(), progress: 1 }
}

function parseEncoding(label: string): string {
  const name = normalizeEncoding(CODE_PAGES.get(label.toLowerCase()) ?? label)
  // The standard maps the labels of the encodings that it does not support to "replacement".
  if (name !== null && name !== 'replacement') return name
  throw invalidInput(`--encoding ${label} is unknown`, `Use a label such as utf-8, ${ENCODING_EXAMPLES}.`)
}

function linesBeforeError({ encoding }: Decoder, chunk: Buffer | undefined): number {
  const lenient = new TextDecoder(encoding).decode(chunk)
  // Search from index 3, because the chunk may start with the last bytes of a character from the previous chunk.
  return countLineFeeds(lenient.slice(0, Math.max(0, lenient.indexOf('\ufffd', 3))))
}

export function countLineFeeds(text: string): number {
  let count = 0
  for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) count++
  return count
}
