/** The command table entries for the string commands. */
import type { KvCommandSpec } from '../../command-spec.ts'
import {
  GROW,
  GROW_FAST,
  keysAt,
  plainCommandGroup,
  READ,
  READ_FAST,
  WRITE_FAST,
} from '../aggregate/define-command.ts'
import { acceptingQueueGuard } from '../queue/queue-guard.ts'
import { getex } from './getex.ts'
import { answerLcs } from './longest-common-subsequence.ts'
import { setString } from './set.ts'
import {
  append,
  decrby,
  get,
  getdel,
  getrange,
  getset,
  incrby,
  incrbyfloat,
  mget,
  mset,
  setnx,
  setrange,
  strlen,
} from './string-values.ts'
import { incrementString, setMany, setWithExpiry } from './strings.ts'

const define = plainCommandGroup('string', '@string')
const EACH = 'O(N) in the number of keys'

export const STRING_COMMANDS: readonly KvCommandSpec[] = [
  define(
    'append',
    3,
    GROW_FAST,
    ['2.0.0', 'O(N) in the length of the value', 'Appends to a string value, creating the key if needed.'],
    append,
  ),
  define(
    'decr',
    2,
    GROW_FAST,
    ['1.0.0', 'O(1)', 'Subtracts one from the integer in a string value; a missing value counts as 0.'],
    (transaction, args) => incrementString(transaction, args[1], -1),
  ),
  define(
    'decrby',
    3,
    GROW_FAST,
    ['1.0.0', 'O(1)', 'Subtracts a number from the integer in a string value; a missing value counts as 0.'],
    decrby,
  ),
  define('get', 2, READ_FAST, ['1.0.0', 'O(1)', 'Returns the value of a string key.'], get),
  define(
    'getdel',
    2,
    WRITE_FAST,
    ['6.2.0', 'O(1)', 'Returns the value of a string key and deletes the key.'],
    getdel,
  ),
  define(
    'getex',
    -2,
    WRITE_FAST,
    [
      '6.2.0',
      'O(1); O(N) in the length of a string, which is rewritten',
      'Returns the value of a string key and changes its expiry.',
    ],
    getex,
  ),
  define(
    'getrange',
    4,
    READ,
    [
      '2.4.0',
      'O(N) in the length of the part',
      'Returns a part of a string value; negative positions count from its end.',
    ],
    getrange,
  ),
  define('getset', 3, GROW_FAST, ['1.0.0', 'O(1)', 'Sets a string key and returns its old value.'], getset),
  define(
    'incr',
    2,
    GROW_FAST,
    ['1.0.0', 'O(1)', 'Adds one to the integer in a string value; a missing value counts as 0.'],
    (transaction, args) => incrementString(transaction, args[1], 1),
  ),
  define(
    'incrby',
    3,
    GROW_FAST,
    ['1.0.0', 'O(1)', 'Adds a number to the integer in a string value; a missing value counts as 0.'],
    incrby,
  ),
  define(
    'incrbyfloat',
    3,
    GROW_FAST,
    ['2.6.0', 'O(1)', 'Adds a decimal number to the number in a string value; a missing value counts as 0.'],
    incrbyfloat,
  ),
  define(
    'lcs',
    -3,
    READ,
    [
      '7.0.0',
      'O(N*M) where N and M are the lengths of the strings',
      'Returns the longest common subsequence of two strings, its length, or its positions.',
    ],
    answerLcs,
    keysAt(1, 2),
  ),
  define(
    'mget',
    -2,
    READ_FAST,
    ['1.0.0', EACH, 'Returns the values of several string keys at once.'],
    mget,
    keysAt(1, -1),
  ),
  define('mset', -3, GROW, ['1.0.1', EACH, 'Sets several keys at once, all or none.'], mset, {
    keys: { first: 1, last: -1, step: 2 },
  }),
  define(
    'msetnx',
    -3,
    GROW,
    ['1.0.1', EACH, 'Sets several keys at once, but none if any of them exists.'],
    (transaction, args) =>
      setMany(transaction, args, (entries) => entries.every((entry) => entry.live === null)),
    { keys: { first: 1, last: -1, step: 2 } },
  ),
  define(
    'psetex',
    4,
    GROW,
    ['2.6.0', 'O(1)', 'Sets a string value with a time to live in milliseconds.'],
    (transaction, args) => setWithExpiry(transaction, args, { isSeconds: false, isAbsolute: false }),
  ),
  acceptingQueueGuard(
    define(
      'set',
      -3,
      GROW,
      ['1.0.0', 'O(1)', 'Sets a key to a string, replacing a value of any type.'],
      setString,
    ),
  ),
  define(
    'setex',
    4,
    GROW,
    ['2.0.0', 'O(1)', 'Sets a string value with a time to live in seconds.'],
    (transaction, args) => setWithExpiry(transaction, args, { isSeconds: true, isAbsolute: false }),
  ),
  define('setnx', 3, GROW_FAST, ['1.0.0', 'O(1)', 'Sets a key to a string unless it exists.'], setnx),
  define(
    'setrange',
    4,
    GROW,
    [
      '2.2.0',
      'O(N) in the length of the value',
      'Overwrites part of a string value, padding with zero bytes.',
    ],
    setrange,
  ),
  define('strlen', 2, READ_FAST, ['2.2.0', 'O(1)', 'Returns the length of a string value in bytes.'], strlen),
  define(
    'substr',
    4,
    READ,
    ['1.0.0', 'O(N) in the length of the part', 'Returns a part of a string value, as GETRANGE.'],
    getrange,
  ),
]
