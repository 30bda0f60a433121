/** Reads a length-prefixed JSON text of a peer message or a log entry. Invalid input throws `MalformedBytes`. */
import { type ByteReader, MalformedBytes } from '../byte-reader.ts'
import { bytesToUtf8 } from '../bytes.ts'
import type { Shape } from './json-shape.ts'
import { fromWideJson } from './wide-json.ts'

export function readJson(reader: ByteReader, shape?: Shape): unknown {
  const text = bytesToUtf8(reader.byteString())
  let value: unknown
  try {
    value = fromWideJson(text)
  } catch (error) {
    throw new MalformedBytes(`not JSON: ${String(error)}`)
  }
  if (shape?.(value) === false) throw new MalformedBytes('JSON with a missing or invalid member')
  return value
}
