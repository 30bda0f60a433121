/**
 * Random calls of the list, set, sorted set and stream commands.
 *
 * Most calls name keys that keep their type and grow beyond one record. The others name the shared keys of
 * `random-commands.ts`, where types collide. Calls whose effect is random or undefined in Redis have keys of their own.
 */
import type { SimRandom } from '../../../sim/world/random.ts'
import {
  call,
  either,
  type Make,
  maybe,
  mostly,
  number,
  options,
  type Part,
  several,
  times,
  type Words,
} from './call-grammar.ts'

/** `numkeys key [key …]` */
const counted =
  (key: Part): Make =>
  (random) => {
    const keys = times(3, key)(random)
    return [...mostly(String(keys.length), ['0', '-1', '9', 'x'])(random), ...keys]
  }

const SHARED: Words = ['a', 'b', 'c', '{t}1', '', 'key:1']
const LISTS: Words = ['list:1', 'list:2', 'list:3']
const SETS: Words = ['set:1', 'set:2', 'set:3']
const ZSETS: Words = ['zset:1', 'zset:2', 'zset:3']
const HASHES: Words = ['hash:1', 'hash:2']
/** All scores are 0: otherwise lexicographic ranges are undefined. */
const LEX: Words = ['lex:1', 'lex:2']
const STREAMS: Words = ['stream:1', 'stream:2']
/** A set from which SPOP removes random members, so the servers hold different members but the same number of them. */
export const POPPED_SET = 'set:popped'
export const TIMED_STREAM = 'stream:timed'
export const SCANNED: readonly Words[] = [
  ...SETS.map((key) => ['sscan', key]),
  ...HASHES.map((key) => ['hscan', key]),
  ...LEX.map((key) => ['zscan', key]),
]

const BAD_NUMBERS: Words = [
  'x',
  '',
  '1.5',
  '9223372036854775807',
  '-9223372036854775808',
  '9223372036854775808',
]
const index = mostly(either(call(number(-6, 6)), call(number(-400, 400))), BAD_NUMBERS)
const count = mostly(either(call(number(0, 4)), call(number(0, 150))), ['-1', ...BAD_NUMBERS])
const randomCount = mostly(number(-200, 200), ['0', 'x', '9223372036854775807', '-9223372036854775808'])
const member = either(
  call(number(0, 9)),
  call(number(-50, 2_000)),
  (random) => [`m${random.below(2_000)}`],
  call(['', 'a', 'b', '\xff']),
)
const element = mostly(member, (random) => 'e'.repeat(random.pick([70, 300, 3_000, 9_000])))
const SCORES: Words = [
  'inf',
  '-inf',
  '+inf',
  '0.1',
  '-2.5',
  '1e-7',
  '1.25e-5',
  '1e17',
  '1e21',
  '123456789012345678',
  '3e100',
  '0x10',
  '.5',
]
const BAD_SCORES: Words = ['nan', 'x', '', ' 1', '1 ', '1e999', '1e-999']
const goodScore = mostly(number(-20, 200), SCORES)
const score = mostly(goodScore, BAD_SCORES)
const scoreBound: Make = (random) => [
  random.pick(['', '', '(']) + either(score, score, call(['-inf', '+inf']))(random).join(''),
]
const lexBound = mostly(
  either((random) => [random.pick(['[', '(']) + member(random).join('')], call(['-', '+'])),
  ['a', '', '+a'],
)
const timeout = mostly('0.001', ['-1', 'x', '', '1e100'])
const end = mostly(['LEFT', 'right'], 'up')
const withScores = maybe(mostly('WITHSCORES', 'bad'))
const limit = maybe('LIMIT', mostly(number(0, 5), index), index)
const popCount = maybe(mostly('COUNT', 'bad'), count)

const list = mostly(LISTS, SHARED)
const set = mostly(SETS, SHARED)
const zset = mostly(ZSETS, SHARED)
const anyZset = mostly(zset, LEX)
const input = mostly(zset, SETS)
/** Picks the destination and the sources from the same key pool, so that a large result is never stored in a shared key. */
const stored = (keys: Words, make: (source: Part) => Make): Make =>
  mostly(call(keys, make(keys)), call(SHARED, make(SHARED)))

const LIST_CALLS: Readonly<Record<string, Make>> = {
  lpush: mostly(call(LISTS, several(element)), call(SHARED, member)),
  rpush: mostly(call(LISTS, several(element)), call(SHARED, member)),
  lpushx: call(list, times(3, member)),
  rpushx: call(list, times(3, member)),
  lpop: call(list, maybe(count)),
  rpop: call(list, maybe(count)),
  lmpop: call(counted(list), end, popCount),
  blmpop: call(timeout, counted(list), end, popCount),
  blpop: call(times(3, list), timeout),
  brpop: call(times(3, list), timeout),
  lmove: call(list, list, end, end),
  blmove: call(list, list, end, end, timeout),
  rpoplpush: call(list, list),
  brpoplpush: call(list, list, timeout),
  llen: call(list),
  lindex: call(list, index),
  // Use only small indexes, because Redis truncates this index to 32 bits in a small list.
  lset: call(list, mostly(number(-200, 200), 'x'), element),
  lrange: call(list, either(call(index, index), call('0', '-1'))),
  ltrim: call(list, mostly(call(number(0, 70), number(-70, -1)), call(index, index))),
  linsert: call(list, mostly(['BEFORE', 'after'], 'bad'), member, element),
  lrem: call(list, index, member),
  lpos: call(list, member, options(call('RANK', index), call('count', count), call('MAXLEN', count))),
}

const scanOptions = call(
  '0',
  'COUNT',
  '1000',
  options(call('MATCH', ['*', 'm*', '?']), call('COUNT', ['0', 'x']), call('novalues')),
)
let fresh = 0

const SET_CALLS: Readonly<Record<string, Make>> = {
  sadd: either(
    call(SETS, several(member)),
    call(SETS, several(member)),
    call(SHARED, member),
    call(
      POPPED_SET,
      several(() => `f${fresh++}`),
    ),
  ),
  srem: call(set, several(member)),
  smove: call(set, set, member),
  spop: mostly(call(POPPED_SET, maybe(count)), call(set, ['0', '-1', 'x', '100000'])),
  srandmember: call(set, maybe(randomCount)),
  scard: call(mostly(set, POPPED_SET)),
  sismember: call(set, member),
  smismember: call(set, several(member)),
  smembers: call(set),
  sscan: call(SHARED, scanOptions),
  sinter: times(3, set),
  sunion: times(3, set),
  sdiff: times(3, set),
  sinterstore: stored(SETS, (source) => times(2, source)),
  sunionstore: stored(SETS, (source) => times(3, source)),
  sdiffstore: stored(SETS, (source) => times(2, source)),
  sintercard: call(counted(set), maybe('LIMIT', count)),
}

const weight = mostly(['1', '2', '-1', '0.5', '0'], ['inf', 'x'])
const combining = options(
  call('WEIGHTS', weight, weight),
  call('aggregate', mostly(['SUM', 'min', 'MAX'], 'bad')),
  withScores,
)
const rankOptions = call(index, index, maybe('REV'), mostly(call(), limit))
const scoreOptions = call(scoreBound, scoreBound, 'BYSCORE', maybe('rev'), limit)
const lexOptions = call(lexBound, lexBound, 'BYLEX', maybe('REV'), limit)
const extreme = mostly(['MIN', 'max'], 'bad')

const SORTED_SET_CALLS: Readonly<Record<string, Make>> = {
  zadd: either(
    call(ZSETS, several(goodScore, member)),
    call(zset, options(call(['NX', 'xx', 'GT', 'lt', 'CH', 'INCR'])), times(2, score, member)),
    call(LEX, several('0', member)),
  ),
  zincrby: call(zset, mostly(['1', '-3', '0.5', '0'], ['inf', '-inf', 'x', 'nx']), member),
  zrem: call(anyZset, several(member)),
  zcard: call(anyZset),
  zscore: call(zset, member),
  zmscore: call(zset, several(member)),
  zrank: call(anyZset, member, maybe(mostly('WITHSCORE', 'bad'))),
  zrevrank: call(anyZset, member, maybe('withscore')),
  zrandmember: call(zset, maybe(randomCount, withScores)),
  zscan: call(SHARED, scanOptions),
  zcount: call(zset, scoreBound, scoreBound),
  zlexcount: call(LEX, lexBound, lexBound),
  zrange: call(
    either(call(zset, rankOptions), call(zset, '0', '-1'), call(zset, scoreOptions), call(LEX, lexOptions)),
    withScores,
  ),
  zrevrange: call(zset, index, index, withScores),
  zrangebyscore: call(zset, scoreBound, scoreBound, withScores, limit),
  zrevrangebyscore: call(zset, scoreBound, scoreBound, limit, withScores),
  zrangebylex: call(LEX, lexBound, lexBound, limit),
  zrevrangebylex: call(LEX, lexBound, lexBound, limit),
  zrangestore: either(
    stored(ZSETS, (source) => call(source, either(rankOptions, scoreOptions))),
    call(LEX, LEX, lexOptions),
  ),
  zremrangebyrank: call(anyZset, index, index),
  zremrangebyscore: call(zset, scoreBound, scoreBound),
  zremrangebylex: call(LEX, lexBound, lexBound),
  zpopmin: call(zset, maybe(count)),
  zpopmax: call(zset, maybe(count)),
  zmpop: call(counted(zset), extreme, popCount),
  bzmpop: call(timeout, counted(zset), extreme, popCount),
  bzpopmin: call(times(3, zset), timeout),
  bzpopmax: call(times(3, zset), timeout),
  zinter: call(counted(input), combining),
  zunion: call(counted(input), combining),
  zdiff: call(counted(input), withScores),
  zintercard: call(counted(input), maybe('LIMIT', count)),
  zinterstore: stored(ZSETS, (source) => call(counted(source), combining)),
  zunionstore: stored(ZSETS, (source) => call(counted(source), combining)),
  zdiffstore: stored(ZSETS, counted),
}

const BAD_IDS: Words = ['x', '', '1-', '-1', '1-2-3', '18446744073709551616', '(', '$', '>', '-', '+', '0-0']
const LAST_ID = '18446744073709551615-18446744073709551615'
const goodId: Make = (random) => [`${random.between(1, 3)}-${random.below(random.pick([10, 400]))}`]
const id = mostly(mostly(goodId, ['0', '1', '2', '3', '+1-01']), BAD_IDS)
const bound = either(id, (random) => [`(${mostly(id, LAST_ID)(random).join('')}`])
const interval = either(call('-', '+'), call(bound, '+'), call(bound, bound))
const stream = mostly(STREAMS, SHARED)
const group = mostly(['g', 'g', 'h'], 'nosuch')
const consumer: Words = ['alice', 'bob', '', 'c\0']
const fields = times(2, ['f', 'g', ''], element)
const trimming = either(call('MAXLEN', maybe('='), mostly(number(150, 900), count)), call('minid', id))
/** Approximate trimming depends on the block layout, so only short streams agree. */
const approximate = call('MAXLEN', '~', count, maybe('LIMIT', count))
/** Idle thresholds of zero or far above the test's duration, so that the result does not depend on the servers' clocks. */
const minIdle = mostly(['0', '0', '1000000'], ['-1', 'x'])
const entriesRead = maybe('ENTRIESREAD', mostly(number(-2, 20), 'x'))
const readOptions = options(
  call('COUNT', count),
  call('BLOCK', mostly('1', ['-1', 'x'])),
  mostly(call(), 'NOACK'),
)
const readFrom = (position: Part): Make =>
  mostly(
    either(call('STREAMS', stream, position), call('streams', stream, stream, position, position)),
    call('STREAMS', stream),
  )

const STREAM_CALLS: Readonly<Record<string, Make>> = {
  xadd: mostly(
    call(STREAMS, mostly(call(), trimming), mostly('1-*', either(id, call(['2-*', '0-*']))), fields),
    either(
      call(TIMED_STREAM, maybe('MAXLEN', count), '*', fields),
      call(
        SHARED,
        options(trimming, approximate, call('NOMKSTREAM'), call('LIMIT', count)),
        mostly(['1-*', LAST_ID], id),
        'f',
        'v',
      ),
    ),
  ),
  xlen: call(mostly(stream, TIMED_STREAM)),
  xrange: call(stream, interval, popCount),
  xrevrange: call(stream, (random) => interval(random).reverse(), popCount),
  xdel: call(stream, mostly(times(3, id), times(60, goodId))),
  xtrim: either(call(stream, trimming), call(SHARED, options(approximate, call('LIMIT', count)))),
  xsetid: call(STREAMS, id, options(call('ENTRIESADDED', number(-1, 2_000)), call('MAXDELETEDID', id))),
  xread: call(readOptions, readFrom(either(id, call(['0', '$'])))),
  xreadgroup: call(
    'GROUP',
    group,
    consumer,
    readOptions,
    readFrom(either(call('>'), call('>'), call('0'), id)),
  ),
  xack: call(stream, group, mostly(times(3, id), times(200, goodId))),
  xpending: call(stream, group, maybe(maybe('IDLE', minIdle), interval, count, maybe(consumer))),
  xclaim: call(
    stream,
    group,
    consumer,
    minIdle,
    mostly(times(4, id), times(200, goodId)),
    options(
      call('FORCE'),
      call('JUSTID'),
      call('IDLE', ['5000000', 'x']),
      call('TIME', ['1', '-5']),
      call('RETRYCOUNT', number(-1, 9)),
      call('LASTID', id),
    ),
  ),
  xautoclaim: call(
    stream,
    group,
    consumer,
    minIdle,
    either(call('0'), bound),
    options(call('COUNT', mostly(number(0, 40), 'x')), call('JUSTID')),
  ),
  'xgroup|create': call(STREAMS, ['g', 'h'], either(call(['0', '$']), id), maybe('MKSTREAM'), entriesRead),
  'xgroup|setid': call(stream, group, either(call(['0', '$']), id), entriesRead),
  'xgroup|destroy': call(stream, ['h', 'nosuch']),
  'xgroup|createconsumer': call(stream, group, consumer),
  'xgroup|delconsumer': call(stream, group, consumer),
  'xinfo|stream': call(stream, maybe('FULL', popCount)),
  'xinfo|groups': call(stream),
  'xinfo|consumers': call(stream, group),
}

export const COLLECTION_GENERATORS: Readonly<Record<string, Make>> = {
  ...LIST_CALLS,
  ...SET_CALLS,
  ...SORTED_SET_CALLS,
  ...STREAM_CALLS,
}

const family = either(...[LISTS, SETS, ZSETS, HASHES, STREAMS].map((keys) => call(keys, keys)))
const typedKey: Make = (random) => family(random).slice(1)
const order = options(
  call(['ASC', 'desc']),
  call('LIMIT', index, index),
  call('GET', ['#', 'key:*', 'hash:*->1', 'none']),
)
/**
 * SORT arguments with a deterministic result: without BY, equal elements are indistinguishable, and a numeric BY breaks ties
 * by the element.
 */
const sorting = either(
  call([...LISTS, ...SETS, ...ZSETS], either(call('BY', ['key:*', 'hash:*->1']), call()), order),
  // Sort lists with ALPHA only together with STORE. Without STORE, Redis compares only up to the first NUL, and only the lists
  // contain NULs.
  either(call([...SETS, ...ZSETS], 'ALPHA', order), call(LISTS, 'ALPHA', order, 'STORE', LISTS)),
  call([...LISTS, ...ZSETS], 'BY', 'nosort', order),
)

/** Complete calls, including the command name, of hash, generic and SORT commands on the large keys. */
export const largeKeyCall: Make = either(
  call('hset', HASHES, several(member, element)),
  call('hdel', HASHES, several(member)),
  call(['hgetall', 'hlen', 'hvals'], HASHES),
  call('hmget', HASHES, several(member)),
  call('hincrby', HASHES, member, index),
  call('hrandfield', HASHES, maybe(randomCount, maybe('WITHVALUES'))),
  call('copy', family, maybe('REPLACE')),
  mostly(
    call(['type', 'dump', 'pttl'], typedKey),
    either(call('rename', family), call('del', typedKey), call('expireat', typedKey, '33000000000')),
  ),
  call('sort', sorting, mostly(call(), call('STORE', LISTS))),
  call('sort_ro', sorting),
)

/** A burst of XADD calls, so that a stream grows beyond one storage record. */
export const streamBurst = (random: SimRandom): string[][] => {
  const [key, entry] = [random.pick(STREAMS), call(random.pick(['1-*', '2-*', '3-*']), fields)]
  return Array.from({ length: random.between(1, 150) }, () => ['xadd', key, ...entry(random)])
}
