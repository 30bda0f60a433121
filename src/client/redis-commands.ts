/** Decides how each Redis command may be retried, from the server's reply to COMMAND. */
import type { Request } from './call.ts'

export type CommandKind = Request<unknown, unknown>['kind']
export type Words = readonly (string | Buffer)[]

/** name, arity, flags, first key, last key, step, categories, tips, key specifications, subcommands */
type Description = [
  name: Buffer,
  arity: number,
  flags: Buffer[],
  firstKey: number,
  lastKey: number,
  keyStep: number,
  categories: unknown,
  tips: unknown,
  keySpecifications: unknown,
  subcommands?: Description[],
]
const SUBCOMMANDS_AT = 9

const HARMLESS = new Set(['ping', 'echo', 'time', 'info', 'command'])
/** Read-only commands that lack the `readonly` flag. */
const READS = new Set(['script|exists', 'function|list', 'function|dump'])
/** Script commands, which may write although they lack the `write` flag. */
const SCRIPTS = new Set(['eval', 'evalsha', 'fcall'])
/**
 * Commands that change the state of a connection or block it. They are unsupported, because a call has no connection of its
 * own.
 */
const CONNECTION_BOUND =
  /^(watch|unwatch|select|auth|hello|reset|client|monitor|readonly|readwrite|wait|waitaof|holdfast\.once|[ps]?(un)?subscribe|b[lr]pop|brpoplpush|blmove|b[lz]mpop|bzpop(min|max))$/

export function isConnectionBound(name: string, args: Words): boolean {
  if (name !== 'xread' && name !== 'xreadgroup') return CONNECTION_BOUND.test(name)
  // XREADGROUP starts with GROUP and two names.
  const words = args.slice(name === 'xread' ? 0 : 3).map((word) => String(word).toLowerCase())
  return words.slice(0, words.indexOf('streams')).includes('block')
}

/** Whether the command may depend on or affect keys that it does not name, as FLUSHALL, KEYS and PUBLISH do. */
export function isBarrier(name: string, keys: readonly string[]): boolean {
  return keys.length === 0 && !HARMLESS.has(name)
}

export class CommandKinds {
  readonly #kinds = new Map<string, CommandKind>()

  constructor(reply: unknown) {
    for (const description of reply as Description[])
      for (const one of [description, ...(description[SUBCOMMANDS_AT] ?? [])])
        this.#kinds.set(String(one[0]), kindOf(one))
  }

  get hasRequestIds(): boolean {
    return this.#kinds.has('holdfast.once')
  }

  of(name: string, args: Words): CommandKind {
    const kind = this.#kinds.get(name) ?? 'unsafe'
    if (kind !== 'unsafe') return kind
    return this.#kinds.get(`${name}|${String(args[0]).toLowerCase()}`) ?? kind
  }
}

function kindOf([rawName, , rawFlags, firstKey]: Description): CommandKind {
  const name = String(rawName)
  const flags = rawFlags.map(String)
  if (HARMLESS.has(name) || READS.has(name) || flags.includes('readonly')) return 'read'
  if (name === 'script|load') return 'idempotent'
  if (SCRIPTS.has(name)) return 'once'
  const hasKeys = firstKey > 0 || flags.includes('movablekeys')
  return flags.includes('write') && hasKeys && !flags.includes('blocking') ? 'once' : 'unsafe'
}
