/** The command table entries for the set commands. */
import type { KvCommandSpec } from '../../command-spec.ts'
import {
  commandGroup,
  countedKeys,
  GROW,
  GROW_FAST,
  keysAt,
  READ,
  READ_FAST,
  WRITE_FAST,
} from '../aggregate/define-command.ts'
import { combineSets, sintercard } from './set-algebra.ts'
import {
  openSet,
  sadd,
  sismember,
  smembers,
  smismember,
  smove,
  spop,
  srandmember,
  srem,
  sscan,
} from './sets.ts'

const define = commandGroup('set', '@set')
const EACH = 'O(1) per member'
const SMALLEST = 'O(N) in the smallest set, per key'
const FIRST = 'O(N) in the first set, per key'
const TOTAL = 'O(N) in all sets'
const ALL_KEYS = keysAt(1, -1)

export const SET_COMMANDS: readonly KvCommandSpec[] = [
  define('sadd', -3, GROW_FAST, ['1.0.0', EACH, 'Adds members to a set.'], sadd),
  define('srem', -3, WRITE_FAST, ['1.0.0', EACH, 'Removes members from a set.'], srem),
  define('smove', 4, WRITE_FAST, ['1.0.0', 'O(1)', 'Moves a member between sets.'], smove, keysAt(1, 2)),
  define('spop', -2, WRITE_FAST, ['1.0.0', EACH, 'Removes and returns random members.'], spop),
  define('srandmember', -2, READ, ['1.0.0', EACH, 'Returns random members.'], srandmember),
  define(
    'scard',
    2,
    READ_FAST,
    ['1.0.0', 'O(1)', 'Returns the number of members.'],
    (transaction, args) => openSet(transaction, args[1]).count,
  ),
  define('sismember', 3, READ_FAST, ['1.0.0', 'O(1)', 'Returns 1 if the set has the member.'], sismember),
  define('smismember', -3, READ_FAST, ['6.2.0', EACH, 'Tests several members at once.'], smismember),
  define('smembers', 2, READ, ['1.0.0', 'O(N)', 'Returns all members.'], smembers),
  define('sscan', -3, READ, ['2.8.0', 'O(1) per call', 'Returns members and the next cursor.'], sscan),
  define('sinter', -2, READ, ['1.0.0', SMALLEST, 'Returns the intersection.'], combineSets, ALL_KEYS),
  define('sunion', -2, READ, ['1.0.0', TOTAL, 'Returns the union.'], combineSets, ALL_KEYS),
  define('sdiff', -2, READ, ['1.0.0', FIRST, 'Returns the difference.'], combineSets, ALL_KEYS),
  define('sinterstore', -3, GROW, ['1.0.0', SMALLEST, 'Stores the intersection.'], combineSets, ALL_KEYS),
  define('sunionstore', -3, GROW, ['1.0.0', TOTAL, 'Stores the union.'], combineSets, ALL_KEYS),
  define('sdiffstore', -3, GROW, ['1.0.0', FIRST, 'Stores the difference.'], combineSets, ALL_KEYS),
  define('sintercard', -3, READ, ['7.0.0', SMALLEST, 'Counts the intersection.'], sintercard, countedKeys(1)),
]
