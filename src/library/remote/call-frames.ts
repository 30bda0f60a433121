/**
 * `connect()` uses the Redis port, which carries only commands of byte strings with a limited length. So a library call
 * travels as one HOLDFAST.CALL command, with its encoded arguments split into chunks. This module builds that command and
 * interprets its reply (docs/internals/formats/library-calls.md).
 */
import { invalidArgument } from '../../api/arguments.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import { errorOf } from '../../api/reply-error.ts'
import { CALL_BYTES_MAX, type Outcome } from '../../api/wire/protocol.ts'
import type { ByteString } from '../../base/bytes.ts'
import { hasReason } from '../../base/errors/reasons.ts'
import { hasMarker } from '../../base/errors/reply-markers.ts'
import { CALL_VERSION } from '../../base/version.ts'
import { FailoverError } from '../../client/failover-error.ts'
import type { RequestId } from '../../client/request-ids.ts'
import { ReplyError } from '../../client/resp-connection.ts'
import { isRespError, type RespError, type RespReply } from '../../client/resp-parser.ts'
import { RequestError } from '../../state/tables/refusals/request-error.ts'
import { decodeByteString, withEncoding } from '../../state/tables/values/value-codec.ts'

/** The maximum size of one chunk of a call. It equals the lowest allowed value of `proto-max-bulk-len`. */
export const CHUNK_BYTES = 1024 * 1024

export type EncodedCall = {
  readonly operation: string
  readonly database: ByteString
  readonly chunks: readonly ByteString[]
  readonly bytes: number
  /** The call fails if its connection closes, because it is not safe to repeat. */
  readonly isUnsafe?: boolean
}

export function encodeCall(operation: string, database: ByteString, args: readonly unknown[]): EncodedCall {
  return withEncoding(args, (encoded, bytes) => {
    if (bytes > CALL_BYTES_MAX)
      throw invalidArgument(
        `a call has at most ${CALL_BYTES_MAX} bytes, but this one has ${bytes}; split it`,
        { kind: 'requestTooLarge' },
      )
    const chunks = [encoded.latin1Slice(0, Math.min(bytes, CHUNK_BYTES))]
    for (let at = CHUNK_BYTES; at < bytes; at += CHUNK_BYTES)
      chunks.push(encoded.latin1Slice(at, Math.min(bytes, at + CHUNK_BYTES)))
    return { operation, database, chunks, bytes }
  })
}

/** Builds a message that the connection handles itself, such as `ping`. Some take a duration. */
export function controlCall(operation: string, durationMs?: number): EncodedCall {
  return { operation, database: '', chunks: durationMs === undefined ? [] : [String(durationMs)], bytes: 0 }
}

export function callWords(id: number, call: EncodedCall, requestId: RequestId | null = null): ByteString[] {
  const words = [
    'holdfast.call',
    CALL_VERSION,
    String(id),
    call.operation,
    call.database,
    requestId?.text() ?? '',
  ]
  return words.concat(call.chunks)
}

export function decodeOutcome(reply: RespReply): Outcome {
  const encoded: unknown = Array.isArray(reply) ? reply[1] : undefined
  const outcome = typeof encoded === 'string' ? decodeByteString(encoded) : null
  if (!Array.isArray(outcome)) throw new Error('the reply to HOLDFAST.CALL is malformed')
  return outcome as unknown as Outcome
}

/** The Redis error with which a node has answered a call, or the only member of a frame. */
export function errorReplyIn({ 0: verdict, 1: result }: Outcome): RespError | null {
  const reply =
    (result as { readonly answers?: readonly (readonly unknown[])[] } | null)?.answers?.[0]?.[1] ?? result
  return verdict === 'answered' && isRespError(reply) ? reply : null
}

/** Whether a node refused this attempt of a write, because the date of its request ID is far from the node's own clock. */
export function isSessionExpired(outcome: Outcome): boolean {
  // A frame reports the refusal as an unknown outcome (server/tables/frames/send-atomic.ts).
  if (outcome[0] === 'unknown') return hasReason(outcome[1], 'sessionExpired')
  return isRespError(outcome[1]) && hasMarker(outcome[1].text, 'sessionUnknown')
}

const FAILOVER_HINTS: Readonly<Record<string, string>> = {
  deadlineExceeded: 'Nothing was changed. Check that the nodes run and can be reached, then retry.',
  outcomeUnknown: 'Read the data to find out, or repeat the call if applying it twice is harmless.',
}

/** Converts the error of a connection or of the failover, because the library rejects only with a `HoldfastError`. */
export function toHoldfastError(error: unknown): HoldfastError {
  if (error instanceof HoldfastError) return error
  if (error instanceof RequestError) return new HoldfastError({ code: error.kind, message: error.message })
  if (error instanceof ReplyError) return errorOf({ kind: 'error', text: error.message })
  const code = error instanceof FailoverError ? error.code : 'connectionFailed'
  return new HoldfastError(
    { code, message: (error as Error).message, hint: FAILOVER_HINTS[code] },
    { cause: error },
  )
}
