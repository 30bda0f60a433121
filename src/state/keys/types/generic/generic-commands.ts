/** The command table rows of the commands that work on keys of any type. */
import type { ByteString } from '../../../../base/bytes.ts'
import { SLOT_COUNT } from '../../../../base/ids.ts'
import type { KvCommandSpec } from '../../command-spec.ts'
import { dumpValue } from '../../dump/dump-value.ts'
import { NOT_AN_INTEGER } from '../../errors.ts'
import { allKeys, randomKey, scanKeys } from '../../keyspace/scan.ts'
import { parseInteger } from '../../numbers/integers.ts'
import { SCAN_POSITION_END, scanPositionOfSlot } from '../../record-keys.ts'
import type { Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { openKey } from '../aggregate/aggregate-key.ts'
import { guarded } from '../aggregate/control-flow.ts'
import {
  type Args,
  GROW,
  keysAt,
  plainCommandGroup,
  READ,
  READ_FAST,
  WRITE,
  WRITE_FAST,
} from '../aggregate/define-command.ts'
import { acceptingQueueGuard } from '../queue/queue-guard.ts'
import { persist, setKeyExpiry, ttl } from './expire.ts'
import { countExisting, deleteKeys, objectStatistic, typeOfKey } from './generic.ts'
import { encodingOf } from './object-encoding.ts'
import { copy, move, rename, renamenx } from './rename.ts'
import { restore } from './restore.ts'
import { sortKey } from './sort.ts'

const define = plainCommandGroup('generic', '@keyspace')
const EACH = 'O(N) in the number of keys'
const REWRITE = 'O(1); O(N) in the length of a string, which is rewritten'
const VALUE = 'O(N) in the size of the value'
const CURSOR = 'O(1) for a call, O(N) for all keys'
const RENAME = 'O(1); O(N) for a hash of N fields whose slot changes'

/**
 * HOLDFAST.SCAN cursor end-slot [MATCH pattern] [COUNT count] [TYPE type]
 *
 * SCAN for a gateway in front of several groups. Stops before `end-slot` and then returns the first cursor of
 * that slot, which another group may own.
 */
function scanUntilSlot(transaction: KvTransaction, args: Args): Reply | undefined {
  const endSlot = parseInteger(args[2])
  if (typeof endSlot !== 'number' || endSlot < 1 || endSlot > SLOT_COUNT) return NOT_AN_INTEGER
  return scanKeys(transaction, args, 3, scanPositionOfSlot(endSlot))
}

export const GENERIC_COMMANDS: readonly KvCommandSpec[] = [
  define(
    'copy',
    -3,
    GROW,
    [
      '6.2.0',
      'O(N) in the size of a collection; O(1) for a string',
      'Copies a value with its expiry to another key.',
    ],
    copy,
    keysAt(1, 2),
  ),
  define(
    'del',
    -2,
    WRITE,
    ['1.0.0', EACH, 'Deletes keys and returns the number deleted. The cost does not depend on their size.'],
    deleteKeys,
    keysAt(1, -1),
  ),
  define(
    'dump',
    2,
    READ,
    ['2.6.0', VALUE, 'Returns a value in a form that RESTORE reads, here and in Redis.'],
    guarded((transaction, args) => dumpValue(transaction, openKey(transaction, args[1] as ByteString))),
  ),
  define(
    'exists',
    -2,
    READ_FAST,
    ['1.0.0', EACH, 'Returns how many of the keys exist; a repeated key is counted each time.'],
    countExisting,
    keysAt(1, -1),
  ),
  define(
    'expire',
    -3,
    WRITE_FAST,
    ['1.0.0', REWRITE, 'Sets the time to live of a key in seconds.'],
    (transaction, args) => setKeyExpiry(transaction, args, { isSeconds: true, isAbsolute: false }),
  ),
  define(
    'expireat',
    -3,
    WRITE_FAST,
    ['1.2.0', REWRITE, 'Sets the expiry of a key as a Unix time in seconds.'],
    (transaction, args) => setKeyExpiry(transaction, args, { isSeconds: true, isAbsolute: true }),
  ),
  define(
    'expiretime',
    2,
    READ_FAST,
    [
      '7.0.0',
      'O(1)',
      'Returns the Unix time in seconds at which a key expires; -1: never, -2: there is no such key.',
    ],
    ttl,
  ),
  define(
    'holdfast.scan',
    -3,
    READ,
    ['7.0.0', CURSOR, 'Scans keys up to the start of a slot. Used by gateways.'],
    scanUntilSlot,
    { keys: null },
  ),
  define(
    'keys',
    2,
    READ,
    [
      '1.0.0',
      EACH,
      'Returns all keys that match a pattern. A hash tag before the first wildcard limits it to one slot. Prefer SCAN for large data sets.',
    ],
    (transaction, args) => allKeys(transaction, args[1]),
    { keys: null, categories: ['@keyspace', '@dangerous'] },
  ),
  define('move', 3, WRITE_FAST, ['1.0.0', 'O(1)', 'Moves a key with its expiry to another database.'], move),
  define(
    'object|encoding',
    3,
    READ,
    ['2.2.3', 'O(1); O(N) for a hash of up to 128 fields', 'Returns the Redis encoding name of a value.'],
    (transaction, args) => encodingOf(transaction, args[2]),
    keysAt(2, 2),
  ),
  define(
    'object|freq',
    3,
    READ,
    ['4.0.0', 'O(1)', 'Rejected: access frequency is not tracked.'],
    objectStatistic,
    keysAt(2, 2),
  ),
  define(
    'object|idletime',
    3,
    READ,
    ['2.2.3', 'O(1)', 'Returns 0: access times are not tracked.'],
    objectStatistic,
    keysAt(2, 2),
  ),
  define(
    'object|refcount',
    3,
    READ,
    ['2.2.3', 'O(1)', 'Returns 1: values are not shared.'],
    objectStatistic,
    keysAt(2, 2),
  ),
  define('persist', 2, WRITE_FAST, ['2.2.0', REWRITE, 'Removes the expiry of a key.'], persist),
  acceptingQueueGuard(
    define(
      'pexpire',
      -3,
      WRITE_FAST,
      ['2.6.0', REWRITE, 'Sets the time to live of a key in milliseconds.'],
      (transaction, args) => setKeyExpiry(transaction, args, { isSeconds: false, isAbsolute: false }),
    ),
  ),
  define(
    'pexpireat',
    -3,
    WRITE_FAST,
    ['2.6.0', REWRITE, 'Sets the expiry of a key as a Unix time in milliseconds.'],
    (transaction, args) => setKeyExpiry(transaction, args, { isSeconds: false, isAbsolute: true }),
  ),
  define(
    'pexpiretime',
    2,
    READ_FAST,
    [
      '7.0.0',
      'O(1)',
      'Returns the Unix time in milliseconds at which a key expires; -1: never, -2: there is no such key.',
    ],
    ttl,
  ),
  define(
    'pttl',
    2,
    READ_FAST,
    ['2.6.0', 'O(1)', 'Returns the time to live in milliseconds; -1: no expiry, -2: no such key.'],
    ttl,
  ),
  define(
    'randomkey',
    1,
    READ,
    ['1.0.0', 'O(1)', 'Returns a random key; the distribution is not uniform.'],
    randomKey,
    { keys: null },
  ),
  define(
    'rename',
    3,
    WRITE,
    ['1.0.0', RENAME, 'Renames a key, replacing any key with the new name.'],
    rename,
    keysAt(1, 2),
  ),
  define(
    'renamenx',
    3,
    WRITE_FAST,
    ['1.0.0', RENAME, 'Renames a key unless the new name exists.'],
    renamenx,
    keysAt(1, 2),
  ),
  define(
    'restore',
    -4,
    GROW,
    ['2.6.0', VALUE, 'Creates a key from a DUMP payload of Holdfast, Redis 6.2 to 8 or Valkey.'],
    restore,
    { ...keysAt(1, 1), categories: ['@keyspace', '@dangerous'] },
  ),
  define(
    'scan',
    -2,
    READ,
    ['2.8.0', CURSOR, 'Returns a batch of keys and the next cursor, 0 when done.'],
    (transaction, args) => scanKeys(transaction, args, 2, SCAN_POSITION_END),
    { keys: null },
  ),
  define(
    'sort_ro',
    -2,
    READ,
    ['7.0.0', 'O(N log N)', 'Sorts the elements of a list, set or sorted set.'],
    (transaction, args) => sortKey(transaction, args, false),
    { ...keysAt(1, 1), categories: ['@dangerous', '@list', '@set', '@sortedset'] },
  ),
  define(
    'sort',
    -2,
    GROW,
    ['1.0.0', 'O(N log N)', 'Sorts the elements of a list, set or sorted set, and can store the result.'],
    (transaction, args) => sortKey(transaction, args, true),
    { ...keysAt(1, 1), categories: ['@dangerous', '@list', '@set', '@sortedset'] },
  ),
  define(
    'touch',
    -2,
    READ_FAST,
    ['3.2.1', EACH, 'Returns how many of the keys exist. The same as EXISTS: no key is ever evicted.'],
    countExisting,
    keysAt(1, -1),
  ),
  define(
    'ttl',
    2,
    READ_FAST,
    ['1.0.0', 'O(1)', 'Returns the time to live in seconds; -1: no expiry, -2: no such key.'],
    ttl,
  ),
  define('type', 2, READ_FAST, ['1.0.0', 'O(1)', 'Returns the type of a key.'], typeOfKey),
  define(
    'unlink',
    -2,
    WRITE_FAST,
    ['4.0.0', EACH, 'Deletes keys; the same as DEL.'],
    deleteKeys,
    keysAt(1, -1),
  ),
]
