/**
 * Encodes a frame for the peer request that forwards it to the leader (docs/internals/formats/peer-frames.md).
 *
 * Failure model: `readFrame` throws `MalformedBytes`. It validates what the queue reads while it schedules the frames of all
 * callers. An invalid operation fails in the executor, which rejects only its own frame.
 */

import { type ByteReader, MalformedBytes } from '../../../base/byte-reader.ts'
import type { ByteWriter } from '../../../base/byte-writer.ts'
import {
  isCount,
  isString,
  listOf,
  nullable,
  objectWith,
  oneOf,
  tupleOf,
} from '../../../base/json/json-shape.ts'
import { SHARD_ID_BYTES } from '../../../base/shard.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { decodeValue, withEncoding } from '../../../state/tables/values/value-codec.ts'
import type { Frame } from './frame.ts'

const isObject = objectWith({})
const isFrame = objectWith({
  kind: oneOf(['write', 'unordered', 'ordered', 'calls']),
  catalogVersion: isCount,
  shards: listOf(
    objectWith({
      shard: (shard) => isString(shard) && shard.length === SHARD_ID_BYTES,
      revision: isString,
      givenKeys: listOf(Array.isArray),
      generatedKeys: listOf(Array.isArray),
      receipts: listOf(objectWith({ id: isString })),
    }),
  ),
  members: listOf(objectWith({ statements: listOf(objectWith({ operations: listOf(isObject) })) })),
  keys: nullable(
    objectWith({
      slots: listOf(isCount),
      checks: listOf(tupleOf(isCount, isObject)),
      commands: listOf(objectWith({ args: listOf(isString), database: isCount, member: isCount })),
      jobs: listOf(isObject),
      tag: nullable(isObject),
    }),
  ),
  bytes: Number.isFinite,
})

export function writeFrame(frame: Frame, writer: ByteWriter): void {
  withEncoding(frame, (bytes, length) => writer.bytes(bytes.subarray(0, length)))
}

export function readFrame(reader: ByteReader): Frame {
  try {
    const frame = decodeValue(reader.bytes())
    if (isFrame(frame)) return frame as Frame
  } catch (error) {
    if (!(error instanceof RequestError)) throw error
  }
  throw new MalformedBytes('a forwarded frame is invalid')
}
