/**
 * Sends the same random key commands to a real redis-server and to Holdfast; all replies must match. Also tests the
 * harness: two real servers agree, and a planted difference is detected.
 */
import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import { kvCommands } from '../../../src/state/keys/command-table.ts'
import { compareEndpoints } from './compare-endpoints.ts'
import { startMachineEndpoint } from './machine-endpoint.ts'
import { GENERATORS } from './random-commands.ts'
import { NEWER_GENERATORS } from './random-newer-commands.ts'
import { type RunningServer, redisServerMissing, startRedisServer } from './redis-server.ts'
import { connectRespClient } from './resp-client.ts'

const SEEDS = [1, 2, 3, 4, 5, 6]
const PIPELINES = 300
/** The total over all seeds. A longer run: `node test/compatibility/differential/compare.ts --commands 500000`. */
const CALLS_MIN = 20_000
/** Commands without a random generator: they are compared by a separate check, or only between Holdfast nodes. */
const WITHOUT_GENERATOR = new Set([
  'dbsize',
  'scan',
  'holdfast.keyspace',
  'holdfast.revisions',
  'holdfast.scan',
  'holdfast.watch',
  // redis-server refuses these outside cluster mode; sim/regressions checks their replies.
  'cluster|countkeysinslot',
  'cluster|getkeysinslot',
])

test('every key command has a random call generator', () => {
  // Scripts need a real node: see scripts.test.ts and node-commands.test.ts. Redis has no queues.
  const isCoveredElsewhere = (name: string): boolean =>
    ['scripting', 'queue'].includes(kvCommands.get(name)?.info.docs.group ?? '')
  const missing = [...kvCommands.keys()].filter(
    (name) =>
      !(name in GENERATORS) &&
      !(name in NEWER_GENERATORS) &&
      !WITHOUT_GENERATOR.has(name) &&
      !isCoveredElsewhere(name),
  )
  assert.deepEqual(missing, [])
})

describe('the same replies as redis-server', { skip: redisServerMissing() ?? false }, () => {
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

  let compared = 0
  for (const seed of SEEDS) {
    const protocol = seed % 2 === 0 ? '2' : '3'
    test(`seed ${seed}, RESP${protocol}`, async () => {
      const comparison = {
        left: reference.endpoint,
        right: ours.endpoint,
        seed,
        protocol,
        pipelines: PIPELINES,
      } as const
      const { calls, difference } = await compareEndpoints(comparison)
      assert.equal(difference, null)
      compared += calls
    })
  }

  test(`${CALLS_MIN} calls were compared`, () => {
    assert.ok(compared >= CALLS_MIN, `only ${compared}`)
  })
})

describe('the comparison harness', { skip: redisServerMissing() ?? false }, () => {
  let left: RunningServer
  let right: RunningServer
  before(async () => {
    left = await startRedisServer()
    right = await startRedisServer()
  })
  after(async () => {
    await left?.stop()
    await right?.stop()
  })

  test('two real servers agree', async () => {
    for (const protocol of ['2', '3'] as const) {
      const comparison = { left: left.endpoint, right: right.endpoint, seed: 77, protocol, pipelines: 60 }
      assert.deepEqual((await compareEndpoints(comparison)).difference, null)
    }
  })

  test('a server that behaves differently is detected', async () => {
    const client = await connectRespClient(right.endpoint)
    const planted: readonly (readonly string[])[] = [
      ['acl', 'setuser', 'default', '-strlen'],
      ['acl', 'setuser', 'default', '+strlen', '-persist'],
    ]
    for (const difference of planted) {
      await client.call(...difference)
      const comparison = {
        left: left.endpoint,
        right: right.endpoint,
        seed: 78,
        protocol: '2',
        pipelines: 60,
      } as const
      assert.match((await compareEndpoints(comparison)).difference ?? '', /NOPERM/)
    }
    client.close()
  })
})
