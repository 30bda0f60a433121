/** The command table entries for the sorted set commands. */
import type { KvCommandSpec } from '../../command-spec.ts'
import {
  commandGroup,
  countedKeys,
  GROW,
  GROW_FAST,
  keysAt,
  READ,
  READ_FAST,
  WRITE,
  WRITE_FAST,
} from '../aggregate/define-command.ts'
import { zadd, zmscore, zrandmember, zrank, zrem, zscan, zscore } from './members.ts'
import { blockingZpop, zcount, zmpop, zpop, zrange, zrangestore, zremrange } from './ranges.ts'
import { openSortedSet } from './sorted-set.ts'
import { combineSortedSets as combine } from './sorted-set-algebra.ts'

const define = commandGroup('sorted-set', '@sortedset')
const ONE = 'O(log N)'
const EACH = 'O(log N) per member'
const RANGE = 'O(log N + M) for M members'
const SMALLEST = 'O(N log N) in the smallest input'
const FIRST = 'O(N log N) in the first input'
const TOTAL = 'O(N log N) in all inputs'
const SOURCES = countedKeys(1)
const STORED = countedKeys(2, { first: 1, last: 1, step: 1 })
const BLOCKING_FAST = [...WRITE_FAST, 'blocking'] as const

export const SORTED_SET_COMMANDS: readonly KvCommandSpec[] = [
  define('zadd', -4, GROW_FAST, ['1.2.0', EACH, 'Adds members or updates their scores.'], zadd),
  define('zincrby', 4, GROW_FAST, ['1.2.0', ONE, 'Increments the score of a member.'], zadd),
  define('zrem', -3, WRITE_FAST, ['1.2.0', EACH, 'Removes members from a sorted set.'], zrem),
  define(
    'zcard',
    2,
    READ_FAST,
    ['1.2.0', 'O(1)', 'Returns the number of members.'],
    (transaction, args) => openSortedSet(transaction, args[1]).count,
  ),
  define('zscore', 3, READ_FAST, ['1.2.0', 'O(1)', 'Returns the score of a member.'], zscore),
  define('zmscore', -3, READ_FAST, ['6.2.0', 'O(1) per member', 'Returns the scores of members.'], zmscore),
  define('zrank', -3, READ_FAST, ['2.0.0', ONE, 'Returns the rank of a member, lowest first.'], zrank),
  define('zrevrank', -3, READ_FAST, ['2.0.0', ONE, 'Returns the rank of a member, highest first.'], zrank),
  define('zrandmember', -2, READ, ['6.2.0', EACH, 'Returns random members.'], zrandmember),
  define('zscan', -3, READ, ['2.8.0', 'O(1) per call', 'Returns members and the next cursor.'], zscan),
  define('zcount', 4, READ_FAST, ['2.0.0', ONE, 'Counts the members in a score range.'], zcount),
  define('zlexcount', 4, READ_FAST, ['2.8.9', ONE, 'Counts the members in a lexicographic range.'], zcount),
  define('zrange', -4, READ, ['1.2.0', RANGE, 'Returns a range by rank, score or member.'], zrange),
  define('zrevrange', -4, READ, ['1.2.0', RANGE, 'Same as ZRANGE with REV.'], zrange),
  define('zrangebyscore', -4, READ, ['1.0.5', RANGE, 'Same as ZRANGE with BYSCORE.'], zrange),
  define('zrevrangebyscore', -4, READ, ['2.2.0', RANGE, 'Same as ZRANGE with BYSCORE REV.'], zrange),
  define('zrangebylex', -4, READ, ['2.8.9', RANGE, 'Same as ZRANGE with BYLEX.'], zrange),
  define('zrevrangebylex', -4, READ, ['2.8.9', RANGE, 'Same as ZRANGE with BYLEX REV.'], zrange),
  define('zrangestore', -5, GROW, ['6.2.0', EACH, 'Stores a range in a key.'], zrangestore, keysAt(1, 2)),
  define('zremrangebyrank', 4, WRITE, ['2.0.0', RANGE, 'Removes a range of ranks.'], zremrange),
  define('zremrangebyscore', 4, WRITE, ['1.2.0', RANGE, 'Removes a score range.'], zremrange),
  define('zremrangebylex', 4, WRITE, ['2.8.9', RANGE, 'Removes a lexicographic range.'], zremrange),
  define('zpopmin', -2, WRITE_FAST, ['5.0.0', RANGE, 'Removes and returns the lowest members.'], zpop),
  define('zpopmax', -2, WRITE_FAST, ['5.0.0', RANGE, 'Removes and returns the highest members.'], zpop),
  define('zmpop', -4, WRITE, ['7.0.0', RANGE, 'Pops from the first non-empty sorted set.'], zmpop, SOURCES),
  define(
    'bzpopmin',
    -3,
    BLOCKING_FAST,
    ['5.0.0', ONE, 'Pops the lowest member, or waits for one.'],
    blockingZpop,
    keysAt(1, -2),
  ),
  define(
    'bzpopmax',
    -3,
    BLOCKING_FAST,
    ['5.0.0', ONE, 'Pops the highest member, or waits for one.'],
    blockingZpop,
    keysAt(1, -2),
  ),
  define(
    'bzmpop',
    -5,
    [...WRITE, 'blocking'],
    ['7.0.0', RANGE, 'ZMPOP that waits for a member.'],
    zmpop,
    countedKeys(2),
  ),
  define('zinter', -3, READ, ['6.2.0', SMALLEST, 'Returns the intersection.'], combine, SOURCES),
  define('zunion', -3, READ, ['6.2.0', TOTAL, 'Returns the union.'], combine, SOURCES),
  define('zdiff', -3, READ, ['6.2.0', FIRST, 'Returns the difference.'], combine, SOURCES),
  define('zintercard', -3, READ, ['7.0.0', SMALLEST, 'Counts the intersection.'], combine, SOURCES),
  define('zinterstore', -4, GROW, ['2.0.0', SMALLEST, 'Stores the intersection.'], combine, STORED),
  define('zunionstore', -4, GROW, ['2.0.0', TOTAL, 'Stores the union.'], combine, STORED),
  define('zdiffstore', -4, GROW, ['6.2.0', FIRST, 'Stores the difference.'], combine, STORED),
]
