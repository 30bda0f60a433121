/** DEL key [key …] */
import type { KvCommandSpec } from '../../../command-spec.ts'
import { deleteKeys } from '../generic.ts'

export const delCommand: KvCommandSpec = {
  info: {
    name: 'del',
    arity: -2,
    flags: ['write'],
    keys: { first: 1, last: -1, step: 1 },
    categories: ['@keyspace'],
    docs: {
      summary: 'Deletes keys and returns the number deleted. The cost does not depend on their size.',
      since: '1.0.0',
      group: 'generic',
      complexity: 'O(N) in the number of keys',
    },
  },
  execute(transaction, args) {
    return deleteKeys(transaction, args)
  },
}
