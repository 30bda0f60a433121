/** PEXPIRE key milliseconds [NX | XX | GT | LT] */
import type { KvCommandSpec } from '../../../command-spec.ts'
import { setKeyExpiry } from '../expire.ts'

export const pexpireCommand: KvCommandSpec = {
  info: {
    name: 'pexpire',
    arity: -3,
    flags: ['write', 'fast'],
    keys: { first: 1, last: 1, step: 1 },
    categories: ['@keyspace'],
    docs: {
      summary: 'Sets the time to live of a key in milliseconds.',
      since: '2.6.0',
      group: 'generic',
      complexity: 'O(1); O(N) in the length of a string, which is rewritten',
    },
  },
  execute(transaction, args) {
    return setKeyExpiry(transaction, args, { isSeconds: false, isAbsolute: false })
  },
}
