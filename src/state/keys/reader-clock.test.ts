/** Tests reads that report a duration while no log entry advances logical time. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createKvClient, showReply, TEST_START_MS } from '../../../test/support/kv-client.ts'

function createQuietClient() {
  const client = createKvClient()
  client.call('set', 'k', 'v', 'ex', '100')
  client.call('xadd', 's', '1-0', 'f', 'v')
  client.call('xgroup|create', 'create', 's', 'g', '0')
  client.call('xreadgroup', 'group', 'g', 'c', 'streams', 's', '>')
  return (clockOffsetMs: number, line: string): string => {
    const context = { timeMs: TEST_START_MS, seed: 1, machineVersion: client.machineVersion, scope: '' }
    const outcome = client.host.query(
      { kind: 'client', args: line.split(' '), session: null },
      { ...context, clockMs: TEST_START_MS + clockOffsetMs },
    )
    assert.ok(outcome.kind === 'done')
    return showReply(outcome.reply)
  }
}

test("idle times and TTLs follow the reader's clock while no log entries are written", () => {
  const read = createQuietClient()
  assert.equal(read(40_000, 'xpending s g idle 5000 - + 10'), '[["1-0", "c", 40000, 1]]')
  assert.match(read(40_000, 'xinfo|consumers consumers s g'), /"idle": 40000, "inactive": 40000/)
  assert.deepEqual([read(40_000, 'ttl k'), read(40_000, 'pttl k')], ['60', '60000'])
})

test('a clock that is behind logical time does not lengthen a TTL', () => {
  const read = createQuietClient()
  assert.deepEqual(
    [read(-5_000, 'pttl k'), read(-5_000, 'xpending s g - + 1')],
    ['100000', '[["1-0", "c", 0, 1]]'],
  )
})
