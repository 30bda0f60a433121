/** OBJECT ENCODING key: the encoding that Redis would report for the value */
import type { ByteString } from '../../../../base/bytes.ts'
import type { KvCommandSpec } from '../../../command-spec.ts'
import { encodingOf } from '../object-encoding.ts'

export const objectEncodingCommand: KvCommandSpec = {
  info: {
    name: 'object|encoding',
    arity: 3,
    flags: ['readonly'],
    keys: { first: 2, last: 2, step: 1 },
    categories: ['@keyspace'],
    docs: {
      summary: 'Returns the Redis encoding name of a value.',
      since: '2.2.3',
      group: 'generic',
      complexity: 'O(1); O(N) for a hash of up to 128 fields',
    },
  },
  execute: (transaction, args) => encodingOf(transaction, args[2] as ByteString),
}
