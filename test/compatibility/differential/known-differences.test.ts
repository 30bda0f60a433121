/**
 * Replies that differ from redis-server, by design or because the feature has not been needed yet. When a difference is
 * fixed, remove it from this list and add its calls to `random-commands.ts`.
 */
import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import { startMachineEndpoint } from './machine-endpoint.ts'
import { type RunningServer, redisServerMissing, startRedisServer } from './redis-server.ts'
import { connectRespClient } from './resp-client.ts'

type Difference = {
  readonly why: string
  readonly calls: readonly (readonly string[])[]
  /** Replies to the last call. */
  readonly theirs: RegExp
  readonly ours: RegExp
}

const DIFFERENCES: readonly Difference[] = [
  {
    why: 'an expiry time is reduced to 2^53 - 1 ms',
    calls: [
      ['set', 'k', 'v'],
      ['pexpireat', 'k', '9223372036854775807'],
      ['pexpiretime', 'k'],
    ],
    theirs: /^9223372036854775807$/,
    ours: /^9007199254740991$/,
  },
  {
    why: 'a score of -0 is stored as 0, also in a large sorted set',
    calls: [
      ['del', 'k'],
      ['zadd', 'k', '1', 'long'.repeat(20)],
      ['zadd', 'k', '-0', 'm'],
      ['zscore', 'k', 'm'],
    ],
    theirs: /^-0$/,
    ours: /^0$/,
  },
  {
    why: 'SORT does not fail because an earlier command had a number out of range',
    calls: [
      ['del', 'k', 'z'],
      ['rpush', 'k', '1.5'],
      ['zadd', 'z', '1e999', 'm'],
      ['sort', 'k', 'store', 'out'],
    ],
    theirs: /^ERR One or more scores can't be converted into double$/,
    ours: /^1$/,
  },
  {
    why: 'hexadecimal numbers are rejected',
    calls: [
      ['del', 'k'],
      ['incrbyfloat', 'k', '0x10'],
    ],
    theirs: /^16$/,
    ours: /^ERR value is not a valid float$/,
  },
]

describe('known differences from redis-server', { skip: redisServerMissing() ?? false }, () => {
  let reference: RunningServer
  let ours: RunningServer
  before(async () => {
    reference = await startRedisServer()
    ours = await startMachineEndpoint()
  })
  after(async () => {
    await reference?.stop()
    await ours?.stop()
  })

  for (const difference of DIFFERENCES) {
    test(difference.why, async () => {
      for (const [server, expected] of [
        [reference, difference.theirs],
        [ours, difference.ours],
      ] as const) {
        const client = await connectRespClient(server.endpoint)
        const reply = (await client.pipeline(difference.calls)).at(-1)
        client.close()
        assert.ok(reply !== undefined && 'text' in reply)
        assert.match(reply.text ?? '', expected)
      }
    })
  }
})
