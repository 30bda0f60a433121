/** Decodes a text file as a stream: gzip, Zstandard, byte order marks and UTF-16 are recognised, and invalid UTF-8 is reported by line. */
import { type Buffer, isAscii } from 'node:buffer'
import { createReadStream } from 'node:fs'
import { open, stat } from 'node:fs/promises'
import { pipeline } from 'node:stream'
import { createGunzip, createZstdDecompress } from 'node:zlib'
import { invalidInput } from '../source.ts'

const CHUNK_BYTES = 96 * 1024
const DECOMPRESSORS = [
  ['\x1f\x8b', createGunzip],
  ['\x28\xb5\x2f\xfd', createZstdDecompress],
] as const
export const ROW_CHARS_MAX = 16 * 1024 * 1024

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

export async function* readText(path: string, encoding: string | undefined): AsyncGenerator<TextChunk> {
  const { size } = await stat(path)
  const magic = await readMagic(path)
  const decompress = DECOMPRESSORS.find(([start]) => magic.startsWith(start))?.[1]
  const file = createReadStream(path, { highWaterMark: CHUNK_BYTES })
  // The iteration below receives the pipeline's error.
  const bytes = decompress ? pipeline(file, decompress({ chunkSize: CHUNK_BYTES }), () => {}) : file
  let isBetweenCharacters = false
  let decoder: InstanceType<typeof TextDecoder> | undefined
  let lines = 1
  const decode = (chunk?: Buffer): string => {
    try {
      return decoder?.decode(chunk, { stream: chunk !== undefined }) ?? ''
    } catch {
      // Search from index 3, because the chunk may start with the last bytes of a character from the previous chunk.
      const lenient = new TextDecoder(decoder?.encoding).decode(chunk)
      const line = lines + countLineFeeds(lenient.slice(0, Math.max(0, lenient.indexOf('\ufffd', 3))))
      throw invalidInput(
        `${path}, line ${line}: the text is not valid ${decoder?.encoding.toUpperCase()}`,
        'Name the encoding, for example --encoding windows-1252, or save the file as UTF-8.',
      )
    }
  }
  for await (const chunk of bytes as AsyncIterable<Buffer>) {
    decoder ??= makeDecoder(encoding ?? detectEncoding(chunk))
    // Copying ASCII is several times faster than the streaming decoder.
    const text: string = isBetweenCharacters && isAscii(chunk) ? chunk.toString('latin1') : decode(chunk)
    isBetweenCharacters = decoder.encoding === 'utf-8' && (chunk.at(-1) as number) < 0x80
    lines += countLineFeeds(text)
    yield { text, progress: file.bytesRead / size }
  }
  yield { text: decode(), progress: 1 }
}

export function countLineFeeds(text: string): number {
  let count = 0
  for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) count++
  return count
}

function detectEncoding([first, second]: Buffer): string {
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return 'utf-16le'
  return (first === 0xfe && second === 0xff) || (first === 0 && second !== 0) ? 'utf-16be' : 'utf-8'
}

function makeDecoder(encoding: string): InstanceType<typeof TextDecoder> {
  try {
    return new TextDecoder(encoding, { fatal: true })
  } catch {
    throw invalidInput(
      `--encoding ${encoding} is unknown`,
      'Use a label such as utf-8, utf-16le or windows-1252.',
    )
  }
}
