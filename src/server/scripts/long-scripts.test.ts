/** Scripts with many calls on cold state: their replies, their effects and the number of engine reads. */
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { FRESH_APPLIED } from '../../../test/replica-parts.ts'
import { makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import type { Clock } from '../../env/clock.ts'
import { NodeLua } from '../../env-node/lua/node-lua.ts'
import { createNodeClock } from '../../env-node/node-clock.ts'
import type { KvCommand } from '../../kv/command.ts'
import { createKvMachine, KV_MACHINE_VERSION } from '../../kv/machine.ts'
import type { Reply } from '../../kv/reply.ts'
import { ExecutionView } from '../../replica/execution.ts'
import { StateStore } from '../../replica/state/state-store.ts'
import { StoredHash } from '../../replica/state/stored-hash.ts'
import { createMemoryEngineStore } from '../../storage/memory-engine.ts'
import { LuaRunner } from './lua-runner.ts'
import { containsScript, prepareBatch } from './script-batch.ts'
import { ScriptCommands } from './script-commands.ts'

const LIMITS = { flushRecords: 1e6, flushBytes: 2 ** 30, overlayBytesMax: 2 ** 30, cacheBytes: 0 }
const CONTEXT = { timeMs: 1, seed: 1, machineVersion: KV_MACHINE_VERSION, scope: '' }
const FETCHES_MAX = 150

const machine = createKvMachine()
const lua = new NodeLua()
after(() => lua.close())
/** Time stands still, so a slow host cannot reach a time limit. */
const clock: Clock = { ...createNodeClock(), monotonicMs: () => 0 }

type Group = {
  /** The fetches during the evaluation of the last script. */
  fetches: number
  call(...args: string[]): Promise<Reply>
}

/** A replica without a cache, so every record is cold at the start of a command. */
async function openGroup(): Promise<Group> {
  const engine = await createMemoryEngineStore().open('group')
  const found = { applied: FRESH_APPLIED, hash: new StoredHash() }
  const store = new StateStore(engine, found, LIMITS, { onFlushed: () => {}, onFailure: assert.ifError })
  const fetch = store.fetch.bind(store)
  let fetches = 0
  store.fetch = (keys, ranges) => {
    fetches += 1
    return fetch(keys, ranges)
  }
  const runner = new LuaRunner({ lua, clock, logger: {} as never })
  const commands = new ScriptCommands(runner, clock, () => assert.fail('one group'), assert.ifError)
  const parts = { machine, clock, commands, ownership: { hasAllSlots: true, hasSlot: () => true } }
  const batch = { store, contextOf: () => CONTEXT, isCancelled: () => false, admitGrowth: () => null }
  const group: Group = {
    fetches: 0,
    async call(...args) {
      const command: KvCommand = { kind: 'client', args, session: null }
      if (!containsScript(command)) return apply(store, command)
      fetches = 0
      const [prepared] = await prepareBatch(parts, { ...batch, commands: [command] })
      group.fetches = fetches
      return apply(store, prepared as KvCommand)
    },
  }
  return group
}

async function apply(store: StateStore, command: KvCommand): Promise<Reply> {
  const view = new ExecutionView(store)
  for (;;) {
    const outcome = machine.execute(view, command, CONTEXT)
    if (outcome.kind === 'need') {
      await view.fulfil(outcome.keys, outcome.ranges)
      continue
    }
    await view.fulfil(store.unknownOldValues(outcome.writes, false, view.fetched), [])
    store.write(outcome.writes, false, view.fetched, CONTEXT.timeMs)
    const position = { index: makeLogIndex(store.applied.position.index + 1), term: makeTerm(1) }
    store.finishEntry(position, CONTEXT.timeMs, KV_MACHINE_VERSION, FRESH_APPLIED.membership)
    await store.flushAll()
    return outcome.reply
  }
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
  assert.equal(await evaluate(group, sumOf(100_000, "'sadd', 's', i")), 100_000)
  assert.equal(await group.call('scard', 's'), 100_000)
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

test('a chain of dependent reads is followed to its end', async () => {
  const group = await openGroup()
  await evaluate(group, sumOf(60, "'setnx', i, i + 1"))
  const follow =
    "local key = '1' while true do local next = redis.call('get', key) if not next then return key end key = next end"
  assert.equal(await evaluate(group, `for i = 1, 1e7 do end ${follow}`), '61')
})

test('an error after a wrong assumption is discarded with its writes', async () => {
  const group = await openGroup()
  await group.call('set', 'guard', '1')
  const source = `for i = 1, 1e7 do end
    if not redis.call('get', 'guard') then redis.call('set', 'wrong', 1) error('absent') end return 'present'`
  assert.equal(await evaluate(group, source), 'present')
  assert.equal(await group.call('exists', 'wrong'), 0)
})
