/**
 * Encodes commands forwarded to another node, and their outcomes (request kind `forward`).
 *
 *   request  = group varint, isWrite u8, term varint, count varint,
 *              count × command in the machine's encoding,
 *              for reads: count × lane varint (0: none), which releases before 0.5 omit and ignore
 *   response = term varint, leader varint (0: unknown), both as currently known to the responder,
 *              then count × outcome in the order of the request
 *   outcome  = 0, reply in the machine's encoding | 1 not leader | 2 not committed | 3 unknown
 *            | 4 overloaded | 5 unhealthy, reason bytes | 6 reply too large
 *
 * A reason that starts with `diskFull` or `memoryExhausted` carries that error (`SHORTAGE`). A release that does not know the
 * prefix shows it as text.
 *
 * A response is limited to about `RESPONSE_BYTES_MAX`. Replies beyond that are sent as `unknown`, and the
 * sender retries.
 */

import { type ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import { bytesToUtf8, utf8ToBytes } from '../../base/bytes.ts'
import { storageError } from '../../base/errors/errors.ts'
import { type GroupId, makeReplicaId, type ReplicaId } from '../../base/ids.ts'
import type { Machine } from '../../base/machine.ts'
import { readGroupId } from '../../base/read-group-id.ts'
import { unreachable } from '../../base/unreachable.ts'
import type { Failure } from '../../replica/common/outcome.ts'
import { FRAME_BYTES_MAX } from '../../replica/transport/frame.ts'

export type ForwardHeader = {
  readonly group: GroupId
  readonly isWrite: boolean
  /** A leader of a different term rejects writes. No leader has term 0, so a request with term 0 only discovers the leader. */
  readonly term: number
}

export type Answer<Reply> =
  { readonly kind: 'reply'; readonly reply: Reply } | { readonly kind: 'replyTooLarge' } | Failure

export type Answers<Reply> = {
  readonly term: number
  readonly leader: ReplicaId | null
  readonly answers: readonly Answer<Reply>[]
}

export const RESPONSE_BYTES_MAX = 16 * 1024 * 1024
/** A single reply may be larger, up to the frame limit. */
const REPLY_BYTES_MAX = FRAME_BYTES_MAX - RESPONSE_BYTES_MAX - 1024 * 1024

const SHORTAGE = /^(diskFull|memoryExhausted)(?: \((final|waiting)\))?: (.*?)(?:; hint: (.*))?$/s

const REPLY = 0
const NOT_LEADER = 1
const NOT_COMMITTED = 2
const UNKNOWN = 3
const OVERLOADED = 4
const UNHEALTHY = 5
const REPLY_TOO_LARGE = 6

export function writeRequestHeader(writer: ByteWriter, header: ForwardHeader, count: number): void {
  writer.varint(header.group)
  writer.u8(header.isWrite ? 1 : 0)
  writer.varint(header.term)
  writer.varint(count)
}

export function readRequestHeader(reader: ByteReader): {
  readonly header: ForwardHeader
  readonly count: number
} {
  const group = readGroupId(reader)
  const isWrite = reader.u8() === 1
  const term = reader.varint()
  return { header: { group, isWrite, term }, count: reader.varint() }
}

export function writeAnswers<Reply>(
  writer: ByteWriter,
  term: number,
  leader: ReplicaId | null,
  answers: readonly Answer<Reply>[],
  encodeReply: (reply: Reply, writer: ByteWriter) => void,
): void {
  writer.varint(term)
  writer.varint(leader ?? 0)
  const start = writer.length
  for (const answer of answers) {
    const isFull = writer.length - start > RESPONSE_BYTES_MAX
    if (answer.kind === 'reply' && !isFull) writeReply(writer, answer.reply, encodeReply)
    else writer.u8(answer.kind === 'reply' ? UNKNOWN : codeOf(answer))
    if (answer.kind === 'unhealthy') writer.byteString(utf8ToBytes(formatReason(answer)))
  }
}

function writeReply<Reply>(
  writer: ByteWriter,
  reply: Reply,
  encodeReply: (reply: Reply, writer: ByteWriter) => void,
): void {
  const at = writer.length
  writer.u8(REPLY)
  encodeReply(reply, writer)
  if (writer.length - at <= REPLY_BYTES_MAX) return
  writer.truncate(at)
  writer.u8(REPLY_TOO_LARGE)
}

function codeOf(failure: Failure | { readonly kind: 'replyTooLarge' }): number {
  switch (failure.kind) {
    case 'notLeader':
      return NOT_LEADER
    case 'notCommitted':
      return NOT_COMMITTED
    case 'unknown':
      return UNKNOWN
    case 'overloaded':
      return OVERLOADED
    case 'unhealthy':
      return UNHEALTHY
    case 'replyTooLarge':
      return REPLY_TOO_LARGE
    default:
      return unreachable(failure)
  }
}

/** Reads exactly `count` answers, or throws MalformedBytes. */
export function readAnswers<Reply>(
  reader: ByteReader,
  count: number,
  decodeReply: (reader: ByteReader) => Reply,
): Answers<Reply> {
  const term = reader.varint()
  const leaderNumber = reader.varint()
  const leader = leaderNumber === 0 ? null : makeReplicaId(leaderNumber)
  const answers: Answer<Reply>[] = []
  while (answers.length < count) answers.push(readAnswer(reader, leader, decodeReply))
  reader.expectEnd()
  return { term, leader, answers }
}

function readAnswer<Reply>(
  reader: ByteReader,
  leader: ReplicaId | null,
  decodeReply: (reader: ByteReader) => Reply,
): Answer<Reply> {
  const code = reader.u8()
  switch (code) {
    case REPLY:
      return { kind: 'reply', reply: decodeReply(reader) }
    case NOT_LEADER:
      return { kind: 'notLeader', leader }
    case NOT_COMMITTED:
      return { kind: 'notCommitted' }
    case UNKNOWN:
      return { kind: 'unknown' }
    case OVERLOADED:
      return { kind: 'overloaded' }
    case UNHEALTHY:
      return parseReason(bytesToUtf8(reader.byteString()))
    case REPLY_TOO_LARGE:
      return { kind: 'replyTooLarge' }
    default:
      throw new MalformedBytes(`unknown outcome ${code}`)
  }
}

function formatReason({ reason, error, isFinal }: Failure & { readonly kind: 'unhealthy' }): string {
  if (error?.name !== 'diskFull' && error?.name !== 'memoryExhausted') return reason
  const state = isFinal === undefined ? '' : ` (${isFinal ? 'final' : 'waiting'})`
  return `${error.name}${state}: ${reason}${error.name === 'diskFull' ? '' : `; hint: ${error.hint}`}`
}

function parseReason(text: string): Failure {
  const [, name, final, reason, hint] = SHORTAGE.exec(text) ?? []
  if (reason === undefined) return { kind: 'unhealthy', reason: text }
  const error = storageError(name as 'diskFull' | 'memoryExhausted', {
    message: `on the leader: ${reason}`,
    ...(hint && { hint }),
  })
  return { kind: 'unhealthy', reason, error, ...(final === undefined ? {} : { isFinal: final === 'final' }) }
}

/** A state machine and its reply codec, which are needed to forward commands to another node. */
export type MachineCodec<Command, Reply> = {
  readonly machine: Machine<Command, Reply>
  readonly encodeReply: (reply: Reply, writer: ByteWriter) => void
  readonly decodeReply: (reader: ByteReader) => Reply
}
