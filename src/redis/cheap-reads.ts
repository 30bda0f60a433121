/** The reads that may go through the log, where every replica executes them (docs/internals/design/call-order.md). */
import type { ByteString } from '../base/bytes.ts'

const OF_KEY = [
  'get',
  'exists',
  'type',
  'strlen',
  'ttl',
  'pttl',
  'hlen',
  'llen',
  'scard',
  'zcard',
  'xlen',
  'holdfast.revisions',
]
const OF_MEMBER = ['hget', 'hexists', 'sismember', 'zscore']
const WORDS = new Map([
  ...OF_KEY.map((name) => [name, 2] as const),
  ...OF_MEMBER.map((name) => [name, 3] as const),
])

/** Whether the command looks up a single value. `name` is in lower case. */
export function isCheapRead(name: string, args: readonly ByteString[]): boolean {
  return WORDS.get(name) === args.length
}
