/** DBSIZE */
import type { KvCommandSpec } from '../command-spec.ts'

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
