import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeGroupId } from '../../base/ids.ts'
import type { KvCommand } from '../../state/keys/command.ts'
import { PendingWrites } from './pending-writes.ts'

test('a retry shares the outcome of its pending original, unless its term, sequence or content differs', () => {
  const pending = new PendingWrites()
  const outcomes: unknown[] = []
  const join = ({ term = 1, sequence = 5, lowestUnacknowledged = 1, key = 'a' } = {}) =>
    pending.join(
      { group: makeGroupId(1), isWrite: true, term },
      {
        kind: 'command',
        args: ['incr', key],
        session: { id: 's', startedMs: 0, sequence, lowestUnacknowledged },
      } as unknown as KvCommand,
      { reply: (reply) => outcomes.push(reply), fail: ({ kind }) => outcomes.push(kind) },
    )
  const original = join()
  assert.equal(join({ lowestUnacknowledged: 4 }), null)
  for (const other of [{ term: 2 }, { sequence: 6 }, { key: 'b' }]) assert.notEqual(join(other), null)
  original?.fail({ kind: 'notCommitted' })
  const [second] = [join(), join()]
  second?.reply(1)
  assert.deepEqual(outcomes, ['notCommitted', 'notCommitted', 1, 1])
  assert.notEqual(join(), null)
})
