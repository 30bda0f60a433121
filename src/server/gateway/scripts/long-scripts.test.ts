/** Scripts with many calls on cold state: their replies, their effects and the number of engine reads. */
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { createMemoryEngineStore } from '../../../../sim/disk/memory-engine.ts'
import { INITIAL_APPLIED } from '../../../../test/support/replica-helpers.ts'
import { makeLogIndex, makeTerm } from '../../../base/log-entry.ts'
import type { Done } from '../../../base/machine.ts'
import type { Clock } from '../../../env/clock.ts'
import { NodeLua } from '../../../env-node/lua/node-lua.ts'
import { createNodeClock } from '../../../env-node/node-clock.ts'
import { ExecutionView } from '../../../replica/apply/execution.ts'
import { StateStore } from '../../../replica/state/state-store.ts'
import { StoredHash } from '../../../replica/state/stored-hash.ts'
import type { KvCommand } from '../../../state/keys/command.ts'
import { MEMORY_LIMIT_EXCEEDED } from '../../../state/keys/command-limits.ts'
import { createKvMachine, KV_MACHINE_VERSION } from '../../../state/keys/machine.ts'
import { VERSION_COUNTER_KEY } from '../../../state/keys/record-keys.ts'
import type { Reply } from '../../../state/keys/reply.ts'
import { LuaRunner } from './lua-runner.ts'
import { containsScript, prepareBatch } from './script-batch.ts'
import { ScriptCommands } from './script-commands.ts'

/** Without a cache, every record is cold at the start of a command. */
const LIMITS = { flushRecords: 1e6, flushBytes: 2 ** 30, overlayBytesMax: 2 ** 30, cacheBytes: 0 }
const CONTEXT = { timeMs: 1, seed: 1, machineVersion: KV_MACHINE_VERSION, scope: '', wantsEvents: true }
const FETCHES_MAX = 150

const machine = createKvMachine()
const lua = new NodeLua()
after(() => lua.close())
/** The monotonic clock never advances, so a slow host cannot reach a time limit. */
const FROZEN_CLOCK: Clock = { ...createNodeClock(), monotonicMs: () => 0 }

type Group = {
  /** The fetches during the evaluation of the last script. */
  fetches: number
  isReused: boolean
  call(...args: string[]): Promise<Reply>
  /** Evaluates the commands as one batch. */
  callBatch(...commands: (string[] | KvCommand)[]): Promise<Reply[]>
}

/** Each script also checks that the leader's outcome equals the one that followers compute. */
async function openGroup(clock: Clock = FROZEN_CLOCK, memoryBytesMax?: number): Promise<Group> {
  const engine = await createMemoryEngineStore().open('group')
  const found = { applied: INITIAL_APPLIED, hash: new StoredHash() }
  const store = new StateStore(engine, found, LIMITS, { onFlushed: () => {}, onFailure: assert.ifError })
  const fetch = store.fetch.bind(store)
  let fetches = 0
  store.fetch = (keys, ranges) => {
    fetches += 1
    return fetch(keys, ranges)
  }
  const runner = new LuaRunner({ lua, clock, logger: { warning: () => {} } as never })
  const commands = new ScriptCommands(runner, clock, () => assert.fail('one group'), assert.ifError)
  const parts = { machine, clock, commands, ownership: { hasAllSlots: true, hasSlot: () => true } }
  const batch = {
    store,
    contextOf: () => ({ ...CONTEXT, memoryBytesMax }),
    isCancelled: () => false,
    admitGrowth: () => null,
    onEvaluated: () => {},
  }
  const group: Group = {
    fetches: 0,
    isReused: false,
    call: async (...args) => (await group.callBatch(args))[0] as Reply,
    async callBatch(...all) {
      const commands = all.map(
        (args): KvCommand => (Array.isArray(args) ? { kind: 'client', args, session: null } : args),
      )
      fetches = 0
      const prepared = commands.some(containsScript)
        ? await prepareBatch(parts, { ...batch, commands })
        : commands
      group.fetches = fetches
      const replies: Reply[] = []
      for (const command of prepared) {
        if (command.kind === 'transaction' && command.script !== undefined) {
          const { outcome, ...logged } = command.script
          const followers = await execute(store, { ...command, script: logged })
          group.isReused = outcome !== undefined
          assert.deepEqual(comparable(await execute(store, command)), comparable(followers))
        }
        replies.push(await apply(store, command))
      }
      return replies
    },
  }
  return group
}

async function execute(store: StateStore, command: KvCommand): Promise<Done<Reply>> {
  const view = new ExecutionView(store)
  await view.fulfil([VERSION_COUNTER_KEY], [])
  for (;;) {
    const outcome = machine.execute(view, command, CONTEXT)
    if (outcome.kind === 'done') return outcome
    await view.fulfil(outcome.keys, outcome.ranges)
  }
}

function comparable({ writes, ...rest }: Done<Reply>): unknown {
  return {
    ...rest,
    writes: writes.map(({ partition, key, value, before }) => [partition, key, value, before]),
  }
}

async function apply(store: StateStore, command: KvCommand): Promise<Reply> {
  const { writes, clearsData, reply } = await execute(store, command)
  const view = new ExecutionView(store)
  await view.fulfil(store.unknownOldValues(writes, clearsData, null), [])
  store.write(writes, clearsData, view.fetched, CONTEXT.timeMs)
  const position = { index: makeLogIndex(store.applied.position.index + 1), term: makeTerm(1) }
  store.finishEntry(position, CONTEXT.timeMs, KV_MACHINE_VERSION, INITIAL_APPLIED.membership)
  await store.flushAll()
  return reply
}

async function evaluate(group: Group, source: string): Promise<Reply> {
  const reply = await group.call('eval', source, '0')
  assert(group.fetches <= FETCHES_MAX, `${group.fetches} fetches`)
  return reply
}

const sumOf = (count: number, call: string): string =>
  `local sum = 0 for i = 1, ${count} do sum = sum + redis.call(${call}) end return sum`

test('a script may write 100,000 times', async () => {
  const group = await openGroup()
  assert.equal(await evaluate(group, sumOf(100_000, "'hincrby', 'h', 'n', 1")), 5_000_050_000)
  assert.equal(await group.call('hget', 'h', 'n'), '100000')
})

test('new and existing members of a large key are fetched in bulk', async () => {
  const group = await openGroup()
  assert.equal(await evaluate(group, sumOf(10_000, "'zadd', 'z', i * 7919 % 10007, 2 * i")), 10_000)
  assert.equal(await evaluate(group, sumOf(12_000, "'zadd', 'z', i * 104729 % 10007, i")), 6_000)
  assert.equal(await group.call('zcard', 'z'), 16_000)
})

test('a script that deletes cold keys fetches them in bulk and sees every one', async () => {
  const group = await openGroup()
  await evaluate(group, sumOf(5_000, "'hset', 'job:' .. i, 'name', i"))
  assert.equal(await evaluate(group, sumOf(12_000, "'del', 'job:' .. i, 'logs:' .. i")), 5_000)
  assert.equal(await group.call('dbsize'), 0)
})

test('a script can read a chain of keys in which each read depends on the previous one', async () => {
  const group = await openGroup()
  await evaluate(group, sumOf(60, "'setnx', i, i + 1"))
  const follow =
    "local key = '1' while true do local next = redis.call('get', key) if not next then return key end key = next end"
  assert.equal(await evaluate(group, `for i = 1, 1e7 do end ${follow}`), '61')
})

test("an error caused by wrongly assuming that a key is absent is discarded with the attempt's writes", async () => {
  const group = await openGroup()
  await group.call('set', 'guard', '1')
  const source = `for i = 1, 1e7 do end
    if not redis.call('get', 'guard') then redis.call('set', 'wrong', 1) error('absent') end return 'present'`
  assert.equal(await evaluate(group, source), 'present')
  assert.equal(await group.call('exists', 'wrong'), 0)
})

test('the leader reuses the outcome of random commands and publications', async () => {
  const group = await openGroup()
  await evaluate(group, sumOf(300, "'sadd', 's', i"))
  const mixed = `redis.call('spop', 's', 5) redis.call('publish', 'c', 'm') redis.call('select', 1)
    redis.call('set', 'k', 1, 'ex', 5) redis.call('xadd', 'x', '*', 'f', 'v') return redis.call('del', 'k', 'none')`
  assert.equal(await evaluate(group, mixed), 1)
  assert(group.isReused)
})

test('a script that uses one key name in two databases reaches both keys', async () => {
  const group = await openGroup()
  const source = `redis.call('set', 'k', 'zero') redis.call('select', 1) redis.call('set', 'k', 'one')
    local one = redis.call('get', 'k') redis.call('select', 0) return { redis.call('get', 'k'), one }`
  assert.deepEqual(await evaluate(group, source), ['zero', 'one'])
})

test('EVALSHA sees a SCRIPT FLUSH earlier in its batch', async () => {
  const group = await openGroup()
  const sha = (await group.call('script|load', 'load', 'return 1')) as string
  const bySha = ['evalsha', sha, '0']
  const replies = await group.callBatch(['eval', 'return 1', '0'], bySha, ['script|flush', 'flush'], bySha)
  assert.equal(replies[1], 1)
  assert.match(JSON.stringify(replies[3]), /NOSCRIPT/)
})

const FLUSH_AND_SET = "redis.call('flushall') return redis.call('incr', '{t}watched')"
for (const [name, rest] of Object.entries({
  'in a script': [['eval', FLUSH_AND_SET, '0']],
  'before a script': [['flushall'], ['eval', "return redis.call('incr', '{t}watched')", '0']],
}))
  test(`replicas agree on a flush ${name} whose tombstone scan hits its byte limit on staged values`, async () => {
    const group = await openGroup()
    await group.call('holdfast.watch', '{t}watched')
    const fill = "for i = 1, 50 do redis.call('setrange', '{t}' .. i, 300000, 'x') end"
    assert.equal((await group.callBatch(['eval', fill, '0'], ...rest)).at(-1), 1)
    assert.equal(await group.call('dbsize'), 1)
  })

test('the leader executes the writes again if their replies come near the size limit', async () => {
  const group = await openGroup()
  await evaluate(
    group,
    "local value = string.rep('x', 2^20) for i = 1, 40 do redis.call('getset', 'k', value .. i) end",
  )
  assert(!group.isReused)
})

/** A clock that jumps ahead to `stallMs` when the first background attempt begins. */
const descheduled = (stallMs: number): Clock => {
  let nowMs = 0
  const setTimer: Clock['setTimer'] = (delayMs, run) => {
    if (delayMs > 0) nowMs = stallMs
    return FROZEN_CLOCK.setTimer(Math.min(delayMs, 1), run)
  }
  return { ...FROZEN_CLOCK, monotonicMs: () => nowMs, setTimer }
}

test('time spent descheduled counts toward the wall time limit, but not the CPU time limit', async () => {
  const source = 'for i = 1, 1e7 do end return 1'
  assert.equal(await evaluate(await openGroup(descheduled(29_000)), source), 1)
  assert.match(
    JSON.stringify(await evaluate(await openGroup(descheduled(30_000)), source)),
    /Script killed after 30 seconds/,
  )
})

test('a slow script keeps fetching in bulk while it discovers records', async () => {
  const group = await openGroup(descheduled(10_000))
  await group.call('mset', ...Array.from({ length: 10_000 }, (_, at) => [`job:${at + 1}`, 'x']).flat())
  assert.equal(await evaluate(group, sumOf(10_000, "'del', 'job:' .. i, 'logs:' .. i")), 10_000)
})

test('under a memory limit, a script may read a value that it may not return', async () => {
  const group = await openGroup(FROZEN_CLOCK, 5_000_000)
  await group.call('set', 'large', 'v'.repeat(1_000_000))
  assert.equal(await evaluate(group, "return #redis.call('get', 'large')"), 1_000_000)
  assert.match(
    JSON.stringify(await evaluate(group, "return redis.call('get', 'large')")),
    /too large for the remaining memory/,
  )
})

test('a script that exceeds the memory limit fails its whole transaction', async () => {
  const group = await openGroup(FROZEN_CLOCK, 1_000_000)
  for (const key of ['x', 'y']) await group.call('set', key, 'v'.repeat(400_000))
  for (const script of [
    "return #redis.call('mget', 'x', 'y')",
    "redis.pcall('setrange', 'z', 300000, 'v')",
  ]) {
    const commands = [
      ['set', 'a', '1'],
      ['eval', script, '0'],
      ['set', 'b', '1'],
    ]
    const [reply] = await group.callBatch({ kind: 'transaction', watches: [], commands, session: null })
    assert.deepEqual(reply, MEMORY_LIMIT_EXCEEDED)
    assert.equal(await group.call('exists', 'a', 'b', 'z'), 0)
  }
})
