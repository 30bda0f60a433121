/** PTTL key */

import type { ByteString } from '../../../../base/bytes.ts'
import type { KvCommandSpec } from '../../../command-spec.ts'
import { NO_EXPIRY, recordExpireMs } from '../../../record.ts'
import { NEVER_EXPIRES, NO_SUCH_KEY } from '../expire.ts'

export const pttlCommand: KvCommandSpec = {
  info: {
    name: 'pttl',
    arity: 2,
    flags: ['readonly', 'fast'],
    keys: { first: 1, last: 1, step: 1 },
    categories: ['@keyspace'],
    docs: {
      summary: 'Returns the time to live in milliseconds; -1: no expiry, -2: no such key.',
      since: '2.6.0',
      group: 'generic',
      complexity: 'O(1)',
    },
  },
  execute(transaction, args) {
    const entry = transaction.open(args[1] as ByteString)
    if (entry === undefined) return undefined
    if (entry.live === null) return NO_SUCH_KEY
    const expireMs = recordExpireMs(entry.live)
    return expireMs === NO_EXPIRY ? NEVER_EXPIRES : expireMs - transaction.nowMs
  },
}
