/**
 * INFO's `keyspace_hits` and `keyspace_misses`. A read may execute on another node, so the gateway counts from its
 * reply: nil or an empty reply is a miss. Unlike in Redis, that includes an absent field of an existing key.
 */
import type { ByteString } from '../../base/bytes.ts'
import type { CommandInfo } from '../../state/keys/command-info.ts'
import type { Reply } from '../../state/keys/reply.ts'

export type LookupCounts = { hits: number; misses: number }
export type LookupCounter = (counts: LookupCounts, reply: Reply, args: readonly ByteString[]) => void

function missesIf(isMiss: (reply: Reply) => boolean): LookupCounter {
  return (counts, reply) => {
    if (isMiss(reply)) counts.misses += 1
    else counts.hits += 1
  }
}

function isEmpty(reply: Reply): boolean {
  if (typeof reply !== 'object') return false
  if (reply === null) return true
  if (!('kind' in reply)) return reply.length === 0
  if ('entries' in reply) return reply.entries.length === 0
  if (reply.kind === 'status') return reply.text === 'none'
  return reply.kind === 'set' ? reply.members.length === 0 : reply.kind === 'nilArray'
}

const byEmptiness = missesIf(isEmpty)
const byLength = missesIf((reply) => reply === 0)
const byExpiry = missesIf((reply) => reply === -2)
const byElement: LookupCounter = (counts, reply, args) => {
  if (Array.isArray(reply)) for (const value of reply as readonly Reply[]) byEmptiness(counts, value, args)
}
const byCount: LookupCounter = (counts, reply, args) => {
  counts.hits += Number(reply)
  counts.misses += args.length - 1 - Number(reply)
}

const COUNTERS: ReadonlyMap<string, LookupCounter> = new Map([
  ...['hlen', 'llen', 'scard', 'strlen', 'xlen', 'zcard'].map((name) => [name, byLength] as const),
  ...['expiretime', 'pexpiretime', 'pttl', 'ttl'].map((name) => [name, byExpiry] as const),
  ...['getdel', 'getex', 'getset'].map((name) => [name, byEmptiness] as const),
  ['exists', byCount],
  ['touch', byCount],
  ['mget', byElement],
])

/** Null if the command reads no key. */
export function lookupCounterOf({ name, flags, keys }: CommandInfo): LookupCounter | null {
  return COUNTERS.get(name) ?? (flags.includes('readonly') && keys !== null ? byEmptiness : null)
}
