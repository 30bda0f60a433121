/** Bounds on the work that one aggregate command does without yielding to the event loop. */
import type { ByteString } from '../../../../base/bytes.ts'
import { COMMAND_READ_BYTES_MAX } from '../../../../base/machine.ts'
import { STRING_TOO_LONG } from '../../errors.ts'
import { error, type Reply } from '../../reply.ts'
import { replyBytes } from '../../reply-size.ts'
import type { KvTransaction } from '../../transaction.ts'
import { fail } from './control-flow.ts'

/** The maximum number of elements that a command may load, copy or remove individually. */
export const ELEMENTS_MAX = 250_000
/** The maximum number of elements that a search may examine. */
const SEARCHED_MAX = 4_000_000
/** The maximum number of member lookups in an intersection or a difference. */
const LOOKUPS_MAX = 1_000_000

const TOO_MANY_ELEMENTS = error(
  `ERR the command would process more than ${ELEMENTS_MAX} elements at once; nothing was changed. ` +
    'Work on smaller ranges',
)
const SEARCH_TOO_LONG = error(
  `ERR the command would search more than ${SEARCHED_MAX} elements; nothing was changed`,
)

const TOO_MANY_LOOKUPS = error(
  `ERR the command would look up more than ${LOOKUPS_MAX} members; nothing was changed. Name fewer keys`,
)
const REPLY_TOO_LARGE = error(
  `ERR the reply would exceed ${COMMAND_READ_BYTES_MAX} bytes; nothing was changed. Ask for fewer elements`,
)

export function checkLookupCount(count: number): void {
  if (count > LOOKUPS_MAX) fail(TOO_MANY_LOOKUPS)
}

/** Enforces the size limit on a reply that can repeat an element. The read limit bounds all other replies. */
export function withinReplyLimit<Result extends Reply>(reply: Result): Result {
  return replyBytes(reply) > COMMAND_READ_BYTES_MAX ? fail(REPLY_TOO_LARGE) : reply
}

export function checkElementCount(count: number): void {
  if (count > ELEMENTS_MAX) fail(TOO_MANY_ELEMENTS)
}

export function checkSearchLength(count: number): void {
  if (count >= SEARCHED_MAX) fail(SEARCH_TOO_LONG)
}

export function checkValueSize(transaction: KvTransaction, value: ByteString): void {
  if (value.length > transaction.limits.maxValueBytes) fail(STRING_TOO_LONG)
}
