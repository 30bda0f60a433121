/** Which commands need the Lua interpreter, and where scripts and functions are stored. */
import type { ByteString } from '../../../base/bytes.ts'
import { parseInteger } from '../numbers/integers.ts'
import { type ErrorReply, error } from '../reply.ts'

/** The group that serves this slot stores the cluster's scripts and functions, and runs scripts without keys. */
export const SCRIPT_SLOT = 0
export const SHA_CHARACTERS = 40

const LUA_COMMANDS: ReadonlySet<string> = new Set([
  'eval',
  'eval_ro',
  'evalsha',
  'evalsha_ro',
  'fcall',
  'fcall_ro',
  'script|load',
  'function|load',
  'function|restore',
])

/** The leader evaluates such a command and logs its effects instead. */
export function needsLua(name: ByteString): boolean {
  return LUA_COMMANDS.has(name)
}

/** Whether the command must go through the leader's log, regardless of its flags. */
export function isLoggedScriptCommand(name: ByteString): boolean {
  return needsLua(name) || name === 'script|flush'
}

const NEGATIVE_KEY_COUNT = error("ERR Number of keys can't be negative")
const TOO_MANY_KEYS = error("ERR Number of keys can't be greater than number of args")

/** The keys of `name script numkeys key… arg…`. Null if `numkeys` is not an integer. */
export function declaredKeys(args: readonly ByteString[]): readonly ByteString[] | ErrorReply | null {
  const count = parseInteger(args[2] as ByteString)
  if (count === null) return null
  if (count > args.length - 3) return TOO_MANY_KEYS
  return count < 0 ? NEGATIVE_KEY_COUNT : args.slice(3, 3 + Number(count))
}

/** The error for a FUNCTION subcommand with too many arguments. */
export function badUse([, subcommand]: readonly ByteString[]): ErrorReply {
  return error(`ERR unknown subcommand or wrong number of arguments for '${subcommand}'. Try FUNCTION HELP.`)
}
