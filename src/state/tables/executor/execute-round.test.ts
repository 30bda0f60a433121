/**
 * Compares random rounds with their members run one by one, each on a view that has applied the rows of those before it.
 * A round reads those rows through overlays instead, so this also checks that overlays and views return equal values.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { createSimRandom, type SimRandom } from '../../../../sim/world/random.ts'
import { ALL_FIELDS, arbitraryRows, makeField } from '../../../../test/support/tables/arbitrary-rows.ts'
import { definitionOf } from '../../../../test/support/tables/hosted-shard.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { ViewHost } from '../../../server/views/view-host.ts'
import type { DeleteAction } from '../catalog/tables.ts'
import { EncodedRows } from '../columns/rows-codec.ts'
import { DataType, type Field, isDenseVector } from '../columns/schema.ts'
import { finish } from '../common/task.ts'
import { u64Bytes } from '../shard/shard-records.ts'
import { type Cell, cellAt } from '../values/cells.ts'
import { type RowBlock, toBlock, valuesIn } from '../values/row-block.ts'
import { digestOf } from './digest.ts'
import type { Hold, Member, MemberOutcome, RoundFrame, RoundOutput } from './execute-round.ts'
import type { ProgramStatement, RowOperation } from './program.ts'
import type { RowFilter } from './row-selection.ts'
import { idsOfFields, type TableLayout } from './table.ts'

const SEEDS = 15
const KEYS = 5
const ACTIONS = ['cascade', 'setNull', 'restrict'] as const
const PARTITIONS = [1, 2]
const NULLABLE = { isNullable: true }
const [EMAIL, BALANCE] = [
  makeField(113, 'email', DataType.varChar, NULLABLE),
  makeField(114, 'balance', DataType.int64),
]
const PARENTS = tableOf(1, [
  ...ALL_FIELDS,
  EMAIL,
  BALANCE,
  makeField(115, 'json', DataType.json, NULLABLE),
  makeField(116, 'time', DataType.timestamptz, NULLABLE),
  makeField(117, 'bytes', DataType.bytes, NULLABLE),
])
const CHILDREN = tableOf(2, [
  makeField(100, 'id', DataType.int64, { isPrimaryKey: true }),
  makeField(101, 'owner', DataType.int64, NULLABLE),
  makeField(102, 'editor', DataType.int64, NULLABLE),
  makeField(103, 'payer', DataType.int64, NULLABLE),
])
const TABLES: readonly TableLayout[] = [{ ...PARENTS, unique: [{ fields: [EMAIL.id] }] }, CHILDREN]
const SHARDS = TABLES.map(({ name }) => name)
const SAMPLES = fc
  .sample(arbitraryRows(ALL_FIELDS, 8), { seed: 1, numRuns: 20 })
  .map(toBlock)
  .filter(({ count }) => count > 0)

function tableOf(id: number, fields: readonly Field[]): TableLayout {
  return {
    id,
    name: `table${id}`,
    schema: { fields },
    nextFieldId: 100 + fields.length,
    shards: [`table${id}`],
    key: fields[0] as Field,
    bySlot: fields,
    storedFields: idsOfFields(fields),
    vectorFields: idsOfFields(fields.filter(({ type }) => isDenseVector(type))),
    dynamicField: null,
    expiryField: null,
    partitionKey: null,
    unique: [],
    partitions: PARTITIONS,
    hasDroppedPartitions: false,
    isLoaded: true,
    references: [],
    referrers: [],
  }
}

/** Makes the first fields of the children refer to the parents, with these actions. */
function linkedTables(actions: readonly DeleteAction[]): readonly TableLayout[] {
  const rules = actions.map((onDelete, id) => ({ id, from: [101 + id], onDelete }))
  return [
    { ...(TABLES[0] as TableLayout), referrers: rules.map((rule) => ({ ...rule, child: 2, to: [100] })) },
    {
      ...CHILDREN,
      references: rules.map((rule) => ({ ...rule, parent: { id: 1, fields: [100] }, isValid: true })),
    },
  ]
}

type Commands = RoundOutput['commands']

/** The views of both tables. */
class Views {
  readonly #host = new ViewHost()
  #sequence = 0

  constructor(tables: readonly TableLayout[], ...applied: Commands[]) {
    for (const table of tables) {
      const indexes = table.id === 1 ? ['email'] : ['owner', 'editor', 'payer']
      this.#host.open(table.name, { ...definitionOf(table.schema, indexes), layout: table })
    }
    for (const commands of applied) this.apply(commands)
  }

  apply(commands: Commands): void {
    for (const [store, shard] of SHARDS.entries())
      for (const bytes of batchesIn(commands, store))
        this.#host.append(shard, ++this.#sequence, u64Bytes(0) + bytes)
  }

  get heldBytes(): number {
    return this.#host.memory.heldBytes
  }

  run(frames: readonly RoundFrame[], pending: Commands = [], holds: readonly Hold[] = []): RoundOutput {
    const round = {
      frames,
      shards: SHARDS.map((_, store) => ({ pending: batchesIn(pending, store), holds })),
    }
    const request = {
      kind: 'round',
      round,
      isShared: true,
      shards: SHARDS,
      revisions: [0, 0],
      nowMs: 0,
      clockOffsetMs: 0,
    } as const
    const reply = finish(this.#host.read({ shard: '', request, sinceSeconds: 0, checkCancelled: () => {} }))
    assert(reply.kind === 'written')
    return reply.output
  }

  /** Runs one member without applying its rows. */
  try(member: Member): { readonly outcome: MemberOutcome; readonly commands: Commands } {
    const { frames, commands } = this.run([frameOf([member], 0)])
    return { outcome: frames[0]?.[0] as MemberOutcome, commands }
  }

  /** The rows of each partition of each table. */
  get rows(): unknown {
    const operations = [0, 1].flatMap((draft) => PARTITIONS.map((one) => query(draft, where('', [one]))))
    const member = memberOf(operations)
    return plainOutcome(member, this.try(member).outcome)
  }
}

function batchesIn(commands: Commands, store: number): ByteString[] {
  return commands.flat().flatMap(([at, batches]) => (at === store ? batches.map(({ bytes }) => bytes) : []))
}

function frameOf(members: readonly Member[], command: number): RoundFrame {
  return { members, stores: [0, 1], command, isOrdered: false, waitedMs: 0 }
}

function memberOf(operations: readonly RowOperation[]): Member {
  return { goal: 'write', isLinked: true, statements: operations.map((one) => ({ operations: [one] })) }
}

function where(expression: string, partitions: readonly number[] | null = null): RowFilter {
  return { expression, values: [], partitions }
}

function query(draft: number, filter: RowFilter, limit = 100): RowOperation {
  return { kind: 'query', draft, filter, limit, fields: (TABLES[draft] as TableLayout).storedFields }
}

function put(draft: number, cells: readonly Cell[], partition = 1): Extract<RowOperation, { kind: 'put' }> {
  const rows = { count: 1, values: cells.map((cell) => [cell]) }
  const unset = { returned: undefined, positions: undefined, firstKey: undefined, onTakenKey: undefined }
  return { kind: 'put', draft, rows, partition, onConflict: 'replace', ...unset }
}

function parentOf(random: SimRandom, id: number, email: string | null): Cell[] {
  const block = random.pick(SAMPLES)
  const at = random.below(block.count)
  return [
    id,
    ...ALL_FIELDS.slice(1).map((field) => cellAt(field, valuesIn(block, field), at)),
    email,
    random.below(4),
    random.pick([null, '{"a":[1,2.5,"é"],"b":9007199254740993}', '"text"']),
    random.pick([null, -1, 1_700_000_000_000_000, 2n ** 57n]),
    random.pick([null, Uint8Array.of(), Uint8Array.of(0, 255)]),
  ]
}

function drawOperation(random: SimRandom): RowOperation {
  const [draft, id, partition] = [random.pick([0, 0, 1]), random.below(KEYS), random.pick(PARTITIONS)]
  const { storedFields } = TABLES[draft] as TableLayout
  const parent = (share: number): Cell => (random.chance(share) ? random.below(KEYS) : null)
  const cells =
    draft === 0
      ? parentOf(random, id, random.pick([null, null, 'a', 'b', 'c']))
      : [id, parent(0.9), parent(0.4), parent(0.1)]
  const conditions =
    draft === 0
      ? ['balance > 1', 'email == "a"', 'flag == true', 'text is null']
      : [`owner == ${id}`, 'editor is null']
  const filter = where(random.pick([...conditions, `id >= ${id}`]), random.pick([null, null, [partition]]))
  const returned = random.pick([undefined, storedFields])
  const selected = {
    draft,
    returned,
    selection: random.pick([[id], [id], filter]),
    limit: random.pick([undefined, 1]),
  }
  const placed = { partition, keepsPartitions: random.chance(0.5) }
  const insert = (): RowOperation => ({
    ...put(draft, cells, partition),
    returned,
    onConflict: random.pick(['replace', 'ignore', 'error'] as const),
  })
  const update = (): RowOperation => ({
    kind: 'update',
    ...selected,
    ...placed,
    changes: cells.map((cell, slot) =>
      slot > 0 && slot !== BALANCE.id - 100 && random.chance(0.3) ? cell : undefined,
    ),
    increments: draft === 0 ? [{ field: BALANCE.id, name: BALANCE.name, by: 1 }] : [],
  })
  return random.pick<() => RowOperation>([
    insert,
    insert,
    update,
    update,
    () => ({ kind: 'delete', ...selected }),
    () => ({ kind: 'get', draft, keys: [id], fields: storedFields }),
    () => query(draft, filter, random.pick([1, 2, 100])),
    () => ({ kind: 'count', draft, filter }),
  ])()
}

/** Turns a member into a transaction that expects the results which it has on `views`. */
function asTransaction(member: Member, views: Views): Member {
  const { outcome } = views.try(member)
  if (outcome.kind !== 'done') return member
  const statements = member.statements.map(({ operations }, at): ProgramStatement => {
    const table = TABLES[operations[0]?.draft ?? 0] as TableLayout
    const compared = { fields: table.storedFields, dynamicKeys: null, offset: 0 }
    const effects = (outcome.effects[at] ?? []).map((one) => ({ ...one, rows: blockOf(one.rows) }))
    return { operations, compared, expected: digestOf(table, compared, effects) }
  })
  return { ...member, statements }
}

function blockOf(rows: Uint8Array | undefined): RowBlock | undefined {
  return rows && toBlock(new EncodedRows(rows))
}

function plainOutcome({ statements }: Member, outcome: MemberOutcome): unknown {
  if (outcome.kind !== 'done') return outcome.kind === 'rejected' ? outcome.rejection : outcome.kind
  return outcome.effects.flat().map(({ result, skipped, rows }, at) => {
    const { fields } = (TABLES[statements[at]?.operations[0]?.draft ?? 0] as TableLayout).schema
    const block = blockOf(rows) ?? { count: 0, values: [] }
    const cells = (row: number) =>
      fields.map((field) => plainCell(cellAt(field, valuesIn(block, field), row)))
    return { result, skipped, rows: Array.from({ length: block.count }, (_, row) => cells(row)) }
  })
}

function plainCell(cell: Cell): unknown {
  return cell instanceof Uint8Array ? [...cell] : cell
}

/** Members that overwrite and delete rows of both tables, and then end without effect in each possible way. */
function failingMembers(random: SimRandom): (readonly [MemberOutcome['kind'], Member])[] {
  const writes: RowOperation[] = [
    { kind: 'delete', draft: 1, selection: where('id >= 0'), limit: undefined, returned: undefined },
    put(0, parentOf(random, random.below(KEYS), 'taken')),
  ]
  const { statements } = memberOf(writes)
  const unexpected = { operations: [query(0, where('email == "taken"'))], expected: 0 }
  return [
    ['stale', { ...memberOf([]), statements: [...statements, unexpected] }],
    ['rejected', memberOf([...writes, put(0, parentOf(random, KEYS, 'taken'))])],
    ['rejected', memberOf([...writes, put(1, [0, KEYS, null, null])])],
    ['deferred', memberOf([...writes, query(0, where('no such ( filter'))])],
    ['done', { ...memberOf(writes), goal: 'read' }],
  ]
}

/** Divides the members into frames, and the frames into commands. */
function drawFrames(random: SimRandom, members: readonly Member[]): RoundFrame[] {
  const frames: RoundFrame[] = []
  for (let [from, command] = [0, 0]; from < members.length; command += Number(random.chance(0.7)))
    frames.push(frameOf(members.slice(from, (from += random.pick([1, 1, 2, 3]))), command))
  return frames
}

function checkSeed(seed: number, seen: Set<string>): void {
  const random = createSimRandom(seed)
  const tables = linkedTables(ACTIONS.slice(0, 1 + (seed % ACTIONS.length)))
  const serial = new Views(tables)
  const run = (member: Member): ReturnType<Views['try']> => {
    const tried = serial.try(member)
    if (tried.outcome.kind === 'done') serial.apply(tried.commands)
    seen.add(tried.outcome.kind === 'rejected' ? tried.outcome.rejection.kind : tried.outcome.kind)
    return tried
  }
  const draw = (): Member =>
    memberOf(Array.from({ length: random.pick([1, 1, 2, 3]) }, () => drawOperation(random)))
  const ids = Array.from({ length: KEYS }, (_, id) => id)
  const stored = run(
    memberOf(
      ids.flatMap((id) => [put(0, parentOf(random, id, null)), put(1, [id, id, random.below(KEYS), null])]),
    ),
  ).commands
  const pending = Array.from({ length: random.below(5) }, () => run(draw()).commands).flat()
  // The view may already have applied some of the commands in flight.
  const views = new Views(tables, stored, pending.slice(0, random.below(pending.length + 1)))

  const [members, expected]: [Member[], unknown[]] = [[], []]
  while (members.length < 8) {
    // A transaction that has read `views` is stale if an earlier member has changed its results.
    const member = random.chance(0.4) ? asTransaction(draw(), random.pick([serial, serial, views])) : draw()
    members.push(member)
    expected.push(plainOutcome(member, run(member).outcome))
  }
  const failing = failingMembers(random)
  for (let position = 0; position <= members.length; position++) {
    const [kind, failed] = failing[(seed + position) % failing.length] ?? assert.fail()
    const { frames, commands } = views.run(
      drawFrames(random, members.toSpliced(position, 0, failed)),
      pending,
    )
    const outcomes = frames.flat()
    const where = `seed ${seed}, with a failure at position ${position}`
    assert.equal(outcomes.splice(position, 1)[0]?.kind, kind, where)
    assert.deepEqual(
      members.map((member, at) => plainOutcome(member, outcomes[at] as MemberOutcome)),
      expected,
      where,
    )
    assert.deepEqual(new Views(tables, stored, pending, commands).rows, serial.rows, where)
  }
}

test('a round equals its members run one by one, with a failure at every position', () => {
  const seen = new Set<string>()
  for (let seed = 1; seed <= SEEDS; seed++) checkSeed(seed, seen)
  assert.deepEqual([...seen].sort(), ['done', 'foreignKeyViolation', 'stale', 'uniqueViolation'])
})

test('a view has the rows of the applied records, whatever its rounds have proposed', () => {
  const write = (owner: number): Member => ({
    ...memberOf([put(1, [1, owner, null, null])]),
    isLinked: false,
  })
  const [leader, follower] = [new Views(TABLES), new Views(TABLES)]
  const foreign = new Views(TABLES).try(write(1)).commands
  const applyEverywhere = (commands: Commands): void => {
    assert(leader.heldBytes > follower.heldBytes, 'the proposed batches count as memory')
    for (const views of [leader, follower]) views.apply(commands)
    assert.equal(leader.heldBytes, follower.heldBytes)
    assert.deepEqual(leader.rows, follower.rows)
  }
  // Another queue takes the sequence of a command of the same size.
  leader.try(write(2))
  applyEverywhere(foreign)
  // A refused command is followed by an accepted one.
  leader.try(write(3))
  applyEverywhere(leader.try(write(4)).commands)
})

test('a later command does not see the children that a cascade has deleted', () => {
  const views = new Views(linkedTables(['cascade']))
  views.apply(
    views.try(memberOf([put(0, parentOf(createSimRandom(1), 1, null)), put(1, [1, 1, null, null])])).commands,
  )
  const remove = memberOf([
    { kind: 'delete', draft: 0, selection: [1], limit: undefined, returned: undefined },
  ])
  const count = memberOf([{ kind: 'count', draft: 1, filter: where('') }])
  const [, [counted] = []] = views.run([frameOf([remove], 0), frameOf([count], 1)]).frames
  assert.deepEqual(counted?.kind === 'done' && counted.effects, [[{ result: 0 }]])
})

test('a count skips both the rows that its member has replaced and those that earlier members have', () => {
  const views = new Views(linkedTables([]))
  const write = (id: number): RowOperation => put(1, [id, null, null, null])
  views.apply(views.try(memberOf([write(1), write(2)])).commands)
  const members = [memberOf([write(1)]), memberOf([write(2), { kind: 'count', draft: 1, filter: where('') }])]
  const [[, counted] = []] = views.run([frameOf(members, 0)]).frames
  assert.deepEqual(counted?.kind === 'done' && counted.effects[1], [{ result: 2 }])
})

test('a write ignores a hold only once it has waited for the length of its lease', () => {
  const views = new Views(TABLES)
  const frame = frameOf([{ ...memberOf([put(1, [1, null, null, null])]), isLinked: false }], 0)
  const hold: Hold = { owner: 1, ticket: 1, leaseMs: 8_000, reads: 'all' }
  assert.deepEqual(
    [0, 5_000, 8_000].map((waitedMs) => views.run([{ ...frame, waitedMs }], [], [hold]).frames[0]?.[0]?.kind),
    ['deferred', 'deferred', 'done'],
  )
})
