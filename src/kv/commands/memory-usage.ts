/** MEMORY USAGE key [SAMPLES count] */
import type { KvCommandSpec } from '../command-spec.ts'
import { memoryUsage } from '../types/generic/memory-usage.ts'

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
