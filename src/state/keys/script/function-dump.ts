/**
 * The payload of FUNCTION DUMP and FUNCTION RESTORE, in Redis' format.
 *
 *   payload := (0xf5 source:string)* version:u16-little-endian crc64:8
 */
import { MalformedBytes } from '../../../base/byte-reader.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { crc64 } from '../dump/crc64.ts'
import { RDB_VERSION } from '../dump/dump-writer.ts'
import { RdbInput } from '../dump/rdb-input.ts'
import { u32Bytes } from '../record-keys.ts'
import { type ErrorReply, error } from '../reply.ts'

const FUNCTION_OPCODE = '\xf5'
const PRERELEASE_OPCODE = '\xf6'
const LENGTH_32 = '\x80'
const FOOTER_BYTES = 10
/** The maximum number of libraries in a payload, which is more than the function index can hold. */
const LIBRARIES_MAX = 65_536
const TOO_LARGE = error('ERR the libraries in the payload exceed the size limit')
const BAD_PAYLOAD = error('ERR DUMP payload version or checksum are wrong')
const BAD_LIBRARY = error('ERR Failed loading library payload')
const PRERELEASE_FORMAT = error('ERR Pre-GA function format not supported')
const NOT_A_FUNCTION = error('ERR given type is not a function')

export function dumpFunctions(sources: readonly ByteString[]): ByteString {
  const libraries = sources.map((source) => FUNCTION_OPCODE + LENGTH_32 + u32Bytes(source.length) + source)
  const body = libraries.join('') + String.fromCharCode(RDB_VERSION & 0xff, RDB_VERSION >>> 8)
  return body + crc64(body)
}

export function readFunctionDump(payload: ByteString, sourceBytesMax: number): ByteString[] | ErrorReply {
  // The RDB version is not checked: libraries have had one encoding since Redis 7.0.
  if (payload.length < FOOTER_BYTES || crc64(payload.slice(0, -8)) !== payload.slice(-8)) return BAD_PAYLOAD
  // One input for all libraries, so that the limit on decompressed bytes applies to their sum.
  const input = new RdbInput(payload.slice(0, -FOOTER_BYTES), sourceBytesMax, LIBRARIES_MAX)
  const sources: ByteString[] = []
  try {
    while (!input.isAtEnd) {
      const opcode = input.take(1)
      if (opcode !== FUNCTION_OPCODE) return opcode === PRERELEASE_OPCODE ? PRERELEASE_FORMAT : NOT_A_FUNCTION
      input.countElements(1)
      sources.push(input.string())
    }
  } catch (thrown) {
    if (!(thrown instanceof MalformedBytes)) throw thrown
    return input.exceeded === null ? BAD_LIBRARY : TOO_LARGE
  }
  return sources
}
