/** Examples of what the executor does, on a table of accounts in which account 1 holds 100 and account 2 holds 50. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeField } from '../../../test/support/collections/arbitrary-rows.ts'
import { definitionOf, HostedShard, SHARD } from '../../../test/support/collections/hosted-shard.ts'
import { DataType } from '../schema.ts'
import { matchesAny } from '../shard/watches.ts'
import { finish } from '../task.ts'
import { keysInBlock, type RowBlock, toRows } from '../values/row-block.ts'
import { digestOf } from './digest.ts'
import type { Execution, Program, ProgramMember, ProgramStatement, RowOperation } from './program.ts'
import type { Table } from './table.ts'

const ID = makeField(100, 'id', DataType.int64, { isPrimaryKey: true })
const EMAIL = makeField(101, 'email', DataType.varChar, { maxLength: 100 })
const BALANCE = makeField(102, 'balance', DataType.int64)
const schema = { fields: [ID, EMAIL, BALANCE] }
const table: Table = {
  id: 1,
  name: 'accounts',
  schema,
  nextFieldId: 103,
  shards: [SHARD],
  key: ID,
  bySlot: schema.fields,
  storedFields: [ID.id, EMAIL.id, BALANCE.id],
  vectorFields: [],
  dynamicField: null,
  expiryField: null,
  unique: [{ fields: [EMAIL.id] }],
  partitions: [1],
  hasDroppedPartitions: false,
  isLoaded: true,
  references: [],
  referrers: [],
}

function account(id: number, email: string, balance: number): RowBlock {
  return { count: 1, values: [[id], [email], [balance]] }
}

/** The tests share this shard, which the executor never changes. */
const shard = new HostedShard({ ...definitionOf(schema, ['email']), table })
for (const row of [account(1, 'a@example.com', 100), account(2, 'b@example.com', 50)])
  shard.apply({ kind: 'rows', partition: 1, rows: toRows(schema, row) })

const SELECTED = { draft: 0, limit: undefined, returned: undefined }
const UPDATE = {
  ...SELECTED,
  kind: 'update',
  partition: 1,
  keepsPartitions: false,
  changes: [],
  increments: [],
} as const

const statement = (operation: RowOperation): ProgramStatement => ({ operations: [operation] })
const get = (...keys: number[]) => statement({ kind: 'get', draft: 0, keys, fields: table.storedFields })
const remove = (id: number) => statement({ ...SELECTED, kind: 'delete', selection: [id] })
const setEmail = (id: number, email: string) =>
  statement({ ...UPDATE, selection: [id], changes: [undefined, email] })
const deposit = (id: number, by: number) =>
  statement({ ...UPDATE, selection: [id], increments: [{ field: BALANCE.id, name: BALANCE.name, by }] })
const member = (...statements: ProgramStatement[]): ProgramMember => ({ statements, isAborted: false })

function run(goal: Program['goal'], ...members: ProgramMember[]): Execution {
  const program = { goal, watches: 'all', members } as const
  const request = {
    kind: 'program',
    program,
    shards: [SHARD],
    revisions: [0],
    nowMs: 0,
    clockOffsetMs: 0,
  } as const
  const reply = finish(shard.host.read({ shard: '', request, sinceSeconds: 0, checkCancelled: () => {} }))
  assert(reply.kind === 'executed')
  return reply
}

function done({ conclusion }: Execution) {
  assert(conclusion.kind === 'done')
  return conclusion
}

/** The balances that the last statement has read. */
function balances(execution: Execution): unknown[] {
  return [...keysInBlock(done(execution).effects.at(-1)?.[0]?.rows ?? assert.fail('no rows'), BALANCE)]
}

test('a statement sees the updates and deletes of the statements before it', () => {
  assert.deepEqual(balances(run('write', member(deposit(1, -30), deposit(2, 30), get(1, 2)))), [70, 80])
  assert.deepEqual(balances(run('write', member(remove(1), get(1, 2)))), [50])
})

test('a write returns its rows in one record batch and leaves the stored rows unchanged', () => {
  assert.equal(run('write', member(deposit(1, -30), deposit(2, 30))).shards[0]?.batches.length, 1)
  assert.deepEqual(balances(run('read', member(get(1, 2)))), [100, 50])
})

test('a preview shows the effect of a write but returns no record batch', () => {
  const preview = run('read', member(deposit(1, 5), get(1)))
  assert.deepEqual(balances(preview), [105])
  assert.deepEqual(preview.shards[0]?.batches, [])
})

test('an update conflicts with a write to its row or its unique value, and with no other', () => {
  const { watches } = run('write', member(setEmail(1, 'c@example.com'))).shards[0] ?? assert.fail()
  const conflicts = (row: RowBlock): boolean => matchesAny(watches, [toRows(schema, row)])
  assert(conflicts(account(1, 'a@example.com', 0)))
  assert(conflicts(account(3, 'c@example.com', 0)))
  assert(!conflicts(account(2, 'b@example.com', 0)))
})

test('a duplicate unique value rejects the whole program', () => {
  const { conclusion, shards } = run('write', member(deposit(2, 5), setEmail(1, 'b@example.com')))
  assert(conclusion.kind === 'rejected')
  assert.deepEqual(conclusion.rejection.fields, ['email'])
  assert.deepEqual(shards[0]?.batches, [])
})

test('a commit may swap unique values, but a group must keep them unique after each statement', () => {
  const swap = member(setEmail(1, 'b@example.com'), setEmail(2, 'a@example.com'))
  assert.equal(run('write', swap).conclusion.kind, 'done')
  assert.equal(run('group', swap).conclusion.kind, 'rejected')
})

test('a group rolls back a transaction whose read an earlier one has changed, and keeps the others', () => {
  const compared = { fields: table.storedFields, dynamicKeys: null, offset: 0 }
  const expected = digestOf(table, compared, done(run('read', member(get(1)))).effects.flat())
  // Both transfers have seen a balance of 100 in account 1, and expect each update to change one row.
  const transfer = member(
    { ...deposit(2, 100), expected: 1 },
    { ...get(1), expected, compared },
    { ...deposit(1, -100), expected: 1 },
  )
  const group = run('group', transfer, transfer, member(deposit(2, 1), get(1, 2)))
  assert.deepEqual(done(group).staleMembers, [1])
  assert.deepEqual(balances(group), [0, 151])
})

test('an aborted transaction writes nothing', () => {
  assert.deepEqual(run('write', { ...member(deposit(1, 5)), isAborted: true }).shards[0]?.batches, [])
})
