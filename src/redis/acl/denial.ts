/** Why a command was denied, and the replies that say so. Clients match on Redis' texts, so they are verbatim. */
import type { ByteString } from '../../base/bytes.ts'
import { type ErrorReply, error } from '../../state/keys/reply.ts'

export type Denial = {
  /** `role`: the command requires the admin role. `sort`: BY or GET without read access to all keys. */
  readonly reason: 'command' | 'role' | 'key' | 'channel' | 'sort'
  /** The command, key, channel or SORT option. */
  readonly object: ByteString
  /** Orders the denials of one command by argument. */
  readonly position: number
}

/** Describes a denial for ACL DRYRUN. Other replies omit keys and channels, because clients log errors. */
export function explainDenial(user: ByteString, { reason, object }: Denial): ByteString {
  if (reason === 'sort') return `${object} option of SORT denied due to insufficient ACL permissions.`
  if (reason === 'key' || reason === 'channel')
    return `User ${user} has no permissions to access the '${object}' ${reason}`
  const why = reason === 'role' ? ': it requires the admin role' : ''
  return `User ${user} has no permissions to run the '${object}' command${why}`
}

function replyTo(user: ByteString, denial: Denial, prefix: string): ErrorReply {
  const { reason } = denial
  if (reason === 'key' || reason === 'channel') return error(`${prefix} No permissions to access a ${reason}`)
  return error(`${reason === 'sort' ? 'ERR' : prefix} ${explainDenial(user, denial)}`)
}

export function deniedCommand(user: ByteString, denial: Denial): ErrorReply {
  return replyTo(user, denial, 'NOPERM')
}

export function deniedInScript(user: ByteString, denial: Denial): ErrorReply {
  return replyTo(user, denial, 'ERR ACL failure in script:')
}

const NO_LONGER_ALLOWED: Readonly<Record<Denial['reason'], string>> = {
  command: 'no permission to execute the command or subcommand',
  role: 'no permission to execute the command or subcommand',
  key: 'no permission to touch the specified keys',
  sort: 'no permission to touch the specified keys',
  channel: 'no permission to access one of the channels used as arguments',
}

export function deniedAtExec({ reason }: Denial): ErrorReply {
  return error(
    'NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. ' +
      `This command is no longer allowed for the following reason: ${NO_LONGER_ALLOWED[reason]}`,
  )
}
