/**
 * Tells whether a Redis command writes, and which keys it reads. The command table has the same facts, but
 * `holdfast/connect` does not contain it. A test compares the two.
 */
import type { ByteString } from '../../base/bytes.ts'

const NON_WRITING_COMMANDS: ReadonlySet<string> = new Set(
  `bitcount bitfield_ro bitpos cluster dbsize dump eval_ro evalsha_ro exists expiretime fcall_ro function geodist geohash geopos
  georadius_ro georadiusbymember_ro geosearch get getbit getrange hexists hexpiretime hget hgetall hkeys hlen hmget holdfast.qget
  holdfast.qlist holdfast.qstats holdfast.qwait hpexpiretime hpttl hrandfield hscan hstrlen httl hvals keys lcs lindex llen lpos
  lrange memory mget object pexpiretime pfcount pttl publish randomkey scan scard script sdiff sinter sintercard sismember smembers
  smismember sort_ro spublish srandmember sscan strlen substr sunion touch ttl type xinfo xlen xpending xrange xread xrevrange zcard
  zcount zdiff zinter zintercard zlexcount zmscore zrandmember zrange zrangebylex zrangebyscore zrank zrevrange zrevrangebylex
  zrevrangebyscore zrevrank zscan zscore zunion`.split(/\s+/),
)
/** These commands name no key, or a queue, whose revision changes with every job. */
const WITHOUT_KEYS = /^(?:cluster|dbsize|function|keys|randomkey|scan|script|s?publish|holdfast\..*)$/

export function mayWriteKeys([name = '']: readonly ByteString[]): boolean {
  return !NON_WRITING_COMMANDS.has(name.toLowerCase())
}

export function isPublish([name = '']: readonly ByteString[]): boolean {
  return /^s?publish$/i.test(name)
}

/** The keys of a command that does not write. The node validates the arguments. */
export function keysReadBy([given = '', ...args]: readonly ByteString[]): readonly ByteString[] {
  const name = given.toLowerCase()
  const countedAt = (at: number): ByteString[] => args.slice(at + 1, at + 1 + Number(args[at]))
  if (WITHOUT_KEYS.test(name)) return []
  if (/^(?:exists|mget|pfcount|sdiff|sinter|sunion|touch)$/.test(name)) return args
  if (/^(?:sintercard|zdiff|zinter|zintercard|zunion)$/.test(name)) return countedAt(0)
  if (/^(?:eval|evalsha|fcall)_ro$/.test(name)) return countedAt(1)
  if (/^(?:memory|object|xinfo)$/.test(name)) return args.slice(1, 2)
  if (name !== 'xread') return args.slice(0, name === 'lcs' ? 2 : 1)
  const keysAndIds = args.slice(1 + args.findIndex((word) => /^streams$/i.test(word)))
  return keysAndIds.slice(0, keysAndIds.length / 2)
}
