/** The command table rows of the hash commands. */

import type { ByteString } from '../../../../base/bytes.ts'
import type { KvCommandSpec } from '../../command-spec.ts'
import type { KvTransaction } from '../../transaction.ts'
import {
  type Args,
  commandGroup,
  GROW_FAST,
  READ,
  READ_FAST,
  WRITE_FAST,
} from '../aggregate/define-command.ts'
import { hexpire, hgetdel, hgetex, hpersist, hsetex, httl } from './expiring-fields.ts'
import { hdel, hgetall, hincrby, hincrbyfloat, hmget, hscan, hset, hsetnx, openHash } from './hashes.ts'
import { hrandfield } from './random-fields.ts'

const define = commandGroup('hash', '@hash')
const ONE = 'O(1)'
const EACH = 'O(N) in the number of fields'
const ALL = 'O(N) in the size of the hash'
const TIMED = 'O(log N) per field'

function hget(transaction: KvTransaction, args: Args): ByteString | null {
  return openHash(transaction, args[1]).get(args[2])
}

export const HASH_COMMANDS: readonly KvCommandSpec[] = [
  define('hset', -4, GROW_FAST, ['2.0.0', EACH, 'Sets fields; returns how many are new.'], hset),
  define('hmset', -4, GROW_FAST, ['2.0.0', EACH, 'Sets fields, like HSET, and returns OK.'], hset),
  define('hsetnx', 4, GROW_FAST, ['2.0.0', ONE, 'Sets a field unless the hash has it.'], hsetnx),
  define(
    'hincrby',
    4,
    GROW_FAST,
    ['2.0.0', ONE, 'Adds a number to the integer in a field; a missing value counts as 0.'],
    hincrby,
  ),
  define(
    'hincrbyfloat',
    4,
    GROW_FAST,
    ['2.6.0', ONE, 'Adds a decimal number to the number in a field; a missing value counts as 0.'],
    hincrbyfloat,
  ),
  define('hdel', -3, WRITE_FAST, ['2.0.0', EACH, 'Deletes fields and returns the number deleted.'], hdel),
  define('hget', 3, READ_FAST, ['2.0.0', ONE, 'Returns the value of a field.'], hget),
  define('hmget', -3, READ_FAST, ['2.0.0', EACH, 'Returns the values of several fields.'], hmget),
  define(
    'hexists',
    3,
    READ_FAST,
    ['2.0.0', ONE, 'Returns 1 if the hash has the field, otherwise 0.'],
    (transaction, args) => Number(hget(transaction, args) !== null),
  ),
  define(
    'hstrlen',
    3,
    READ_FAST,
    ['3.2.0', ONE, 'Returns the length of the value of a field in bytes.'],
    (transaction, args) => hget(transaction, args)?.length ?? 0,
  ),
  define(
    'hlen',
    2,
    READ_FAST,
    ['2.0.0', ONE, 'Returns the number of fields.'],
    (transaction, args) => openHash(transaction, args[1]).count,
  ),
  define('hgetall', 2, READ, ['2.0.0', ALL, 'Returns all fields and their values.'], hgetall),
  define('hkeys', 2, READ, ['2.0.0', ALL, 'Returns all fields of a hash.'], hgetall),
  define('hvals', 2, READ, ['2.0.0', ALL, 'Returns all values of a hash.'], hgetall),
  define('hrandfield', -2, READ, ['6.2.0', ALL, 'Returns random fields of a hash.'], hrandfield),
  define(
    'hscan',
    -3,
    READ,
    [
      '2.8.0',
      'O(1) for a call, O(N) for all fields',
      'Returns a batch of hash fields and the next cursor, 0 when done.',
    ],
    hscan,
  ),
  define('hexpire', -6, WRITE_FAST, ['7.4.0', TIMED, 'Expires fields after some seconds.'], hexpire),
  define('hpexpire', -6, WRITE_FAST, ['7.4.0', TIMED, 'Expires fields after some milliseconds.'], hexpire),
  define('hexpireat', -6, WRITE_FAST, ['7.4.0', TIMED, 'Expires fields at a Unix time.'], hexpire),
  define('hpexpireat', -6, WRITE_FAST, ['7.4.0', TIMED, 'Expires fields at a Unix time in ms.'], hexpire),
  define('hpersist', -5, WRITE_FAST, ['7.4.0', TIMED, 'Removes the expiry of fields.'], hpersist),
  define('httl', -5, READ_FAST, ['7.4.0', EACH, 'Returns the TTL of fields in seconds.'], httl),
  define('hpttl', -5, READ_FAST, ['7.4.0', EACH, 'Returns the TTL of fields in milliseconds.'], httl),
  define('hexpiretime', -5, READ_FAST, ['7.4.0', EACH, 'Returns field expiries as Unix times.'], httl),
  define('hpexpiretime', -5, READ_FAST, ['7.4.0', EACH, 'Returns field expiries as Unix ms.'], httl),
  define('hgetex', -5, WRITE_FAST, ['8.0.0', TIMED, 'Returns fields and changes their expiry.'], hgetex),
  define('hsetex', -6, GROW_FAST, ['8.0.0', TIMED, 'Sets fields and their expiry.'], hsetex),
  define('hgetdel', -5, WRITE_FAST, ['8.0.0', EACH, 'Returns fields and deletes them.'], hgetdel),
]
