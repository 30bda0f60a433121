/** The command table rows of the subcommands that read keys. */
import type { KvCommandSpec } from '../command-spec.ts'
import { countKeysInSlot, getKeysInSlot } from '../keyspace/slot-keys.ts'
import { memoryUsage } from '../types/generic/memory-usage.ts'

/** CLUSTER COUNTKEYSINSLOT slot */
export const clusterCountkeysinslotCommand: KvCommandSpec = {
  info: {
    name: 'cluster|countkeysinslot',
    arity: 3,
    flags: ['stale'],
    keys: null,
    categories: [],
    docs: {
      summary: 'Returns the number of keys in a hash slot.',
      since: '3.0.0',
      group: 'cluster',
      complexity: 'O(N) in the number of keys in the slot',
    },
  },
  execute: countKeysInSlot,
}

/** CLUSTER GETKEYSINSLOT slot count */
export const clusterGetkeysinslotCommand: KvCommandSpec = {
  info: {
    name: 'cluster|getkeysinslot',
    arity: 4,
    flags: ['stale'],
    keys: null,
    categories: [],
    docs: {
      summary: 'Returns up to the given number of keys in a hash slot.',
      since: '3.0.0',
      group: 'cluster',
      complexity: 'O(N) in the number of keys in the slot',
    },
  },
  execute: getKeysInSlot,
}

/** MEMORY USAGE key [SAMPLES count] */
export const memoryUsageCommand: KvCommandSpec = {
  info: {
    name: 'memory|usage',
    arity: -3,
    flags: ['readonly'],
    keys: { first: 2, last: 2, step: 1 },
    categories: [],
    docs: {
      summary: 'Returns the storage size of a key in bytes.',
      since: '4.0.0',
      group: 'server',
      complexity: 'O(N) in the samples',
    },
  },
  execute: memoryUsage,
}
