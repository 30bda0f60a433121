/** The elements of a sorted set: 8 bytes that sort as the score does, then the member. */
import type { ByteString } from '../../../../base/bytes.ts'
import { readU32, u32Bytes } from '../../record-keys.ts'
import type { Reply } from '../../reply.ts'
import { doubleReply } from '../aggregate/doubles.ts'

export const SCORE_BYTES = 8
const SIGN = 0x8000_0000
const scratch = new DataView(new ArrayBuffer(SCORE_BYTES))

/** IEEE 754, big-endian, with the sign bit flipped for positive numbers and all bits for negative ones. -0 becomes 0. */
export function scoreBytes(score: number): ByteString {
  scratch.setFloat64(0, score + 0)
  const [high, low] = [scratch.getUint32(0), scratch.getUint32(4)]
  return score < 0 ? u32Bytes(~high >>> 0) + u32Bytes(~low >>> 0) : u32Bytes(high + SIGN) + u32Bytes(low)
}

/** The lowest key above all elements with this score. */
export function afterScore(score: number): ByteString {
  const bytes = scoreBytes(score)
  let last = SCORE_BYTES - 1
  while (bytes.charCodeAt(last) === 0xff) last--
  return bytes.slice(0, last) + String.fromCharCode(bytes.charCodeAt(last) + 1)
}

export function scoreOf(element: ByteString): number {
  const [high, low] = [readU32(element, 0), readU32(element, 4)]
  scratch.setUint32(0, high >= SIGN ? high - SIGN : ~high)
  scratch.setUint32(4, high >= SIGN ? low : ~low)
  return scratch.getFloat64(0)
}

export function scorePart(element: ByteString): ByteString {
  return element.slice(0, SCORE_BYTES)
}

export function memberPart(element: ByteString): ByteString {
  return element.slice(SCORE_BYTES)
}

export function scoredPair(element: ByteString): readonly [Reply, Reply] {
  return [memberPart(element), doubleReply(scoreOf(element))]
}

export function elementsReply(elements: readonly ByteString[], withScores: boolean): Reply {
  return withScores ? { kind: 'pairs', entries: elements.map(scoredPair) } : elements.map(memberPart)
}
