/** CLUSTER COUNTKEYSINSLOT slot */
import type { KvCommandSpec } from '../command-spec.ts'
import { countKeysInSlot } from '../slot-keys.ts'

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
      complexity: 'O(N) in the keys of the slot',
    },
  },
  execute: countKeysInSlot,
}
