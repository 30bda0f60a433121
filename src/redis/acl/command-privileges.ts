/**
 * What each command requires of a user besides a rule that allows it. An undeclared command requires the admin role
 * and fails the privilege matrix test.
 */
import type { ByteString } from '../../base/bytes.ts'
import { lowerCase } from '../lower-case.ts'

/**
 * Key permissions, as bit flags. `any` is for metadata such as the type or length: a key pattern with either permission
 * suffices.
 */
export const KeyAccess = { any: 0, read: 1, write: 2, readWrite: 3 } as const
export type KeyAccess = (typeof KeyAccess)[keyof typeof KeyAccess]

export type Privilege =
  /** Allowed for every connection, also before authentication. */
  | { readonly kind: 'public' }
  | { readonly kind: 'command' }
  | { readonly kind: 'adminRole' }
  /**
   * Requires a rule that names the command, and read access to all keys and channels, because the command reveals other
   * users' requests.
   */
  | { readonly kind: 'allData' }
  /** `others` applies to every key after the first. */
  | { readonly kind: 'keys'; readonly first: KeyAccess | AccessOfArguments; readonly others: KeyAccess }
  /** `last`: the index of the last channel argument. A subscription pattern must equal one of the user's patterns. */
  | { readonly kind: 'channels'; readonly last: number; readonly arePatterns: boolean }

type AccessOfArguments = (args: readonly ByteString[]) => KeyAccess

const { any, read, write, readWrite } = KeyAccess
const ALL = Number.POSITIVE_INFINITY

function keys(first: KeyAccess, others = first): Privilege {
  return { kind: 'keys', first, others }
}

function subcommands(container: string, names: string): string {
  return names.replaceAll(/\S+/g, (name) => `${container}|${name}`)
}

function accessOfSet(args: readonly ByteString[]): KeyAccess {
  for (let at = 3; at < args.length; at++) {
    const option = args[at] as ByteString
    if (option.length === 3 && lowerCase(option) === 'get') return readWrite
  }
  return write
}

function accessOfBitfield(args: readonly ByteString[]): KeyAccess {
  for (let at = 2; at < args.length;) {
    const operation = lowerCase(args[at] as ByteString)
    if (operation !== 'get' && operation !== 'overflow') return readWrite
    at += operation === 'get' ? 3 : 2
    if (at > args.length) return readWrite
  }
  return read
}

const DECLARATIONS: readonly (readonly [Privilege, ...names: string[]])[] = [
  [{ kind: 'public' }, 'auth hello quit reset'],
  [
    { kind: 'adminRole' },
    'resume scrub',
    subcommands('acl', 'deluser setuser'),
    subcommands('holdfast.backup', 'create status'),
    subcommands('holdfast.diagnostics', 'loglevel profile report'),
    subcommands('holdfast.placement', 'addgroup balancing cancel move rebalance removegroup removenode'),
    subcommands('holdfast.placement', 'acceptclock copyrate movebuckets show transferleader unpin'),
    subcommands('holdfast.recover', 'plan start status'),
    subcommands('holdfast.snapshot', 'cancel create describe drop gc job jobs list pin restore'),
    subcommands('holdfast.snapshot', 'restorebackup restoreurl unpin'),
    subcommands('holdfast.upgrade', 'hold release status'),
  ],
  [
    { kind: 'command' },
    'asking command dbsize discard echo exec flushall flushdb info keys lolwut multi ping punsubscribe randomkey',
    'readonly readwrite role scan select sunsubscribe swapdb time unsubscribe unwatch wait waitaof',
    // The connection authorizes the wrapped command or operation instead.
    'holdfast.call holdfast.once',
    'holdfast.backup|help holdfast.diagnostics|help holdfast.placement|help holdfast.snapshot|help',
    'holdfast.recover|help holdfast.upgrade|help memory|help memory|stats object|help xgroup|help xinfo|help',
    subcommands('acl', 'cat dryrun genpass getuser help list load log save users whoami'),
    subcommands('client', 'caching getname getredir help id info kill list no-evict no-touch pause reply'),
    subcommands('client', 'setinfo setname tracking trackinginfo unblock unpause'),
    subcommands('cluster', 'countkeysinslot getkeysinslot help info keyslot links myid nodes replicas'),
    subcommands('cluster', 'shards slots'),
    subcommands('command', 'count docs getkeys getkeysandflags help info list'),
    // The handlers reserve `requirepass` for the admin role.
    subcommands('config', 'get help resetstat rewrite set'),
    subcommands('function', 'delete dump flush help kill list load restore stats'),
    subcommands('latency', 'doctor graph help histogram history latest reset'),
    subcommands('pubsub', 'channels help numpat numsub shardchannels shardnumsub'),
    subcommands('script', 'exists flush help kill load'),
    subcommands(
      'sentinel',
      'ckquorum get-master-addr-by-name help master masters myid replicas sentinels slaves',
    ),
    subcommands('slowlog', 'get help len reset'),
  ],
  [{ kind: 'allData' }, 'monitor'],
  [{ kind: 'channels', last: 1, arePatterns: false }, 'publish spublish'],
  [{ kind: 'channels', last: ALL, arePatterns: false }, 'ssubscribe subscribe'],
  [{ kind: 'channels', last: ALL, arePatterns: true }, 'psubscribe'],
  [
    keys(any),
    'exists hexists hlen hstrlen llen memory|usage scard sismember strlen touch type watch xlen zcard',
    subcommands('object', 'encoding freq idletime refcount'),
  ],
  [
    keys(read),
    'bitcount bitfield_ro bitpos dump eval_ro evalsha_ro expiretime fcall_ro get getbit getrange hget hgetall',
    'hkeys hmget hrandfield hscan hvals lcs lindex lpos lrange mget pexpiretime pfcount pttl sdiff sinter',
    'sintercard smembers smismember sort sort_ro srandmember sscan substr sunion ttl xpending xrange xread',
    'xreadgroup xrevrange zcount zdiff zinter zintercard zlexcount zmscore zrandmember zrange zrangebylex',
    'zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion',
    'geodist geohash geopos georadius_ro georadiusbymember_ro geosearch hexpiretime hpexpiretime hpttl httl',
    'holdfast.qget holdfast.qlist holdfast.qstats holdfast.qwait',
    subcommands('xinfo', 'consumers groups stream'),
  ],
  [
    keys(write),
    'append del expire expireat hdel hmset hset hsetnx linsert lpush lpushx lrem lset ltrim mset msetnx persist',
    'pexpire pexpireat pfadd psetex restore rpush rpushx sadd setex setnx setrange srem unlink xack xadd',
    'xautoclaim xclaim xdel xsetid xtrim zadd zrem zremrangebylex zremrangebyrank zremrangebyscore',
    'geoadd hexpire hexpireat hpersist hpexpire hpexpireat hsetex',
    'holdfast.qadd holdfast.qcomplete holdfast.qfire holdfast.qrelease holdfast.qremove holdfast.qrenew',
    'holdfast.qretry holdfast.qschedule holdfast.qunschedule',
    'holdfast.qclear holdfast.qconfigure holdfast.qenqueue holdfast.qstart',
    subcommands('xgroup', 'create createconsumer delconsumer destroy setid'),
  ],
  [
    keys(readWrite),
    'blmpop blpop brpop bzmpop bzpopmax bzpopmin decr decrby eval evalsha fcall getdel getex getset hincrby',
    'hincrbyfloat incr incrby incrbyfloat lmpop lpop move rpop setbit spop zincrby zmpop zpopmax zpopmin',
    'hgetdel hgetex holdfast.qclaim holdfast.qlease',
  ],
  [keys(read, write), 'copy georadius georadiusbymember'],
  [
    keys(write, read),
    'bitop geosearchstore sdiffstore sinterstore sunionstore zdiffstore zinterstore zrangestore zunionstore',
  ],
  [keys(readWrite, read), 'pfmerge'],
  [keys(readWrite, write), 'blmove brpoplpush lmove rename renamenx rpoplpush smove'],
  [{ kind: 'keys', first: accessOfSet, others: readWrite }, 'set'],
  [{ kind: 'keys', first: accessOfBitfield, others: readWrite }, 'bitfield'],
]

/** The required privileges, keyed by command name. A subcommand's name is `container|subcommand`. */
export const PRIVILEGES: ReadonlyMap<string, Privilege> = new Map(
  DECLARATIONS.flatMap(([privilege, ...lines]) =>
    lines.flatMap((line) => line.split(' ')).map((name) => [name, privilege] as const),
  ),
)

/** These commands are audited because they affect all users, regardless of the caller's key patterns. */
const AUDITED: ReadonlySet<string> = new Set(
  `client|kill client|pause flushall flushdb monitor script|flush swapdb ${subcommands('function', 'delete flush load restore')}`.split(
    ' ',
  ),
)

/**
 * Whether the command is an administrative action for the audit log. Status queries are not. ACL changes and CONFIG SET
 * write their own audit records.
 */
export function isAudited(name: string): boolean {
  if (PRIVILEGES.get(name)?.kind === 'adminRole')
    return !/^acl\||\|(describe|jobs?|list|plan|show|status)$/.test(name)
  return AUDITED.has(name)
}
