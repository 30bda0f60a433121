/** HOLDFAST.CALL carries the operations of the library's `connect()` (docs/internals/formats/library-calls.md). */
import { type ByteString, bytesToUtf8 } from '../../base/bytes.ts'
import { MARKERS } from '../../base/errors/reply-markers.ts'
import { CALL_VERSION } from '../../base/version.ts'
import type { DedupTag } from '../../state/keys/command.ts'
import { type ErrorReply, error } from '../../state/keys/reply.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'
import { parseTag } from './holdfast-once.ts'

const HEADER_WORDS = 6
/** The versions of earlier releases. Their libraries get an error that makes them try another node. */
const EARLIER_VERSIONS: readonly string[] = ['1', '2']

export const HOLDFAST_CALL: RedisCommandSpec = {
  info: describeCommand({
    name: 'holdfast.call',
    arity: -HEADER_WORDS,
    flags: ['noscript', 'no_multi'],
    categories: [],
    summary: "Executes an operation of the library's connect().",
    since: '0.4.0',
    complexity: 'Depends on the operation.',
  }),
  run: 'call',
}

export type ParsedCall = {
  readonly kind: 'call'
  /** The sender is `connect()` or the CLI of an earlier release, whose calls this node does not serve. */
  readonly isOutdated: boolean
  /** The call ID. If it is 0, the reply is sent in request order; otherwise it is sent as soon as the call ends. */
  readonly id: number
  readonly operation: string
  readonly database: string
  readonly requestId: DedupTag | null
  /** The encoded arguments. */
  readonly chunks: readonly ByteString[]
  /** The total length of `chunks`. */
  readonly bytes: number
}

const ID = /^(?:0|[1-9]\d{0,14})$/
const NON_ASCII = /[\x80-\xff]/
const BAD_VERSION = error(`${MARKERS.otherCallVersion}${CALL_VERSION} of HOLDFAST.CALL`)
const BAD_ID = error('ERR the call ID must be a non-negative integer')
const BAD_REQUEST_ID = error('ERR the request ID must be empty, or have four parts')

const DURATION_MS = { min: 10, max: 60_000 }

/** Parses the argument of `ping` or `report`, a decimal number of milliseconds. Any other text counts as the minimum. */
export function parseDurationMs(text: ByteString | undefined): number {
  return Math.min(DURATION_MS.max, Math.max(DURATION_MS.min, Math.ceil(Number(text)) || 0))
}

/** HOLDFAST.CALL version id operation database request-id [chunk ...] */
export function parseCall(words: readonly ByteString[]): ParsedCall | ErrorReply {
  const { 1: version = '', 2: id = '', 3: operation = '', 4: database = '', 5: tag = '' } = words
  if (version !== CALL_VERSION && !EARLIER_VERSIONS.includes(version)) return BAD_VERSION
  if (!ID.test(id)) return BAD_ID
  const parts = tag === '' ? null : tag.split(' ', 5)
  if (parts !== null && parts.length !== 4) return BAD_REQUEST_ID
  const requestId = parts === null ? null : parseTag(parts, 0)
  if (requestId !== null && 'kind' in requestId) return requestId
  const chunks = words.slice(HEADER_WORDS)
  let bytes = 0
  for (let at = HEADER_WORDS; at < words.length; at++) bytes += (words[at] as ByteString).length
  // `holdfast/client` sends these two messages with version 1, so that it works with the nodes of every release.
  const isHealthCheck = version === '1' && (operation === 'report' || (operation === 'ping' && id !== '0'))
  return {
    kind: 'call',
    isOutdated: version !== CALL_VERSION && !isHealthCheck,
    id: Number(id),
    operation,
    database: NON_ASCII.test(database) ? bytesToUtf8(database) : database,
    requestId,
    chunks,
    bytes,
  }
}
