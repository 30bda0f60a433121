/** Fuzzes the RESP request parser: chunking changes nothing, limits hold, and parsed requests round-trip. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type { SimRandom } from '../../../sim/world/random.ts'
import type { ByteString } from '../../../src/base/bytes.ts'
import { makeKnownNames } from '../../../src/redis/resp/known-names.ts'
import {
  createRespParser,
  MAX_ARGUMENTS_RESTRICTED,
  MAX_BULK_BYTES,
  MAX_BULK_BYTES_RESTRICTED,
  MAX_LINE_BYTES,
  MAX_REQUEST_BYTES_RESTRICTED,
} from '../../../src/redis/resp/resp-parser.ts'
import { GENERATORS, randomCall } from '../../compatibility/differential/random-commands.ts'
import { encodeRequest } from '../../compatibility/differential/resp-request.ts'
import type { Format } from './fuzzer.ts'
import { randomChunks, several } from './mutator.ts'

type Parsed = { readonly requests: readonly ByteString[][]; readonly failure: ByteString | null }

const KNOWN_NAMES = makeKnownNames(Object.keys(GENERATORS))
const DICTIONARY: readonly ByteString[] = [
  ...['*', '$', '\r', '\n', '\r\n', '-', '+', '0', '-1', ' ', '"', "'", '\\', '\\x', '*0\r\n', '$0\r\n\r\n'],
  ...[2 ** 20, 2 ** 20 + 1, MAX_BULK_BYTES, MAX_BULK_BYTES + 1, 2 ** 32, 2n ** 63n].map(String),
]

function parse(chunks: readonly ByteString[], isRestricted: boolean, random: SimRandom | null): Parsed {
  const parser = createRespParser({ maxBulkBytes: MAX_BULK_BYTES }, random === null ? new Map() : KNOWN_NAMES)
  parser.isRestricted = isRestricted
  const requests: ByteString[][] = []
  let receivedBytes = 0
  for (const [at, chunk] of chunks.entries()) {
    parser.append(Buffer.from(chunk, 'latin1'))
    receivedBytes += chunk.length
    // Sometimes append the next chunk without parsing requests first, as a paused connection does.
    if (at < chunks.length - 1 && random?.chance(0.2)) continue
    for (let request = parser.next(); request !== null; request = parser.next()) requests.push(request)
    const limit = isRestricted ? MAX_REQUEST_BYTES_RESTRICTED + MAX_LINE_BYTES + 1 : receivedBytes
    assert(parser.heldBytes >= 0 && parser.heldBytes <= Math.min(limit, receivedBytes), 'held bytes')
  }
  return { requests, failure: parser.failure }
}

function check(input: ByteString, random: SimRandom, isRestricted: boolean): boolean {
  const whole = parse([input], isRestricted, null)
  assert.deepEqual(parse(randomChunks(random, input), isRestricted, random), whole)
  assert(whole.failure === null || whole.failure.startsWith('ERR Protocol error: '))
  assert(whole.requests.every((args) => args.length > 0))
  assert(whole.requests.flat().join('').length <= input.length, 'more output than input')
  assert.deepEqual(parse([whole.requests.map(encodeRequest).join('')], false, null).requests, whole.requests)
  return whole.failure === null && whole.requests.length > 0
}

function encodeInline(random: SimRandom, args: readonly ByteString[]): ByteString {
  const escape = (byte: string): string => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`
  const quote = (arg: ByteString): ByteString =>
    /^\w+$/.test(arg) ? random.pick([arg, `'${arg}'`]) : `"${arg.slice(0, 200).replaceAll(/\W/g, escape)}"`
  return args.map(quote).join(' ') + random.pick(['\r\n', '\n'])
}

function restrictedCall(random: SimRandom): readonly ByteString[] {
  if (random.chance(0.05))
    return several(random, 1, 4, () => 'x'.repeat(MAX_BULK_BYTES_RESTRICTED - random.below(2)))
  const args = randomCall(random).slice(0, MAX_ARGUMENTS_RESTRICTED)
  return args.map((arg) => arg.slice(0, 1_000))
}

export const RESP_FORMATS: readonly Format[] = [
  {
    name: 'arrays',
    input: (random, mutate) =>
      mutate.bytes(several(random, 1, 4, () => encodeRequest(randomCall(random))).join(''), DICTIONARY),
    check: (input, random) => check(input, random, false),
  },
  {
    name: 'inline requests',
    input: (random, mutate) =>
      mutate.bytes(
        several(random, 1, 3, () => encodeInline(random, randomCall(random))).join(''),
        DICTIONARY,
      ),
    check: (input, random) => check(input, random, false),
  },
  {
    name: 'before authentication',
    input: (random, mutate) =>
      mutate.bytes(several(random, 1, 3, () => encodeRequest(restrictedCall(random))).join(''), DICTIONARY),
    check: (input, random) => check(input, random, true),
  },
]
