/** From cluster version 7, a background command removes about 4 MiB at a time. Earlier entries replay as they were applied. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FEATURE_VERSIONS } from '../../../src/base/feature-versions.ts'
import type { ShardExecutor } from '../../../src/base/shard.ts'
import { EmptyRanges } from '../../../src/replica/state/empty-ranges.ts'
import { databasesAt } from '../../../src/state/keys/keyspace/databases.ts'
import { companionRangesOfSlots, dataRangesOfSlots } from '../../../src/state/keys/record-keys.ts'
import { executeShardStep, parseDropped, ShardStep } from '../../../src/state/tables/shard/execute-shard.ts'
import { batchKey, EMPTY_HEAD, formatHead, HEAD_KEY } from '../../../src/state/tables/shard/shard-records.ts'
import { createKvClient, type KvClient } from '../../support/kv-client.ts'

const VALUE = 'x'.repeat(1_500_000)
const COUNT = 8

/** Runs `step` until it reports that no work remains. Returns the number of large records after each call. */
function drain({ host }: KvClient, step: () => boolean): number[] {
  const counts: number[] = []
  for (let hasMore = true; hasMore;) {
    hasMore = step()
    counts.push(host.records().filter(({ value }) => value.length >= VALUE.length).length)
  }
  return [...new Set(counts)]
}

const shards: ShardExecutor = (records, args, isQuery) => {
  if (args[0] !== 'fill') return executeShardStep(records, args, isQuery)
  for (let at = 1; at <= COUNT; at++) records.write(batchKey(at), VALUE, null)
  records.write(HEAD_KEY, formatHead({ ...EMPTY_HEAD, next: COUNT + 1 }), null)
  return ''
}

for (const [machineVersion, expected] of [
  [FEATURE_VERSIONS.smallBatches - 1, [0]],
  [FEATURE_VERSIONS.smallBatches, [5, 2, 0]],
] as const) {
  const createClient = (): KvClient =>
    Object.assign(createKvClient({ isCold: true, shards }), { machineVersion })

  test(`expiry at version ${machineVersion}`, () => {
    const client = createClient()
    for (let at = 0; at < COUNT; at++) client.call('set', `k${at}`, VALUE, 'px', '1')
    client.timeMs += 10
    assert.deepEqual(
      drain(client, () => client.maintain({ kind: 'expireDue', limit: 200 }) === 200),
      expected,
    )
  })

  test(`the fields of a deleted hash at version ${machineVersion}`, () => {
    const client = createClient()
    for (let at = 0; at < COUNT; at++) client.call('hset', 'h', `f${at}`, VALUE)
    client.call('del', 'h')
    assert.deepEqual(
      drain(client, () => client.maintain({ kind: 'collectGarbage', limit: 200 }) === 200),
      expected,
    )
  })

  test(`a dropped shard at version ${machineVersion}`, () => {
    const client = createClient()
    const context = { timeMs: client.timeMs, seed: 1, machineVersion, scope: '' }
    const run = (...args: string[]): string =>
      client.host.execute({ kind: 'shard', shard: '0123456789', args, session: null }, context)
        .reply as string
    run('fill')
    assert.deepEqual(
      drain(client, () => parseDropped(run(ShardStep.drop, '32')) === 32),
      expected,
    )
  })
}

test('the emptied prefixes of all ranges of moved slots are remembered, so that no step rescans deleted values', () => {
  const databases = databasesAt(FEATURE_VERSIONS.smallBatches)
  const ranges = [...dataRangesOfSlots(0, 511, 1, databases), ...companionRangesOfSlots(0, 511, 1)]
  const empty = new EmptyRanges()
  for (const { from, to } of ranges) empty.learn(from, to)
  for (const { from, to } of ranges) {
    assert.equal(empty.beginOf(from, to), to)
    empty.put(`${from}key`)
    assert.equal(empty.beginOf(from, to), from)
  }
})

test('the scan that discovers queues reads small pages', () => {
  const client = createKvClient({ isCold: true })
  for (let at = 0; at < COUNT; at++) client.call('set', `k${at}`, VALUE)
  const cursors = ['0']
  do cursors.unshift((client.call('scan', cursors[0] ?? '', 'type', 'queue', 'count', '500') as [string])[0])
  while (cursors[0] !== '0')
  assert.equal(cursors.length - 1, 4)
})
