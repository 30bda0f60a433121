/** CLUSTER GETKEYSINSLOT slot count */
import type { KvCommandSpec } from '../command-spec.ts'
import { getKeysInSlot } from '../slot-keys.ts'

export const clusterGetkeysinslotCommand: KvCommandSpec = {
  info: {
    name: 'cluster|getkeysinslot',
    arity: 4,
    flags: ['stale'],
    keys: null,
    categories: [],
    docs: {
      summary: 'Returns keys of a hash slot, up to a number of them.',
      since: '3.0.0',
      group: 'cluster',
      complexity: 'O(N) in the keys of the slot',
    },
  },
  execute: getKeysInSlot,
}
