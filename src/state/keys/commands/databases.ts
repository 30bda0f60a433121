/** The command table rows that act on whole databases. */

import type { ByteString } from '../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { KvCommandSpec } from '../command-spec.ts'
import { databasesAt, NO_SUCH_DATABASE, parseDatabase } from '../keyspace/databases.ts'
import { flushAll, flushDatabase } from '../keyspace/flush.ts'
import { readCounts } from '../keyspace/key-counts.ts'
import { error, OK } from '../reply.ts'

/** DBSIZE */
export const dbsizeCommand: KvCommandSpec = {
  info: {
    name: 'dbsize',
    arity: 1,
    flags: ['readonly', 'fast'],
    keys: null,
    categories: ['@keyspace'],
    docs: {
      summary: 'Returns the number of keys, including expired keys that are not yet deleted.',
      since: '1.0.0',
      group: 'server',
      complexity: 'O(1)',
    },
  },
  execute(transaction) {
    return transaction.keyCount()
  },
}

/** FLUSHALL [ASYNC | SYNC] */
export const flushallCommand: KvCommandSpec = {
  info: {
    name: 'flushall',
    arity: -1,
    flags: ['write'],
    keys: null,
    categories: ['@keyspace', '@dangerous'],
    docs: {
      summary: 'Deletes every key of every database, at once.',
      since: '1.0.0',
      group: 'server',
      complexity: 'O(1)',
    },
  },
  execute(transaction, args) {
    return flushAll(transaction, args)
  },
}

/** FLUSHDB [ASYNC | SYNC] */
export const flushdbCommand: KvCommandSpec = {
  info: {
    name: 'flushdb',
    arity: -1,
    flags: ['write'],
    keys: null,
    categories: ['@keyspace', '@dangerous'],
    docs: {
      summary: 'Deletes every key of the selected database.',
      since: '1.0.0',
      group: 'server',
      complexity: 'O(1) if the other databases are empty, otherwise O(N)',
    },
  },
  execute(transaction, args) {
    return flushDatabase(transaction, args)
  },
}

const BAD_FIRST = error('ERR invalid first DB index')
const BAD_SECOND = error('ERR invalid second DB index')
const NOT_SUPPORTED = error('ERR SWAPDB of two different databases is not supported; use MOVE')

/** SWAPDB index1 index2. Each key record includes its database number, so a swap would have to rewrite every key. */
export const swapdbCommand: KvCommandSpec = {
  info: {
    name: 'swapdb',
    arity: 3,
    flags: ['write', 'fast'],
    keys: null,
    categories: ['@keyspace', '@dangerous'],
    docs: {
      summary: 'Rejected unless both databases are the same.',
      since: '4.0.0',
      group: 'server',
      complexity: 'O(1)',
    },
  },
  execute({ machineVersion }, args) {
    const first = parseDatabase(args[1] as ByteString, machineVersion)
    const second = parseDatabase(args[2] as ByteString, machineVersion)
    if (typeof first !== 'number' && first !== NO_SUCH_DATABASE) return BAD_FIRST
    if (typeof second !== 'number' && second !== NO_SUCH_DATABASE) return BAD_SECOND
    if (typeof first !== 'number' || typeof second !== 'number') return NO_SUCH_DATABASE
    return first === second ? OK : NOT_SUPPORTED
  },
}

/** HOLDFAST.KEYSPACE: reads every key counter, which also brings the counters into the replica's cache. */
export const holdfastKeyspaceCommand: KvCommandSpec = {
  info: {
    name: 'holdfast.keyspace',
    arity: 1,
    flags: ['readonly', 'fast'],
    keys: null,
    categories: ['@keyspace'],
    docs: {
      summary: "Returns the number of the group's keys in each database.",
      since: '7.0.0',
      group: 'server',
      complexity: 'O(1)',
    },
  },
  execute(transaction) {
    const keys = databasesAt(FEATURE_VERSIONS.databases).map(
      (database) => readCounts((key) => transaction.get(key), database)?.keys,
    )
    return keys.every((count) => count !== undefined) ? keys : undefined
  },
}
