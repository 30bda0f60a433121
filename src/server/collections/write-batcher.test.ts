/** Which writes share a proposal, and what each of them learns from its outcome. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Rows } from '../../collections/column.ts'
import type { GuardedOutcome, WriteGuards } from '../../collections/shard/guarded-write.ts'
import { hashesOf } from '../../collections/shard/watches.ts'
import { type ShardWrite, WriteBatcher } from './write-batcher.ts'

const KEY = 100
const APPLIED: GuardedOutcome = { kind: 'applied', time: 5n, result: 0 }

function rowOf(key: number): Rows {
  const values = BigInt64Array.of(BigInt(key))
  return { count: 1, columns: new Map([[KEY, { kind: 'longs', length: 1, validity: null, values }]]) }
}

const write = (key: number, guards: Partial<WriteGuards> = {}): ShardWrite => ({
  shard: 'shard',
  batches: [{ kind: 'rows', partition: 0, rows: rowOf(key) }],
  guards: { keyField: KEY, ...guards },
})
const tagged = (id: string, result = 1) => ({ request: { id, delivery: null, result } })
const reading = (key: number) => ({
  unchangedSince: 1,
  watches: [{ fields: [KEY], hashes: hashesOf(rowOf(key), [KEY]) }],
})

async function propose(writes: ShardWrite[], replies: GuardedOutcome[] = []) {
  const sent: ShardWrite[] = []
  const batcher = new WriteBatcher(
    { endOfTurn: setImmediate },
    async (one) => replies[sent.push(one) - 1] ?? APPLIED,
  )
  return { outcomes: await Promise.all(writes.map((one) => batcher.propose(one))), sent }
}

test('children of one parent table share a write, which checks all their parents', async () => {
  const child = (key: number, batches: ShardWrite['batches'] = []): ShardWrite => ({
    ...write(key),
    linked: [{ shard: 'parents', batches, guards: { keyField: KEY, ...reading(10 * key) } }],
  })
  const { sent } = await propose([child(1), child(2), child(3, write(30).batches)])
  const hashes = [10, 20, 30].flatMap((key) => hashesOf(rowOf(key), [KEY]))
  assert.deepEqual(
    sent.map(({ linked }) => linked?.map(({ guards }) => guards.watches)),
    [[[{ fields: [KEY], hashes: hashes.slice(0, 2) }]], [[{ fields: [KEY], hashes: hashes.slice(2) }]]],
  )
})

test('a joined write has the watches and the receipt of each member', async () => {
  const { outcomes, sent } = await propose([
    write(1, { ...reading(8), ...tagged('a', 3), note: 'x' }),
    write(2, { ...reading(9), ...tagged('b', 4), note: 'y' }),
  ])
  assert.deepEqual(outcomes, [
    { ...APPLIED, result: 3, note: 'x' },
    { ...APPLIED, result: 4, note: 'y' },
  ])
  assert.deepEqual(
    sent.map(({ guards }) => guards),
    [
      {
        keyField: KEY,
        unchangedSince: 1,
        watches: [{ fields: [KEY], hashes: [8, 9].flatMap((key) => hashesOf(rowOf(key), [KEY])) }],
        requests: [
          { ...tagged('a', 3).request, note: 'x' },
          { ...tagged('b', 4).request, note: 'y' },
        ],
      },
    ],
  )
})

test('writes that the shard must compare or check differently are proposed separately, in order', async () => {
  const pairs = {
    sameKey: [write(1, reading(8)), write(1, reading(9))],
    watchedRow: [write(1, reading(8)), write(2, reading(1))],
    olderRead: [write(1, { unchangedSince: 2 }), write(2, { unchangedSince: 1 })],
    olderConstraints: [write(1, { constraintRevision: 2 }), write(2, { constraintRevision: 1 })],
    retry: [write(1, tagged('a')), write(1, tagged('a'))],
    chosenKey: [write(1, { givenKeys: [[1, 1]] }), write(1, { generatedKeys: [[1, 1]] })],
    otherGuard: [write(1), write(2, { ignoresReservation: true })],
  }
  for (const [name, writes] of Object.entries(pairs))
    assert.deepEqual((await propose(writes)).sent, writes, name)
})

test('after a refusal, each member is proposed on its own', async () => {
  const writes = [write(1, tagged('a')), write(2, tagged('b'))]
  const replies: GuardedOutcome[] = [{ kind: 'conflict' }, { ...APPLIED, kind: 'duplicate' }, APPLIED]
  const { outcomes, sent } = await propose(writes, replies)
  assert.deepEqual([outcomes, sent.slice(1)], [replies.slice(1), writes])
})
