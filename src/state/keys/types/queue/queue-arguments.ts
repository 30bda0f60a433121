/** Argument parsers of the queue commands. */
import { type ByteString, bytesToBuffer } from '../../../../base/bytes.ts'
import { INVALID_CURSOR } from '../../errors.ts'
import { parseInteger } from '../../numbers/integers.ts'
import { type ErrorReply, error } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { fail } from '../aggregate/control-flow.ts'
import { BATCH_JOBS_MAX, JOB_DATA_BYTES_MAX, NAME_BYTES_MAX } from './queue-limits.ts'

export function bounded(what: string, text: ByteString | undefined, min: number, max: number): number {
  const value = parseInteger(text ?? '')
  if (typeof value === 'number' && value >= min && value <= max) return value
  return fail(error(`ERR ${what} must be an integer from ${min} to ${max}`))
}

/** Tokens and revisions are opaque to clients, so any other text is read as 0, which matches none. */
export function identifier(text: ByteString | undefined): number {
  const value = parseInteger(text ?? '')
  return typeof value === 'number' && value > 0 ? value : 0
}

export function checkedName(
  what: string,
  text: ByteString | undefined,
  bytesMax: number = NAME_BYTES_MAX,
): ByteString {
  if (text !== undefined && text !== '' && text.length <= bytesMax) return text
  return fail(error(`ERR ${what} must have 1 to ${bytesMax} bytes`))
}

export function checkJobCount(count: number): void {
  if (count > BATCH_JOBS_MAX) fail(error(`ERR a command can name at most ${BATCH_JOBS_MAX} jobs`))
}

export function refusalOfData({ limits }: KvTransaction, data: ByteString): ErrorReply | null {
  const bytesMax = Math.min(JOB_DATA_BYTES_MAX, limits.maxValueBytes)
  return data.length > bytesMax ? error(`ERR the data of a job is limited to ${bytesMax} bytes`) : null
}

/** A cursor is 0 at both ends, and otherwise the key of an index entry in hex. */
export function parseCursor(cursor: ByteString): ByteString {
  if (!/^[0-9a-f]{1,4096}$/.test(cursor)) fail(INVALID_CURSOR)
  return String.fromCharCode(...(cursor.match(/../g) ?? []).map((byte) => Number.parseInt(byte, 16)))
}

export function formatCursor(key: ByteString): ByteString {
  return bytesToBuffer(key).toString('hex')
}
