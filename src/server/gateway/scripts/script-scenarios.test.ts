/** Scripts on whole nodes in the simulated world: batching, failover, runaway scripts and several groups. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClientReply } from '../../../../sim/cluster/redis-client.ts'
import { type Scenario, startScenario } from '../../../../sim/cluster/scenario.ts'
import { connectScenarioClient } from '../../../../sim/cluster/scenario-client.ts'
import { SimLua } from '../../../../sim/cluster/sim-lua.ts'
import type { SimNode } from '../../../../sim/cluster/sim-node.ts'
import { DEFAULT_GROUP_OPTIONS } from '../../../replica/common/group-options.ts'
import { SCRIPT_SLOT } from '../../../state/keys/script/script-names.ts'
import { slotOf } from '../../../state/keys/slot.ts'
import { prepareBatch } from './script-batch.ts'

const INCREMENT = "local n = (redis.call('get', KEYS[1]) or 0) + 1 redis.call('set', KEYS[1], n) return n"
const LIBRARY =
  "#!lua name=lib\nredis.register_function('bump', function(keys) return redis.call('incr', keys[1]) end)"

const integer = (value: number): ClientReply => ({ kind: 'integer', value })
const textOf = (reply: ClientReply): string =>
  'text' in reply ? reply.text : assert.fail(JSON.stringify(reply))
const groupAt = (node: SimNode) => node.running?.status().groups.find(({ gid }) => gid === 1) ?? assert.fail()

const hasReplica = (node: SimNode): boolean => node.replicas.some(({ group }) => group === 1)

function rolesOf({ cluster }: Scenario): { leader: SimNode; follower: SimNode } {
  const find = (role: string): SimNode =>
    cluster.nodes.find((node) => node.isUp && hasReplica(node) && groupAt(node).local?.role === role) ??
    assert.fail(`no ${role}`)
  return { leader: find('leader'), follower: find('follower') }
}

async function caller(
  scenario: Scenario,
  node: SimNode,
): Promise<(...args: string[]) => Promise<ClientReply>> {
  const client = await scenario.client(node)
  return (...args) => scenario.settle(args.join(' '), client.call(...args))
}

test('PUBLISH in a script or transaction counts the subscribers of all nodes', async () => {
  const scenario = await startScenario({ seed: 2, nodes: 3 })
  const { leader, follower } = rolesOf(scenario)
  const other = scenario.cluster.nodes.find((node) => node !== leader && node !== follower) as SimNode
  const call = await caller(scenario, follower)
  const [local, remote] = [
    await connectScenarioClient(scenario, leader),
    await connectScenarioClient(scenario, other),
  ]
  const expectReceivers = async (name: string, count: number): Promise<void> => {
    assert.deepEqual(await call('EVAL', `return redis.call('${name}', 'news', 'x')`, '0'), integer(count))
    await call('MULTI')
    await call(name, 'news', 'x')
    assert.deepEqual(await call('EXEC'), { kind: 'array', items: [integer(count)] })
    assert.deepEqual(await call(name, 'news', 'x'), integer(count))
  }
  await expectReceivers('PUBLISH', 0)
  await local.call('SUBSCRIBE news')
  await remote.call('PSUBSCRIBE n*')
  await expectReceivers('PUBLISH', 2)
  await expectReceivers('SPUBLISH', 0)
  await remote.call('SSUBSCRIBE news')
  await remote.call('PUNSUBSCRIBE n*')
  await expectReceivers('SPUBLISH', 1)
  await expectReceivers('PUBLISH', 1)
  other.crash('reset', false)
  await expectReceivers('SPUBLISH', 0)
})

test('concurrent scripts on one key share log entries, and each sees the writes before it', async () => {
  const scenario = await startScenario({ seed: 1, nodes: 4 })
  const { leader } = rolesOf(scenario)
  const clients = []
  for (const node of scenario.cluster.nodes) clients.push(await scenario.client(node))
  const before = groupAt(leader).commit
  const calls = clients.flatMap((client) =>
    Array.from({ length: 100 }, (_, at) =>
      at % 4 === 0 ? client.call('INCR', 'n') : client.call('EVAL', INCREMENT, '1', 'n'),
    ),
  )
  const numbers = (await scenario.settle('scripts', Promise.all(calls))).map((reply) =>
    reply.kind === 'integer' ? reply.value : 0,
  )
  assert.deepEqual(
    numbers.toSorted((left, right) => left - right),
    numbers.map((_, at) => at + 1),
  )
  assert.ok(groupAt(leader).commit - before < 20, `${groupAt(leader).commit - before} entries`)
})

test('the limits of pipelined entries do not split a batch of scripts', async () => {
  const proposer = { ...DEFAULT_GROUP_OPTIONS.proposer, entryCommandsMax: 1 }
  const scenario = await startScenario({ seed: 7, nodes: 3, node: { groupOptions: { proposer } } })
  const { leader } = rolesOf(scenario)
  const client = await scenario.client(leader)
  const before = groupAt(leader).commit
  const calls = Array.from({ length: 50 }, () => client.call('EVAL', INCREMENT, '1', 'n'))
  assert.deepEqual((await scenario.settle('scripts', Promise.all(calls))).at(-1), integer(50))
  assert.ok(groupAt(leader).commit - before < 10, `${groupAt(leader).commit - before} entries`)
})

test('a batch that stops at a maintenance command still includes all commands before the next script', async () => {
  const script = { kind: 'client', args: ['eval', 'return 1', '0'], session: null }
  const write = { kind: 'client', args: ['set', 'a', '1'], session: null }
  const maintenance = { kind: 'collectGarbage', limit: 1 }
  const commands = [maintenance, write, maintenance, script, write]
  const batch = { commands, contextOf: () => ({}), isCancelled: () => false }
  const prepared = await prepareBatch({ clock: { monotonicMs: () => 0 } } as never, batch as never)
  assert.deepEqual(prepared, [maintenance, write, maintenance])
})

test('scripts in flight during a leader crash apply once, and the script cache survives', async () => {
  for (const delayMs of [0, 2]) {
    const scenario = await startScenario({ seed: 2 + delayMs, nodes: 4 })
    const { leader, follower } = rolesOf(scenario)
    const gateway = scenario.cluster.nodes.find((node) => !hasReplica(node)) ?? assert.fail()
    const sha = textOf(await (await caller(scenario, leader))('SCRIPT', 'LOAD', INCREMENT))
    const clients = [await scenario.client(follower), await scenario.client(gateway)]
    const calls = clients.flatMap((client) =>
      Array.from({ length: 10 }, () => client.call('EVALSHA', sha, '1', 'n')),
    )
    await scenario.cluster.run(delayMs)
    leader.crash('nothing', true)
    assert.ok((await scenario.settle('scripts', Promise.all(calls))).every(({ kind }) => kind === 'integer'))
    assert.equal(textOf(await (await caller(scenario, follower))('GET', 'n')), '20')
  }
})

test('a runaway script fails without effects or an election, while reads continue', async () => {
  const scenario = await startScenario({ seed: 3, nodes: 3 })
  const { leader, follower } = rolesOf(scenario)
  const { term } = groupAt(leader)
  const [call, client] = [await caller(scenario, leader), await scenario.client(follower)]
  const runaway = [
    'EVAL',
    "redis.call('set', 'a', 1) while true do pcall(function() while true do end end) end",
    '0',
  ]
  const [timedOut, next] = [client.call(...runaway), client.call('INCR', 'a')]
  await scenario.cluster.run(1_000)
  assert.deepEqual(await call('GET', 'a'), { kind: 'nil' })
  assert.match(textOf(await scenario.settle('the timeout', timedOut)), /^ERR Script killed after 5 seconds/)
  assert.deepEqual(await scenario.settle('INCR', next), integer(1))
  const killed = client.call(...runaway)
  await scenario.cluster.run(100)
  assert.equal(textOf(await call('SCRIPT', 'KILL')), 'OK')
  assert.match(textOf(await scenario.settle('the kill', killed)), /^ERR Script killed by user/)
  assert.equal(groupAt(leader).term, term)
})

test('writes wait for a script that a busy node delays beyond the request timeout', async (t) => {
  const scenario = await startScenario({ seed: 3, nodes: 3 })
  const { leader, follower } = rolesOf(scenario)
  const { promise: outcome, resolve } = Promise.withResolvers<{ kind: 'reply'; reply: number }>()
  t.mock.method(SimLua.prototype, 'runInBackground', () => ({ outcome, stop: () => {}, cpuMs: () => 1_000 }))
  const [remote, local] = [await scenario.client(follower), await scenario.client(leader)]
  const script = remote.call('EVAL', 'while true do end', '0')
  await scenario.cluster.run(100)
  const write = local.call('INCR', 'a')
  await scenario.cluster.run(25_000)
  resolve({ kind: 'reply', reply: 7 })
  assert.deepEqual(await scenario.settle('the replies', Promise.all([script, write])), [
    integer(7),
    integer(1),
  ])
})

test('with several groups, scripts and functions are shared and undeclared keys must be local', async () => {
  const scenario = await startScenario({ seed: 5, nodes: 3, node: { dataGroups: 2 } })
  const [first, second] = [
    await caller(scenario, rolesOf(scenario).leader),
    await caller(scenario, rolesOf(scenario).follower),
  ]
  // {a} hashes into the second group, and {b} into the first, which stores the scripts.
  const sha = textOf(await first('SCRIPT', 'LOAD', "return redis.call('incr', KEYS[1] .. ':undeclared')"))
  assert.equal(textOf(await first('FUNCTION', 'LOAD', LIBRARY)), 'lib')
  for (const key of ['{a}', '{b}']) {
    assert.deepEqual(await second('EVALSHA', sha, '1', key), integer(1))
    assert.deepEqual(await second('FCALL', 'bump', '1', key), integer(1))
  }
  const foreign = await second('EVAL', "redis.call('incr', KEYS[1]) redis.call('incr', '{b}')", '1', '{a}')
  assert.match(textOf(foreign), /non local key/)
  assert.match(textOf(await second('EVAL', 'return 1', '2', '{a}', '{b}')), /^CROSSSLOT/)
  assert.match(textOf(await second('EVAL', "return redis.call('dbsize')", '1', '{a}')), /spans all groups/)
  assert.equal(textOf(await first('FUNCTION', 'DELETE', 'lib')), 'OK')
  assert.equal(textOf(await second('FCALL', 'bump', '1', '{a}')), 'ERR Function not found')
  assert.equal(textOf(await second('GET', '{a}')), '1')
})

test('scripts and functions keep running while their keys and the script slot move', async () => {
  const scenario = await startScenario({ seed: 6, nodes: 3, node: { dataGroups: 2 } })
  const { cluster } = scenario
  const call = await caller(scenario, rolesOf(scenario).follower)
  const sha = textOf(await call('SCRIPT', 'LOAD', "return redis.call('incr', KEYS[1] .. ':undeclared')"))
  await call('FUNCTION', 'LOAD', LIBRARY)
  const clients = []
  for (let at = 0; at < 60; at++) clients.push(await scenario.client(cluster.nodes[at % 3] as SimNode))
  const replies: Promise<ClientReply>[] = []
  // The target serves a slot for a few milliseconds before the catalog names it as the owner.
  for (const slot of [slotOf('b'), SCRIPT_SLOT]) {
    const isMoved = (node: SimNode): boolean =>
      !groupAt(node).slots.some(([first, last]) => first <= slot && slot <= last)
    await call('HOLDFAST.PLACEMENT', 'MOVE', String(slot), String(slot), '2')
    while (!cluster.nodes.every(isMoved)) {
      assert.ok(replies.length < 2_000, 'the move does not end')
      const client = clients[replies.length % clients.length] ?? assert.fail()
      const callee = replies.length % 2 === 0 ? ['EVALSHA', sha] : ['FCALL', 'bump']
      replies.push(client.call(...callee, '1', '{b}'))
      await cluster.run(1)
    }
  }
  for (const client of clients.slice(0, 1))
    replies.push(client.call('EVALSHA', sha, '1', '{b}'), client.call('FCALL', 'bump', '1', '{b}'))
  const failures = (await scenario.settle('scripts', Promise.all(replies))).filter(
    ({ kind }) => kind !== 'integer',
  )
  assert.deepEqual(failures, [])
  const counts = [await call('GET', '{b}'), await call('GET', '{b}:undeclared')].map((reply) =>
    Number(textOf(reply)),
  )
  assert.equal((counts[0] ?? 0) + (counts[1] ?? 0), replies.length)
})
