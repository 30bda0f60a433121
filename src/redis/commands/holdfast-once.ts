/**
 * HOLDFAST.ONCE session started-ms sequence lowest command [argument ...]: runs a write or EXEC under a client's own
 * replicated session, so that a retry through any node returns the first reply instead of executing again.
 */
import { Buffer } from 'node:buffer'
import type { ByteString } from '../../base/bytes.ts'
import type { DedupTag } from '../../state/keys/command.ts'
import { type ErrorReply, error } from '../../state/keys/reply.ts'
import { isAboutAllKeys } from '../../state/keys/slots/command-slots.ts'
import type { CommandTable, TableEntry } from '../command-table.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

export const ONCE_PREFIX_WORDS = 5

export const HOLDFAST_ONCE: RedisCommandSpec = {
  info: describeCommand({
    name: 'holdfast.once',
    arity: -(ONCE_PREFIX_WORDS + 1),
    flags: ['write', 'noscript'],
    categories: [],
    summary: 'Executes a write or EXEC at most once, however often it is sent.',
    since: '0.3.0',
    complexity: 'Depends on the command.',
  }),
  run: 'once',
}

export type TaggedCommand = {
  readonly kind: 'tagged'
  readonly tag: DedupTag
  readonly entry: TableEntry
  readonly args: ByteString[]
}

const SESSION = /^[\da-f]{32}$/i
const POSITIVE = /^[1-9]\d{0,14}$/
const SESSION_BYTES = Buffer.alloc(16)
const BAD_SESSION = error('ERR the session must be 32 hexadecimal digits')
const BAD_NUMBERS = error(
  'ERR started-ms, sequence and lowest must be positive integers, with lowest <= sequence',
)
const IN_MULTI = error('ERR inside MULTI, HOLDFAST.ONCE can only wrap EXEC')

export function parseOnce(
  words: readonly ByteString[],
  table: CommandTable,
  isInMulti: boolean,
): TaggedCommand | ErrorReply {
  const tag = parseTag(words, 1)
  if ('kind' in tag) return tag
  const args = words.slice(ONCE_PREFIX_WORDS)
  const entry = table.resolve(args)
  if (entry.kind === 'error') return entry
  if (entry.run !== 'exec' && isInMulti) return IN_MULTI
  if (entry.run !== 'exec' && !isSingleWrite(entry))
    return error(
      `ERR HOLDFAST.ONCE cannot wrap '${entry.info.name}': it takes EXEC or a non-blocking write to keys`,
    )
  return { kind: 'tagged', tag, entry, args }
}

/** Parses four words from position `at`: session, started-ms, sequence and lowest. */
export function parseTag(words: readonly ByteString[], at: number): DedupTag | ErrorReply {
  const session = words[at] ?? ''
  if (!SESSION.test(session)) return BAD_SESSION
  const startedMs = positiveOrZero(words[at + 1])
  const sequence = positiveOrZero(words[at + 2])
  const lowestUnacknowledged = positiveOrZero(words[at + 3])
  if (startedMs === 0 || lowestUnacknowledged === 0 || lowestUnacknowledged > sequence) return BAD_NUMBERS
  const id = SESSION_BYTES.latin1Slice(0, SESSION_BYTES.write(session, 'hex'))
  return { id, startedMs, sequence, lowestUnacknowledged }
}

function positiveOrZero(word = ''): number {
  return POSITIVE.test(word) ? Number(word) : 0
}

/**
 * Whether the command is a write that takes one log entry, which is all that a sequence number covers. Blocking and
 * keyspace-wide commands may take several.
 */
function isSingleWrite({ run, isRead, info }: TableEntry): boolean {
  return run === null && !isRead && !info.flags.includes('blocking') && !isAboutAllKeys(info)
}
