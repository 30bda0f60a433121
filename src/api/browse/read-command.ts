/** Executes the read commands of the data browser as the caller, and checks the options that its operations share. */
import { type ByteString, bytesToUtf8 } from '../../base/bytes.ts'
import type { KeySession } from '../../redis/call-handler.ts'
import type { Reply } from '../../state/keys/reply.ts'
import { invalidArgument } from '../arguments.ts'
import { HoldfastError } from '../holdfast-error.ts'
import { parseCommand, resolveCommand } from '../operations/key-operations.ts'

/** A reply in the shape of RESP2, with integers as text. */
type PlainReply = ByteString | null | readonly PlainReply[]

export type ReadCommand = <Result extends PlainReply = ByteString>(
  ...args: readonly (ByteString | number)[]
) => Promise<Result>

export const PAGE_ITEMS_MAX = 10_000

/**
 * Returns a function that executes read commands. On an error reply, it rejects with a `HoldfastError` whose code is the
 * reply's prefix. `user` is the caller's name, for the advice in a refusal.
 */
export function commandReader(keys: KeySession, user: string): ReadCommand {
  return async <Result>(...words: readonly (ByteString | number)[]) => {
    const args = words.map(String)
    const entry = resolveCommand(args)
    return toPlain(
      entry.kind === 'error' ? entry : await keys.execute(parseCommand(entry, args)),
      user,
    ) as Result
  }
}

function toPlain(reply: Reply, user: string): PlainReply {
  const plain = (item: Reply): PlainReply => toPlain(item, user)
  if (reply === null) return null
  if (typeof reply !== 'object') return String(reply)
  if (!('kind' in reply)) return reply.map(plain)
  switch (reply.kind) {
    case 'error': {
      const [, code = 'ERR', message = ''] = /^(\S+) ?(.*)$/s.exec(bytesToUtf8(reply.text)) ?? []
      throw new HoldfastError({
        code,
        message: code === 'NOPERM' ? `${message}. ${missingGrant(message, user)}` : message,
      })
    }
    case 'map':
    case 'pairs':
    case 'nestedMap':
      return reply.entries.flatMap((pair) => pair.map(plain))
    case 'set':
      return reply.members.map(plain)
    case 'boolean':
      return reply.value ? '1' : '0'
    case 'nilArray':
      return null
    default:
      return reply.text
  }
}

/** Redis' message names one command, which the caller never typed. Granting only that one would lead to the next refusal. */
function missingGrant(denial: string, user: string): string {
  const grant = (rule: string): string => `An administrator grants this with: ACL SETUSER ${user} ${rule}`
  if (denial.endsWith('access a key')) return `Browsing a key needs read access to it. ${grant('%R~PATTERN')}`
  if (denial.endsWith("'select' command")) return `A database other than 0 needs SELECT. ${grant('+select')}`
  return `Browsing keys needs the commands of @read, which also reveal the names of all keys. ${grant('+@read')}`
}

export function checkLimit(limit: number): void {
  if (!Number.isInteger(limit) || limit < 1 || limit > PAGE_ITEMS_MAX)
    throw invalidArgument(`the limit must be an integer from 1 to ${PAGE_ITEMS_MAX}`)
}

export function checkStrings(values: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(values))
    if (value !== undefined && typeof value !== 'string') throw invalidArgument(`${name} must be a string`)
}
