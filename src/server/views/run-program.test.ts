/** The statement executor, on one view and without a node. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { serialize } from 'node:v8'
import { makeField } from '../../../test/support/tables/arbitrary-rows.ts'
import { definitionOf, HostedShard, SHARD } from '../../../test/support/tables/hosted-shard.ts'
import { DataType } from '../../state/tables/columns/schema.ts'
import { finish, type Task } from '../../state/tables/common/task.ts'
import { digestOf } from '../../state/tables/executor/digest.ts'
import type {
  Effect,
  Execution,
  OperationOf,
  ProgramStatement,
  RowOperation,
} from '../../state/tables/executor/program.ts'
import type { RowFilter } from '../../state/tables/executor/row-selection.ts'
import type { TableLayout } from '../../state/tables/executor/table.ts'
import { affectsReads } from '../../state/tables/shard/predicates.ts'
import type { Cell } from '../../state/tables/values/cells.ts'
import { storedRows } from '../../state/tables/values/missing-values.ts'
import { keysInBlock, type RowBlock, toRows } from '../../state/tables/values/row-block.ts'
import { ShardView } from '../../state/tables/view/shard-view.ts'
import type { ViewReply } from './view-messages.ts'

const KEY = makeField(100, 'id', DataType.int64, { isPrimaryKey: true })
const NUMBER = makeField(101, 'n', DataType.int64)
const EXPIRY = makeField(102, 'expires', DataType.timestamptz, { isNullable: true })
const FIELDS = [KEY, NUMBER, EXPIRY]
const TABLE: TableLayout = {
  id: 1,
  name: 'rows',
  schema: { fields: FIELDS },
  nextFieldId: 103,
  shards: [SHARD],
  key: KEY,
  bySlot: FIELDS,
  storedFields: FIELDS.map(({ id }) => id),
  vectorFields: [],
  dynamicField: null,
  expiryField: EXPIRY,
  partitionKey: null,
  unique: [],
  partitions: [1],
  hasDroppedPartitions: false,
  isLoaded: true,
  references: [],
  referrers: [],
}
const DEFINITION = { layout: TABLE, schema: TABLE.schema, graphs: [], lifeSeconds: null }
const NOW_MS = 5_000

/** The cells of a row, in the order of the fields. */
type Row = readonly Cell[]
type Statement = RowOperation | ProgramStatement

const blockOf = (rows: readonly Row[]): RowBlock => ({
  count: rows.length,
  values: rows[0]?.map((_, slot) => rows.map((row) => row[slot] ?? null)) ?? [],
})
const filterOf = (expression: string): RowFilter => ({ expression, values: [], partitions: null })
const get = (...keys: number[]): RowOperation => ({ kind: 'get', draft: 0, keys, fields: TABLE.storedFields })
const count = (expression: string): RowOperation => ({
  kind: 'count',
  draft: 0,
  filter: filterOf(expression),
})
const query = (expression: string, limit = 10): RowOperation => ({
  kind: 'query',
  draft: 0,
  filter: filterOf(expression),
  fields: [KEY.id],
  limit,
})

function put(rows: readonly Row[], onTakenKey?: OperationOf<'put'>['onTakenKey']): RowOperation {
  const absent = { positions: undefined, returned: undefined, firstKey: undefined }
  return {
    kind: 'put',
    draft: 0,
    rows: blockOf(rows),
    partition: 1,
    onConflict: 'replace',
    onTakenKey,
    ...absent,
  }
}

/** In each row, `n` equals the ID. */
function numbered(length: number): Row[] {
  return Array.from({ length }, (_, id) => [id, id])
}

function store(shard: HostedShard, rows: readonly Row[], schema = TABLE.schema): HostedShard {
  shard.apply({ kind: 'rows', partition: 1, rows: storedRows(schema, toRows(schema, blockOf(rows))) })
  return shard
}

const shardWith = (rows: readonly Row[]): HostedShard => store(new HostedShard(DEFINITION), rows)

const ON_SHARD = { shards: [SHARD], revisions: [0], nowMs: NOW_MS, clockOffsetMs: 0 } as const

const statementOf = (one: Statement): ProgramStatement => ('kind' in one ? { operations: [one] } : one)

function start({ host }: HostedShard, statements: readonly Statement[]): Task<ViewReply> {
  const program = { goal: 'write', statements: statements.map(statementOf) } as const
  const request = { kind: 'program', program, ...ON_SHARD } as const
  return host.read({ shard: '', request, sinceSeconds: 0, checkCancelled: () => {} })
}

function run(shard: HostedShard, ...statements: readonly Statement[]): Execution {
  const reply = finish(start(shard, statements))
  assert(reply.kind === 'executed')
  return reply
}

function effectsOf({ conclusion }: Execution): Effect[] {
  assert(conclusion.kind === 'done')
  return conclusion.effects.flat()
}

function lastValues(execution: Execution, field = KEY): readonly unknown[] {
  return keysInBlock(effectsOf(execution).at(-1)?.rows as RowBlock, field)
}

/** For each row, whether a starving transaction with this statement would defer a write of that row. */
function conflicts(statement: Statement, ...rows: readonly Row[]): boolean[] {
  // No result has this digest, so the transaction is stale.
  const statements = [{ ...statementOf(statement), expected: '' }]
  const members = [{ goal: 'write', statements, isWatching: true }] as const
  const round = {
    frames: [{ members, stores: [0], command: 0, isOrdered: false, waitedMs: 0 }],
    shards: [{ pending: [], holds: [] }],
  }
  const request = { kind: 'round', round, isShared: false, ...ON_SHARD } as const
  const { host } = shardWith(numbered(3))
  const reply = finish(host.read({ shard: '', request, sinceSeconds: 0, checkCancelled: () => {} }))
  const outcome = reply.kind === 'written' ? reply.output.frames[0]?.[0] : undefined
  assert(outcome?.kind === 'stale')
  const reads = outcome.reads?.[0] ?? assert.fail('no reads')
  return rows.map((row) => affectsReads(reads, [toRows(TABLE.schema, blockOf([row]))]))
}

test('a lookup watches its present and absent keys', () => {
  assert.deepEqual(conflicts(get(1, 9), [1, 0], [9, 0], [2, 0]), [true, true, false])
})

test('a filter watches the rows that stop or start to match', () => {
  const aggregate = (filter: string) =>
    ({ ...count(filter), kind: 'aggregate', by: [], measures: [] }) as RowOperation
  for (const read of [query, count, aggregate])
    for (const filter of ['n == 2', 'n > 1'])
      assert.deepEqual(conflicts(read(filter), [2, 0], [9, 2], [1, 0]), [true, true, false], filter)
})

test('a range that matches no row watches the predicate of its filter', () => {
  assert.deepEqual(conflicts(count('n > 5'), [9, 6], [9, 5]), [true, false])
})

test('a read is stale if a cell that the callback saw has changed', () => {
  const compared = { fields: [KEY.id, NUMBER.id], dynamicKeys: null, offset: 0 }
  const expected = digestOf(TABLE, compared, effectsOf(run(shardWith([[1, 23]]), get(1, 12))))
  const isStale = (row: Row): boolean => {
    const { conclusion } = run(shardWith([row]), { operations: [get(1, 12)], expected, compared })
    return conclusion.kind === 'stale'
  }
  assert.deepEqual(
    [
      [1, 23, 2_000 * NOW_MS],
      [1, 24],
      [12, 3],
    ].map(isStale),
    [false, true, true],
  )
})

test('a generated key replaces neither a stored row nor one of the program', () => {
  const shard = shardWith(numbered(2))
  for (const id of [1, 2])
    assert.equal(run(shard, put([[2, 2]]), put([[id, 7]], 'replan')).conclusion.kind, 'keyTaken')
  const omitting = put(
    [1, 2, 3].map((id) => [id, 7]),
    'omit',
  )
  assert.deepEqual(lastValues(run(shard, put([[2, 2]]), omitting, get(1, 2, 3)), NUMBER), [1, 2, 7])
})

test('a program reads no expired row, whether stored or its own', () => {
  const rows = [0, 1].map((id) => [id, 0, 1_000 * NOW_MS + id])
  for (const read of [get(0, 1), query('n == 0')]) {
    assert.deepEqual(lastValues(run(shardWith(rows), read)), [1])
    assert.deepEqual(lastValues(run(shardWith(numbered(2)), put(rows), read)), [1])
  }
})

test('a view declines a program if it has changed, or has rows of a newer schema', () => {
  const changes: Readonly<Record<string, (shard: HostedShard) => unknown>> = {
    field: (shard) => store(shard, [[1, 1, null, 1]], { fields: [...FIELDS, { ...NUMBER, id: 103 }] }),
    revision: (shard) => store(shard, [[1, 1]], { fields: FIELDS, revision: 1 }),
    table: ({ host }) => host.change(SHARD, { ...DEFINITION, layout: { ...TABLE, partitions: [2] } }),
    reload: ({ host }) => host.open(SHARD, DEFINITION),
  }
  for (const [name, change] of Object.entries(changes)) {
    const shard = shardWith(numbered(2))
    const task = start(
      shard,
      numbered(300).map(() => get(1)),
    )
    assert.equal(task.next().done, false)
    change(shard)
    assert.equal(finish(task).kind, 'declined', name)
  }
})

test('a query with a limit does not exclude every key that its program has written', ({ mock }) => {
  const shard = shardWith(numbered(2_000))
  const queries = mock.method(ShardView.prototype, 'read').mock
  const filterSizeAfter = (written: number): number => {
    assert.deepEqual(lastValues(run(shard, put(numbered(written)), query('n == 5', 1))), [5])
    return serialize(queries.calls.at(-1)?.arguments[0].filter ?? assert.fail('no read')).length
  }
  assert.equal(filterSizeAfter(1_000), filterSizeAfter(10))
  assert.deepEqual(
    lastValues(run(shard, put(numbered(9).map((_, id) => [id, -1])), query('n >= 0', 2))),
    [9, 10],
  )
})

test('a large update yields while it changes its rows', () => {
  const rows = numbered(40_000)
  const update: RowOperation = {
    kind: 'update',
    draft: 0,
    selection: [...rows.keys()],
    limit: undefined,
    returned: undefined,
    partition: 1,
    keepsPartitions: false,
    changes: [],
    increments: [{ field: NUMBER.id, name: 'n', by: 1 }],
  }
  const shard = shardWith(rows)
  assert([...start(shard, [update])].length >= 4)
  assert.deepEqual(lastValues(run(shard, update, get(0, 39_999)), NUMBER), [1, 40_000])
})

test('a lookup of a unique value returns the rows that the planner would', () => {
  const fields = [KEY, makeField(NUMBER.id, 'name', DataType.varChar, { maxLength: 9_000 })]
  const schema = { fields }
  const table = { ...TABLE, schema, bySlot: fields, expiryField: null, unique: [{ fields: [NUMBER.id] }] }
  const definition = { ...definitionOf(schema, ['name']), layout: table }
  const long = 'x'.repeat(8_000)
  // A smaller index would purge the entry of the replaced row.
  const others = Array.from({ length: 20 }, (_, at) => `other ${at}`)
  const rows = ['a', 'replaced', 'twice', 'twice', `${long}1`, ...others].map((name, id) => [id, name])
  const shard = store(store(new HostedShard(definition), rows.toReversed(), schema), [[1, 'b']], schema)
  const idsOf = (operation: RowOperation, on = shard) => [...lastValues(run(on, operation))]
  const named = (name: string, limit?: number) => query(`name == "${name}"`, limit) as OperationOf<'query'>

  assert.deepEqual(
    ['a', 'b', 'replaced', 'absent', 'twice', `${long}1`, `${long}2`].map((name) => idsOf(named(name))),
    [[0], [1], [], [], [2, 3], [4], []],
  )
  assert.deepEqual(idsOf(named('twice', 1)), [2])
  assert.deepEqual(idsOf({ ...named('a'), filter: { ...named('a').filter, partitions: [2] } }), [])
  assert.deepEqual(
    idsOf(named('a'), store(new HostedShard({ ...definition, lifeSeconds: 1 }), rows, schema)),
    [],
  )
})
