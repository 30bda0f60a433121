/** DUMP key */
import type { ByteString } from '../../../../base/bytes.ts'
import type { KvCommandSpec } from '../../../command-spec.ts'
import { dumpValue } from '../../../dump/dump-value.ts'
import { openKey } from '../../aggregate/aggregate-key.ts'
import { guarded } from '../../aggregate/control-flow.ts'

export const dumpCommand: KvCommandSpec = {
  info: {
    name: 'dump',
    arity: 2,
    flags: ['readonly'],
    keys: { first: 1, last: 1, step: 1 },
    categories: ['@keyspace'],
    docs: {
      summary: 'Returns a value in a form that RESTORE reads, here and in Redis.',
      since: '2.6.0',
      group: 'generic',
      complexity: 'O(N) in the size of the value',
    },
  },
  execute: guarded((transaction, args) =>
    dumpValue(transaction, openKey(transaction, args[1] as ByteString)),
  ),
}
