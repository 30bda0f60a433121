/** When a commit may skip a read of its transaction (docs/internals/design/tables/transactions.md#unchanged-reads). */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimRandom } from '../../../sim/world/random.ts'
import { makeField } from '../../../test/support/tables/arbitrary-rows.ts'
import { HostedShard, SHARD } from '../../../test/support/tables/hosted-shard.ts'
import type { ByteString } from '../../base/bytes.ts'
import { encodeRecordBatch, type RecordBatch } from '../../state/tables/columns/record-batch.ts'
import { DataType } from '../../state/tables/columns/schema.ts'
import { finish, type Task } from '../../state/tables/common/task.ts'
import { digestOf } from '../../state/tables/executor/digest.ts'
import type { Member, MemberOutcome } from '../../state/tables/executor/execute-round.ts'
import type { ProgramStatement, RowOperation } from '../../state/tables/executor/program.ts'
import type { TableLayout } from '../../state/tables/executor/table.ts'
import { affectsReads } from '../../state/tables/shard/predicates.ts'
import { toRows } from '../../state/tables/values/row-block.ts'
import { ViewHost } from './view-host.ts'
import type { ShardDefinition, ViewReply } from './view-messages.ts'
import { ViewStore } from './view-store.ts'

const FIELDS = [
  makeField(100, 'id', DataType.int64, { isPrimaryKey: true }),
  makeField(101, 'n', DataType.int64),
] as const
const TABLE: TableLayout = {
  id: 1,
  name: 'rows',
  schema: { fields: FIELDS },
  nextFieldId: 102,
  shards: [SHARD],
  key: FIELDS[0],
  bySlot: FIELDS,
  storedFields: [100, 101],
  vectorFields: [],
  dynamicField: null,
  expiryField: null,
  partitionKey: null,
  unique: [],
  partitions: [1],
  hasDroppedPartitions: false,
  isLoaded: true,
  references: [],
  referrers: [],
}
const DEFINITION: ShardDefinition = { layout: TABLE, schema: TABLE.schema, graphs: [], lifeSeconds: null }
const COMPARED = { fields: TABLE.storedFields, dynamicKeys: null, offset: 0 }
const ON_SHARD = { shards: [SHARD], revisions: [0], nowMs: 100_000, clockOffsetMs: 0 } as const

const get = (...keys: number[]): RowOperation => ({ kind: 'get', draft: 0, keys, fields: TABLE.storedFields })
const count = (expression: string): RowOperation => ({
  kind: 'count',
  draft: 0,
  filter: { expression, values: [], partitions: null },
})
const update = (key: number, n: number): ProgramStatement => ({
  operations: [
    {
      kind: 'update',
      draft: 0,
      selection: [key],
      changes: [undefined, n],
      increments: [],
      partition: 1,
      keepsPartitions: false,
      limit: undefined,
      returned: undefined,
    },
  ],
})
const rowsOf = (ids: number[], n: number): RecordBatch & { readonly kind: 'rows' } => ({
  kind: 'rows',
  partition: 1,
  rows: toRows(TABLE.schema, { count: ids.length, values: [ids, ids.map(() => n)] }),
})
const deletionOf = (...ids: number[]): RecordBatch => ({
  kind: 'deletion',
  rows: toRows(TABLE.schema, { count: ids.length, values: [ids] }),
})

/** Rows 1, 2 and 3 have `n` in their only record. */
function setUp(definition = DEFINITION, lastViewId = 0, n = 0): HostedShard {
  const shard = new HostedShard(definition, Object.assign(new ViewHost(), { lastViewId }))
  shard.apply(rowsOf([1, 2, 3], n), 95)
  return shard
}

function startPreview(
  { host }: HostedShard,
  operation: RowOperation,
  ...earlier: ProgramStatement[]
): Task<ViewReply> {
  const program = { goal: 'read', statements: [...earlier, { operations: [operation] }] } as const
  const request = { kind: 'program', program, ...ON_SHARD } as const
  return host.read({ shard: '', request, sinceSeconds: 0, checkCancelled: () => {} })
}

function previewed(operation: RowOperation, reply: ViewReply): ProgramStatement {
  assert(reply.kind === 'executed' && reply.conclusion.kind === 'done')
  const expected = digestOf(TABLE, COMPARED, reply.conclusion.effects.at(-1) ?? [], reply.version)
  return { operations: [operation], compared: COMPARED, expected }
}

function preview(shard: HostedShard, operation: RowOperation): ProgramStatement {
  return previewed(operation, finish(startPreview(shard, operation)))
}

/** Returns the outcome of the last member. */
function runRound(
  shard: HostedShard,
  members: Member[],
  pending: ByteString[] = [],
  nowMs = 100_000,
): MemberOutcome {
  const round = {
    frames: [{ members, stores: [0], command: 0, isOrdered: false, waitedMs: 0 }],
    shards: [{ pending, holds: [] }],
  }
  const reply = shard.ask({ kind: 'round', round, isShared: false, ...ON_SHARD, nowMs })
  assert(reply.kind === 'written')
  return reply.output.frames[0]?.at(-1) ?? assert.fail('the round has no outcome')
}

const memberOf = (...statements: ProgramStatement[]): Member => ({ goal: 'write', statements })
const commit = (shard: HostedShard, ...statements: ProgramStatement[]): string =>
  runRound(shard, [memberOf(...statements)]).kind

test('a commit repeats a read by key only after a write to one of its keys', ({ mock }) => {
  const gets = mock.method(ViewStore.prototype, 'get').mock
  const after = (...batches: RecordBatch[]): string => {
    const shard = setUp()
    const read = preview(shard, get(1, 2, 9))
    for (const batch of batches) shard.apply(batch, 95)
    gets.resetCalls()
    return `${commit(shard, read)}${gets.callCount() > 0 ? ', repeated' : ''}`
  }
  assert.equal(after(), 'done')
  assert.equal(after(rowsOf([3, 4], 7), deletionOf(3, 9)), 'done')
  assert.equal(after(rowsOf([2], 0)), 'done, repeated')
  assert.equal(after(rowsOf([2], 7)), 'stale, repeated')
  assert.equal(after(deletionOf(2)), 'stale, repeated')
  assert.equal(after(rowsOf([9], 0)), 'stale, repeated')
  assert.equal(after(deletionOf(2), rowsOf([9], 0)), 'stale, repeated')
})

test('a commit repeats a read by filter after any write to its shard', ({ mock }) => {
  const shard = setUp()
  const read = preview(shard, count('n == 7'))
  const counts = mock.method(ViewStore.prototype, 'count').mock
  assert.deepEqual([commit(shard, read), counts.callCount()], ['done', 0])
  shard.apply(rowsOf([4], 1), 95)
  assert.deepEqual([commit(shard, read), counts.callCount()], ['done', 1])
  shard.apply(rowsOf([5], 7), 95)
  assert.equal(commit(shard, read), 'stale')
})

test('a read is stale after writes that are not in the view yet', () => {
  const shard = setUp()
  for (const read of [preview(shard, get(2)), preview(shard, count('n == 7'))]) {
    assert.equal(commit(shard, update(2, 7), read), 'stale', 'its own write')
    assert.equal(runRound(shard, [memberOf(update(2, 7)), memberOf(read)]).kind, 'stale', 'an earlier member')
    const pending = [encodeRecordBatch(rowsOf([2], 7))]
    assert.equal(runRound(shard, [memberOf(read)], pending).kind, 'stale', 'a round in flight')
    assert.equal(commit(shard, update(3, 1), read), 'done')
  }
})

test('a read that has seen an own row is stale if the commit does not write that row', () => {
  const shard = setUp()
  const read = previewed(get(2), finish(startPreview(shard, get(2), update(2, 7))))
  assert.equal(commit(shard, update(2, 7), read), 'done')
  assert.equal(commit(shard, update(3, 7), read), 'stale')
})

test('the sequence of another view, or of an earlier definition, proves nothing', ({ mock }) => {
  const shard = setUp()
  const read = preview(shard, get(2))
  assert.equal(commit(setUp(DEFINITION, 1_000), read), 'done', 'a replica with the same rows')
  assert.equal(commit(setUp(DEFINITION, 1_000, 7), read), 'stale', 'another history')
  const gets = mock.method(ViewStore.prototype, 'get').mock
  shard.host.change(SHARD, DEFINITION)
  assert.deepEqual([commit(shard, read), gets.callCount()], ['done', 1])
  const reloaded = new HostedShard(DEFINITION, shard.host)
  reloaded.apply(rowsOf([1, 2, 3], 7))
  assert.equal(commit(reloaded, read), 'stale', 'a restored shard')
})

test('a commit repeats every read of a table whose rows can expire', () => {
  const shard = setUp({ ...DEFINITION, lifeSeconds: 10 })
  const member = memberOf(preview(shard, get(2)))
  assert.equal(runRound(shard, [member]).kind, 'done')
  assert.equal(runRound(shard, [member], [], 110_000).kind, 'stale')
})

test('a starving transaction holds its unchanged reads too', () => {
  const shard = setUp()
  const reads = [preview(shard, get(1)), preview(shard, get(2))]
  shard.apply(rowsOf([2], 7), 95)
  const outcome = runRound(shard, [{ ...memberOf(...reads), isWatching: true }])
  assert(outcome.kind === 'stale')
  assert(affectsReads(outcome.reads?.[0] ?? assert.fail('no reads'), [rowsOf([1], 7).rows]))
})

test('a write between the steps of a preview counts as a later one', ({ mock }) => {
  const shard = setUp()
  const { get: original } = Object.getOwnPropertyDescriptors(ViewStore.prototype)
  const slowGet = mock.method(ViewStore.prototype, 'get', function* (this: ViewStore, ...args: unknown[]) {
    const rows = yield* Reflect.apply(original.value as ViewStore['get'], this, args) as Task<unknown>
    yield
    return rows
  })
  const task = startPreview(shard, get(2))
  assert.notEqual(task.next().done, true)
  shard.apply(rowsOf([2], 7), 95)
  const read = previewed(get(2), finish(task))
  slowGet.mock.restore()
  assert.equal(commit(shard, read), 'stale')
})

test('a commit has the outcome of repeating its reads, also after compactions', () => {
  const random = createSimRandom(1)
  const shard = setUp()
  const someKeys = (length: number): number[] => [...new Set(Array.from({ length }, () => random.below(40)))]
  let compactions = 0
  const seen = new Set<string>()
  const reads: ProgramStatement[] = []
  for (let step = 0, bytesBefore = 0; step < 300; step++) {
    reads[step % 4] = preview(shard, get(...someKeys(3).toSorted((left, right) => left - right)))
    // Rewriting these rows leaves enough dead ones for a compaction.
    shard.apply(
      rowsOf(
        Array.from({ length: 500 }, (_, at) => 100 + at),
        step,
      ),
      95,
    )
    shard.apply(random.chance(0.7) ? rowsOf(someKeys(4), random.below(2)) : deletionOf(...someKeys(4)), 95)
    const { heldBytes } = shard.host.memory
    compactions += Number(heldBytes < bytesBefore)
    bytesBefore = heldBytes
    for (const read of reads) {
      const now = preview(shard, read.operations[0] as RowOperation)
      const isSame = String(now.expected).slice(24) === String(read.expected).slice(24)
      const outcome = commit(shard, read)
      assert.equal(outcome, isSame ? 'done' : 'stale')
      seen.add(outcome)
    }
  }
  assert(compactions > 0 && seen.size === 2)
})
