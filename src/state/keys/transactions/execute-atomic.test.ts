import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createKvClient, type KvClient, TEST_START_MS } from '../../../../test/support/kv-client.ts'
import { ByteReader } from '../../../base/byte-reader.ts'
import { ByteWriter } from '../../../base/byte-writer.ts'
import type { Done } from '../../../base/machine.ts'
import type { ShardExecutor } from '../../../base/shard.ts'
import type { AtomicCommand, DedupTag, ShardStep, WatchedKey } from '../command.ts'
import { decodeCommand, encodeCommand } from '../command-codec.ts'
import { MEMORY_LIMIT_EXCEEDED } from '../command-limits.ts'
import { kvCommands } from '../command-table.ts'
import { KV_MACHINE_VERSION } from '../machine.ts'
import { shardPrefix } from '../record-keys.ts'
import { OK, type Reply } from '../reply.ts'
import { slotOf } from '../slot.ts'
import { isOutOfScope } from '../slots/out-of-scope.ts'
import { encodeScope, NO_PEER } from '../slots/scope.ts'
import { ABSENT_REVISION, type AtomicOutcome, outcomeOfReply } from './atomic-outcome.ts'
import { PART_ELEMENTS } from './parts.ts'
import { SMALL_TRANSACTION_MAX } from './transaction-limits.ts'

const [FIRST, SECOND] = ['shard-0001', 'shard-0002']
const TAG: DedupTag = { id: 's'.repeat(16), startedMs: TEST_START_MS, sequence: 1, lowestUnacknowledged: 1 }

/** A test executor: `add N` appends N records, and `refuse` writes one record and then rejects the command. */
const executor: ShardExecutor = (records, [step, count = '1']) => {
  const stored = records.get('count')
  if (stored === undefined) return undefined
  const total = Number(stored ?? 0) + Number(count)
  for (let row = Number(stored ?? 0); row < total; row++) records.write(`row${row}`, '', null)
  records.write('count', String(total))
  if (step === 'refuse') records.refuse()
  return `${step} ${total}`
}

type Parts = {
  readonly checks?: readonly WatchedKey[]
  readonly shards?: readonly ShardStep[]
  readonly commands?: readonly (readonly string[])[]
  readonly session?: DedupTag
  readonly reusesTag?: boolean
}

function commandOf({
  checks = [],
  shards = [],
  commands = [],
  session,
  reusesTag = false,
}: Parts): AtomicCommand {
  const atomic = { slot: slotOf('key'), shards, reusesTag }
  return { kind: 'transaction', watches: checks, commands, session: session ?? null, atomic }
}

function apply({ host, timeMs }: KvClient, parts: Parts, scope = ''): Done<Reply> {
  return host.execute(commandOf(parts), { timeMs, seed: 1, machineVersion: KV_MACHINE_VERSION, scope })
}

function commit(client: KvClient, parts: Parts): AtomicOutcome | null {
  return outcomeOfReply(apply(client, parts).reply)
}

function add(shard: string, count = 1): ShardStep {
  return { shard, args: ['add', String(count)] }
}

function rowCount({ host }: KvClient, shard: string): number {
  return Number(host.records().find(({ key }) => key === `${shardPrefix(shard)}count`)?.value ?? 0)
}

function eachCache(run: (client: KvClient) => void): void {
  for (const isCold of [false, true]) run(createKvClient({ isCold, shards: executor }))
}

test('a commit writes to its shards and keys, and returns a reply for each shard step and command', () =>
  eachCache((client) => {
    const commands = [
      ['set', 'key', 'a'],
      ['rpush', 'jobs', '1'],
      ['get', 'key'],
    ]
    assert.deepEqual(commit(client, { shards: [add(FIRST), add(SECOND, 2)], commands }), {
      kind: 'committed',
      shardReplies: ['add 1', 'add 2'],
      replies: [OK, 1, 'a'],
    })
    assert.deepEqual(
      [rowCount(client, FIRST), rowCount(client, SECOND), client.call('llen', 'jobs')],
      [1, 2, 1],
    )
  }))

test('a failed command discards the rows and the earlier commands', () =>
  eachCache((client) => {
    const commands = [
      ['set', 'key', 'a'],
      ['lpush', 'key', '1'],
      ['set', 'other', 'b'],
    ]
    const outcome = commit(client, { shards: [add(FIRST)], commands })
    assert(outcome?.kind === 'commandFailed')
    assert.match(`${outcome.position} ${outcome.error.text}`, /^1 WRONGTYPE/)
    assert.deepEqual(client.host.records(), [])
  }))

test('a step that one shard refuses discards the writes of the other shards and of the commands', () =>
  eachCache((client) => {
    const shards = [add(FIRST), { shard: SECOND, args: ['refuse'] }]
    const outcome = commit(client, { shards, commands: [['set', 'key', 'a']] })
    assert.deepEqual(outcome, { kind: 'shardRefused', reply: 'refuse 1' })
    assert.deepEqual(client.host.records(), [])
  }))

test('a check passes for the current revision or an expected absent key, and all failed checks are reported', () =>
  eachCache((client) => {
    client.call('set', 'key', 'a')
    client.call('set', 'expired', 'a', 'px', '5')
    client.call('holdfast.watch', 'watched')
    const [revision, expired] = client.call('holdfast.revisions', 'key', 'expired') as [number, number]
    client.timeMs += 10
    const holding = [
      { key: 'key', revision },
      ...['absent', 'expired', 'watched'].map((key) => ({ key, revision: ABSENT_REVISION })),
    ]
    const failing = [
      { key: 'key', revision: revision + 1 },
      { key: 'key', revision: ABSENT_REVISION },
      { key: 'absent', revision },
      { key: 'expired', revision: expired },
    ]
    const shards = [add(FIRST)]
    const outcome = commit(client, { checks: [...holding, ...failing], shards })
    assert.deepEqual(
      [outcome, rowCount(client, FIRST)],
      [{ kind: 'checksFailed', positions: [4, 5, 6, 7] }, 0],
    )
    assert.equal(commit(client, { checks: holding, shards })?.kind, 'committed')
  }))

test("a session applies a commit once, and stores a shard's refusal unless `reusesTag` is set", () =>
  eachCache((client) => {
    const refused = { shards: [{ shard: FIRST, args: ['refuse'] }] }
    const accepted = { shards: [add(FIRST)], commands: [['incr', 'key']] }
    commit(client, { ...refused, session: TAG, reusesTag: true })
    const first = commit(client, { ...accepted, session: TAG, reusesTag: true })
    assert.equal(first?.kind, 'committed')
    for (const parts of [accepted, {}]) assert.deepEqual(commit(client, { ...parts, session: TAG }), first)
    for (const [sequence, parts, kind] of [
      [2, refused, 'shardRefused'],
      [3, {}, 'fenced'],
    ] as const) {
      const session = { ...TAG, sequence }
      commit(client, { ...parts, session })
      assert.equal(commit(client, { ...accepted, session })?.kind, kind)
    }
    assert.deepEqual([rowCount(client, FIRST), client.call('get', 'key')], [1, '1'])
  }))

test('a group refuses a commit unless it serves the slots of its shards and of its session', () => {
  const client = createKvClient({ shards: executor })
  const serving = (...keys: string[]): string =>
    encodeScope(
      keys
        .map(slotOf)
        .toSorted((left, right) => left - right)
        .map((slot) => ({ first: slot, last: slot, state: 'serving', move: 0, peer: NO_PEER })),
    )
  const parts = { shards: [add(FIRST), add(SECOND)] }
  for (const scope of [serving('key', FIRST), serving(FIRST, SECOND)])
    assert(isOutOfScope(apply(client, parts, scope).reply))
  assert.deepEqual(client.host.records(), [])
  assert.equal(outcomeOfReply(apply(client, parts, serving('key', FIRST, SECOND)).reply)?.kind, 'committed')
})

test('a large commit runs in steps, keeps its rows in the first write batch, and fails atomically', () => {
  const client = createKvClient({ shards: executor })
  const members = Array.from({ length: 2 * PART_ELEMENTS }, (_, at) => String(at))
  const many = Array.from({ length: SMALL_TRANSACTION_MAX + 1 }, () => ['incr', 'key'])
  const commands = [['sadd', 'set', ...members], ...many]
  const shards = [add(FIRST, 1_500)]
  const failing = ['hset', 'set', ...members, ...members]
  const outcome = commit(client, { shards, commands: [...commands, failing] })
  assert.deepEqual([outcome?.kind, client.host.records()], ['commandFailed', []])
  const { writes, undividedWrites } = apply(client, { shards, commands })
  assert(client.host.pauses > SMALL_TRANSACTION_MAX)
  assert.equal(undividedWrites, 1_501)
  assert.equal(
    writes.findLastIndex(({ key }) => key.startsWith(shardPrefix(FIRST))),
    1_500,
  )
  assert.deepEqual(
    [client.call('scard', 'set'), client.call('get', 'key')],
    [members.length, String(many.length)],
  )
})

test('the encoding of a commit is stable', () => {
  const parts = { checks: [{ key: 'k', revision: 7 }], shards: [add(FIRST)], commands: [['incr', 'k']] }
  const command = { ...commandOf({ ...parts, reusesTag: true }), maxValueBytes: 100 }
  const writer = new ByteWriter(64)
  encodeCommand(command, writer)
  assert.equal(
    writer.view().toString('hex'),
    '16fb6101010a73686172642d30303031020361646401310d640701016b07010204696e6372016b',
  )
  assert.deepEqual(decodeCommand(new ByteReader(writer.view())), command)
})

test('a duplicate is not executed after the checked keys have exceeded a memory limit', () =>
  eachCache((client) => {
    const checks = ['a', 'b'].map((key) => {
      client.call('set', key, 'x'.repeat(100_000))
      const [revision] = client.call('holdfast.revisions', key) as [number]
      return { key, revision }
    })
    const command = commandOf({ checks, commands: [['incr', 'key']], session: TAG })
    const { atomic: _atomic, ...transaction } = { ...command, session: { ...TAG, sequence: 2 } }
    const context = { timeMs: client.timeMs, seed: 1, machineVersion: KV_MACHINE_VERSION, scope: '' }
    for (const one of [command, transaction])
      for (const memoryBytesMax of [150_000, undefined])
        assert.deepEqual(
          client.host.execute(one, { ...context, memoryBytesMax }).reply,
          MEMORY_LIMIT_EXCEEDED,
        )
    assert.equal(client.call('get', 'key'), null)
  }))

test('a cache miss of an earlier command does not run QCOMPLETE ALL speculatively', ({ mock }) => {
  const client = createKvClient({ isCold: true })
  const added = commit(client, {
    commands: [
      ['holdfast.qadd', 'jobs', 'a'],
      ['holdfast.qclaim', 'jobs', '1', '1000'],
    ],
  })
  assert(added?.kind === 'committed')
  const [id, [, , token]] = added.replies as [string, number[]]
  const commands = [
    ['set', 'key', 'a'],
    ['holdfast.qcomplete', 'jobs', 'all', id, String(token)],
  ]
  const [sets, completions] = commands.map(
    ([name = '']) => mock.method(kvCommands.get(name) ?? assert.fail(), 'execute').mock,
  )
  assert.deepEqual(commit(client, { commands }), { kind: 'committed', shardReplies: [], replies: [OK, 1] })
  assert(Number(completions?.callCount()) < Number(sets?.callCount()))
})
