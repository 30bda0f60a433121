/** Parses the `#!lua` line of scripts and function libraries, and keeps parsed sources by SHA-1. */
import { createHash } from 'node:crypto'
import type { ByteString } from '../../../base/bytes.ts'
import type { LuaCode } from '../../../env/lua.ts'
import { splitInlineRequest } from '../../../redis/resp/inline-request.ts'
import { type ErrorReply, error } from '../../../state/keys/reply.ts'

export const SOURCE_BYTES_MAX = 4 * 1024 * 1024
const CACHE_BYTES_MAX = 16 * 1024 * 1024
const CACHE_OVERHEAD_BYTES = 256

/** In the order that FUNCTION LIST shows them. */
export const SCRIPT_FLAGS: readonly string[] = [
  'no-writes',
  'allow-oom',
  'allow-stale',
  'no-cluster',
  'allow-cross-slot-keys',
]

const TOO_LONG = error(`ERR a script or library may have at most ${SOURCE_BYTES_MAX} bytes`)

/** `code` has an empty line in place of the shebang. `flags` is null without a shebang. */
export type Script = { readonly code: LuaCode; readonly flags: readonly string[] | null }
export type LibraryCode = { readonly code: LuaCode; readonly name: string }

export function shaOf(source: ByteString): string {
  return createHash('sha1').update(source, 'latin1').digest('hex')
}

export function parseScript(sha: string, source: ByteString): Script | ErrorReply {
  if (source.length > SOURCE_BYTES_MAX) return TOO_LONG
  if (!source.startsWith('#!')) return { code: { sha, source }, flags: null }
  const end = source.indexOf('\n')
  if (end === -1) return error('ERR Invalid script shebang')
  const [engine, ...options] = source.slice(0, end).trim().split(/\s+/)
  if (engine !== '#!lua') return error(`ERR Unexpected engine in script shebang: ${engine}`)
  const flags: string[] = []
  for (const option of options) {
    if (!option.startsWith('flags=')) return error(`ERR Unknown lua shebang option: ${option}`)
    for (const flag of option === 'flags=' ? [] : option.slice('flags='.length).split(',')) {
      if (!SCRIPT_FLAGS.includes(flag)) return error(`ERR Unexpected flag in script shebang: ${flag}`)
      flags.push(flag)
    }
  }
  return { code: { sha, source: source.slice(end) }, flags }
}

export function parseLibrary(sha: string, source: ByteString): LibraryCode | ErrorReply {
  if (source.length > SOURCE_BYTES_MAX) return TOO_LONG
  if (!source.startsWith('#!')) return error('ERR Missing library metadata')
  const end = source.indexOf('\n')
  const words = end === -1 ? null : splitInlineRequest(source.slice(0, end))
  if (words === null) return error('ERR Invalid library metadata')
  const [shebang = '', ...options] = words
  const engine = shebang.slice(2)
  let name: string | undefined
  for (const option of options) {
    if (!/^name=/i.test(option)) return error(`ERR Invalid metadata value given: ${option}`)
    if (name !== undefined) return error('ERR Invalid metadata value, name argument was given multiple times')
    name = option.slice('name='.length)
  }
  if (name === undefined) return error('ERR Library name was not given')
  if (!/^\w+$/.test(name))
    return error(
      'ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long',
    )
  if (engine.toLowerCase() !== 'lua') return error(`ERR Engine '${engine}' not found`)
  return { code: { sha, source: source.slice(end) }, name }
}

/** Evicts the oldest entries. A miss only costs a read of the replicated source. */
export class SourceCache<Entry extends { readonly code: LuaCode }> {
  readonly #entries = new Map<string, Entry>()
  #bytes = 0

  get(sha: string): Entry | undefined {
    return this.#entries.get(sha)
  }

  add(entry: Entry): Entry {
    this.delete(entry.code.sha)
    this.#entries.set(entry.code.sha, entry)
    this.#bytes += entry.code.source.length + CACHE_OVERHEAD_BYTES
    for (const sha of this.#entries.keys()) {
      if (this.#bytes <= CACHE_BYTES_MAX) break
      this.delete(sha)
    }
    return entry
  }

  delete(sha: string): void {
    const entry = this.#entries.get(sha)
    if (this.#entries.delete(sha)) this.#bytes -= (entry as Entry).code.source.length + CACHE_OVERHEAD_BYTES
  }
}
