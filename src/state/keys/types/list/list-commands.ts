/** The command table entries for the list commands. */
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
import { openList } from './list.ts'
import { lindex, linsert, lpos, lrange, lrem, lset, ltrim } from './positions.ts'
import { blockingPop, move, multiPop, pop, push } from './push-pop.ts'

const define = commandGroup('list', '@list')
const EACH = 'O(log N) per element'
const ONE = 'O(log N)'

export const LIST_COMMANDS: readonly KvCommandSpec[] = [
  define('lpush', -3, GROW_FAST, ['1.0.0', EACH, 'Prepends elements to a list.'], push),
  define('rpush', -3, GROW_FAST, ['1.0.0', EACH, 'Appends elements to a list.'], push),
  define('lpushx', -3, GROW_FAST, ['2.2.0', EACH, 'Prepends elements if the list exists.'], push),
  define('rpushx', -3, GROW_FAST, ['2.2.0', EACH, 'Appends elements if the list exists.'], push),
  define('lpop', -2, WRITE_FAST, ['1.0.0', EACH, 'Removes and returns the first elements.'], pop),
  define('rpop', -2, WRITE_FAST, ['1.0.0', EACH, 'Removes and returns the last elements.'], pop),
  define(
    'lmpop',
    -4,
    WRITE,
    ['7.0.0', EACH, 'Pops from the first non-empty list.'],
    multiPop,
    countedKeys(1),
  ),
  define('lmove', 5, GROW, ['6.2.0', ONE, 'Moves an element between lists.'], move, keysAt(1, 2)),
  define('rpoplpush', 3, GROW, ['1.2.0', ONE, 'Same as LMOVE with RIGHT LEFT.'], move, keysAt(1, 2)),
  define(
    'blpop',
    -3,
    [...WRITE, 'blocking'],
    ['2.0.0', ONE, 'Pops a first element, or waits for one.'],
    blockingPop,
    keysAt(1, -2),
  ),
  define(
    'brpop',
    -3,
    [...WRITE, 'blocking'],
    ['2.0.0', ONE, 'Pops a last element, or waits for one.'],
    blockingPop,
    keysAt(1, -2),
  ),
  define(
    'blmpop',
    -5,
    [...WRITE, 'blocking'],
    ['7.0.0', EACH, 'LMPOP that waits for an element.'],
    multiPop,
    countedKeys(2),
  ),
  define(
    'blmove',
    6,
    [...GROW, 'blocking'],
    ['6.2.0', ONE, 'LMOVE that waits for an element.'],
    move,
    keysAt(1, 2),
  ),
  define(
    'brpoplpush',
    4,
    [...GROW, 'blocking'],
    ['2.2.0', ONE, 'RPOPLPUSH that waits for an element.'],
    move,
    keysAt(1, 2),
  ),
  define(
    'llen',
    2,
    READ_FAST,
    ['1.0.0', 'O(1)', 'Returns the length of a list.'],
    (transaction, args) => openList(transaction, args[1]).count,
  ),
  define('lindex', 3, READ, ['1.0.0', ONE, 'Returns the element at an index.'], lindex),
  define('lset', 4, GROW, ['1.0.0', ONE, 'Replaces the element at an index.'], lset),
  define('lrange', 4, READ, ['1.0.0', 'O(log N + M) for M elements', 'Returns a range of elements.'], lrange),
  define('ltrim', 4, WRITE, ['1.0.0', ONE, 'Removes all elements outside a range.'], ltrim),
  define('linsert', 5, GROW, ['2.2.0', 'O(N)', 'Inserts an element before or after another.'], linsert),
  define('lrem', 4, WRITE, ['1.0.0', 'O(N)', 'Removes elements equal to a value.'], lrem),
  define('lpos', -3, READ, ['6.0.6', 'O(N)', 'Returns the indexes of matching elements.'], lpos),
]
