import assert from 'node:assert/strict'
import { test } from 'node:test'
import { STATEMENTS_MAX } from '../../api/arguments.ts'
import { commitWithOutsideReads } from './outside-checks.ts'
import { OutsideReads } from './outside-reads.ts'

const origin = { clusterId: null, database: 'default', redisDatabase: 0 }
const reader = { origin, send: async () => 7 }

test('reads beyond the limit succeed, but their transaction does not commit', async () => {
  const reads = new OutsideReads(origin, false)
  for (let id = 0; id <= STATEMENTS_MAX; id++)
    assert.equal(await reads.run(reader, 'count', ['rows', { where: { id } }]), 7)
  const attempt = {
    transport: { call: () => assert.fail('nothing is sent') },
    signal: undefined,
    reads,
    earlier: [],
    rowLog: null,
    writesKeyBlindly: async () => false,
  }
  await assert.rejects(commitWithOutsideReads(attempt, [[], [], [], {}]), /split it.*db\.outside/)
})

test('a repeated read counts once unless its result changes, and a read after the callback not at all', async () => {
  const reads = new OutsideReads(origin, false)
  for (const count of [1, 1, 2]) await reads.run({ origin, send: async () => count }, 'count', ['rows', {}])
  const late = reads.run(reader, 'count', ['rows', {}])
  reads.end()
  assert.deepEqual([await late, reads.tableReads.map(({ result }) => result)], [7, [1, 2]])
})
