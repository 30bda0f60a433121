/** Examples of what the executor does, on a table of accounts in which account 1 holds 100 and account 2 holds 50. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeField } from '../../../../test/support/tables/arbitrary-rows.ts'
import { definitionOf, HostedShard, SHARD } from '../../../../test/support/tables/hosted-shard.ts'
import { bytesToBuffer } from '../../../base/bytes.ts'
import type { ViewReply, ViewRequest } from '../../../server/views/view-messages.ts'
import { decodeRecordBatch, type EncodedBatch } from '../columns/record-batch.ts'
import { DataType } from '../columns/schema.ts'
import { finish } from '../common/task.ts'
import { matchesAny } from '../shard/watches.ts'
import { keysInBlock, type RowBlock, toBlock, toRows } from '../values/row-block.ts'
import { digestOf } from './digest.ts'
import type { Member } from './execute-round.ts'
import type { Execution, Program, ProgramStatement, RowOperation } from './program.ts'
import type { TableLayout } from './table.ts'
import { everyRow } from './unique-rows.ts'

const ID = makeField(100, 'id', DataType.int64, { isPrimaryKey: true })
const EMAIL = makeField(101, 'email', DataType.varChar, { maxLength: 100 })
const BALANCE = makeField(102, 'balance', DataType.int64)
const schema = { fields: [ID, EMAIL, BALANCE] }
const table: TableLayout = {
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
  partitionKey: null,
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
const shard = new HostedShard({ ...definitionOf(schema, ['email']), layout: table })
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
const write = (...statements: ProgramStatement[]): Member => ({ goal: 'write', statements })
const ON_SHARD = { shards: [SHARD], revisions: [0], nowMs: 0, clockOffsetMs: 0 } as const

function ask(request: ViewRequest): ViewReply {
  return finish(shard.host.read({ shard: '', request, sinceSeconds: 0, checkCancelled: () => {} }))
}

function run(goal: Program['goal'], ...statements: ProgramStatement[]): Execution {
  const reply = ask({ kind: 'program', program: { goal, statements, isWatching: true }, ...ON_SHARD })
  assert(reply.kind === 'executed')
  return reply
}

/** Runs the members as one frame, after the commands whose batches are `pending`. */
function round(members: readonly Member[], pending: readonly EncodedBatch[] = []) {
  const frames = [{ members, stores: [0], command: 0, isOrdered: false, waitedMs: 0 }]
  const shards = [{ pending: pending.map(({ bytes }) => bytes), holds: [] }]
  const reply = ask({ kind: 'round', round: { frames, shards }, isShared: false, ...ON_SHARD })
  assert(reply.kind === 'written')
  const { output } = reply
  return { outcomes: output.frames.flat(), batches: output.commands.flat().flatMap(([, batches]) => batches) }
}

/** The balance of each account that the batches store. */
function written(batches: readonly EncodedBatch[]): object {
  const entries = batches.flatMap(({ bytes }) => {
    const batch = decodeRecordBatch(bytesToBuffer(bytes))
    assert(batch.kind === 'rows')
    const block = toBlock(batch.rows)
    return keysInBlock(block, ID).map((id, at) => [id, keysInBlock(block, BALANCE)[at]])
  })
  return Object.fromEntries(entries)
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
  assert.deepEqual(balances(run('write', deposit(1, -30), deposit(2, 30), get(1, 2))), [70, 80])
  assert.deepEqual(balances(run('write', remove(1), get(1, 2))), [50])
})

test('a round returns its rows in one record batch and leaves the stored rows unchanged', () => {
  const { batches } = round([write(deposit(1, -30), deposit(2, 30)), write(deposit(2, 1))])
  assert.deepEqual([batches.length, written(batches)], [1, { 1: 70, 2: 81 }])
  assert.deepEqual(balances(run('read', get(1, 2))), [100, 50])
})

test('a round reads the rows of the commands in flight, and does not write them again', () => {
  const first = round([write(deposit(1, -30), deposit(2, 30))])
  assert.deepEqual(written(round([write(deposit(2, 1))], first.batches).batches), { 2: 81 })
  const deleted = round([write(remove(1))])
  assert.deepEqual(round([write(deposit(1, 1))], deleted.batches).batches, [])
})

test('a preview shows the effect of a write but stores nothing', () => {
  assert.deepEqual(balances(run('read', deposit(1, 5), get(1))), [105])
  assert.deepEqual(balances(run('read', get(1))), [100])
})

test('an update watches its row, and no other', () => {
  const [watches = assert.fail()] = run('write', setEmail(1, 'c@example.com')).watches
  const matches = (row: RowBlock): boolean => matchesAny(watches, [toRows(schema, row)])
  assert(matches(account(1, 'a@example.com', 0)))
  assert(!matches(account(2, 'b@example.com', 0)))
})

test('a filter without an equality watches the rows that start to match', () => {
  const filter = everyRow(table, 'balance > 500')
  const [watches = assert.fail()] = run('read', statement({ kind: 'count', draft: 0, filter })).watches
  assert(matchesAny(watches, [toRows(schema, account(3, 'c@example.com', 501))]))
})

test('a duplicate unique value rejects the whole member, and no other', () => {
  const { outcomes, batches } = round([
    write(deposit(2, 5), setEmail(1, 'b@example.com')),
    write(deposit(1, 1)),
  ])
  assert(outcomes[0]?.kind === 'rejected')
  assert.deepEqual(outcomes[0].rejection.fields, ['email'])
  assert.deepEqual(written(batches), { 1: 101 })
})

test('a unique value is taken once an earlier member or a command in flight has written it', () => {
  const [first, second] = [write(setEmail(1, 'c@example.com')), write(setEmail(2, 'c@example.com'))]
  assert.equal(round([first, second]).outcomes[1]?.kind, 'rejected')
  assert.equal(round([second], round([first]).batches).outcomes[0]?.kind, 'rejected')
})

test('one member may swap unique values, but two members may not', () => {
  const swap = [setEmail(1, 'b@example.com'), setEmail(2, 'a@example.com')]
  const kindsOf = (...members: Member[]) => round(members).outcomes.map(({ kind }) => kind)
  assert.deepEqual(kindsOf(write(...swap)), ['done'])
  assert.deepEqual(kindsOf(...swap.map((one) => write(one))), ['rejected', 'rejected'])
})

test('a round discards a transaction whose read an earlier member has changed, and keeps the others', () => {
  const compared = { fields: table.storedFields, dynamicKeys: null, offset: 0 }
  const expected = digestOf(table, compared, done(run('read', get(1))).effects.flat())
  // Both transfers have seen a balance of 100 in account 1, and expect each update to change one row.
  const transfer = write(
    { ...deposit(2, 100), expected: 1 },
    { ...get(1), expected, compared },
    { ...deposit(1, -100), expected: 1 },
  )
  const { outcomes, batches } = round([transfer, transfer, write(deposit(2, 1))])
  assert.deepEqual(
    outcomes.map(({ kind }) => kind),
    ['done', 'stale', 'done'],
  )
  assert.deepEqual(written(batches), { 1: 0, 2: 151 })
})

test('an aborted transaction writes nothing', () => {
  assert.deepEqual(round([{ ...write(deposit(1, 5)), goal: 'read' }]).batches, [])
})
