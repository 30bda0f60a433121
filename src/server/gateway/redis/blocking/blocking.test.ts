import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../../../sim/cluster/scenario.ts'
import {
  connectScenarioClient,
  leaderOf,
  type PlainReply,
} from '../../../../../sim/cluster/scenario-client.ts'
import type { SimNode } from '../../../../../sim/cluster/sim-node.ts'

/** The time limit for a prompt wakeup. It is well below the interval at which a gateway polls the keys. */
const PROMPT_MS = 100

async function begin(nodes: number) {
  const scenario = await startScenario({ seed: 'blocking', nodes })
  const leader = leaderOf(scenario)
  const others = scenario.cluster.nodes.filter((node) => node !== leader)
  const { call } = await connectScenarioClient(scenario, others[0] ?? leader)
  /** Blocks a new client; `replies` fills when it is answered. */
  const block = async (node: SimNode, ...lines: string[]) => {
    const client = await connectScenarioClient(scenario, node)
    const replies: PlainReply[] = []
    for (const line of lines) void client.send(line).then((reply) => replies.push(reply))
    await scenario.cluster.run(30)
    return { ...client, replies }
  }
  const soon = async (...lines: string[]) => {
    await call(...lines)
    await scenario.cluster.run(PROMPT_MS)
  }
  return { scenario, leader, others, call, block, soon }
}

test('clients are served in the order in which they blocked, on whichever node', async () => {
  const { scenario, leader, others, block, soon } = await begin(4)
  const waiters: { replies: PlainReply[] }[] = []
  for (const node of [...others.toReversed(), leader, ...others]) waiters.push(await block(node, 'BLPOP q 0'))
  await scenario.cluster.run(2_500)
  await soon('RPUSH q a')
  await soon('RPUSH q b c d e')
  assert.deepEqual(
    waiters.map(({ replies }) => (replies[0] as string[] | undefined)?.[1]),
    ['a', 'b', 'c', 'd', 'e', undefined, undefined],
  )
})

test('a blocked client keeps its place in the queue after a leader crash', async () => {
  const { scenario, leader, others, block, soon } = await begin(3)
  const first = await block(others[1] as SimNode, 'BZPOPMIN z 0')
  const second = await block(others[0] as SimNode, 'BZPOPMIN z 0')
  leader.crash('reset', true)
  await scenario.cluster.run(600)
  await soon('ZADD z 1 a')
  assert.deepEqual([first.replies, second.replies], [[['z', 'a', '1']], []])
})

test('a sub-second timeout is honoured, and later commands wait for it', async () => {
  const { scenario, leader, call, block } = await begin(1)
  const { replies } = await block(leader, 'BRPOPLPUSH q r 0.25', 'SET after 1')
  await scenario.cluster.run(190)
  assert.deepEqual([replies, await call('GET after')], [[], null])
  await scenario.cluster.run(60)
  assert.deepEqual(replies, [null, 'OK'])
})

test('a client that disconnects or is unblocked pops no element', async () => {
  const { leader, call, block, soon } = await begin(1)
  const gone = await block(leader, 'BLPOP q 0')
  const unblocked = await block(leader, 'CLIENT ID', 'BLPOP q 0')
  const last = await block(leader, 'BLPOP q 0')
  assert.match(String(await call('INFO clients')), /blocked_clients:3/)
  gone.redis.close()
  await soon(`CLIENT UNBLOCK ${String(unblocked.replies[0])} ERROR`)
  await soon('RPUSH q a b')
  assert.match(String(unblocked.replies[1]), /^UNBLOCKED/)
  assert.deepEqual([last.replies, await call('LRANGE q 0 -1')], [[['q', 'a']], ['b']])
})

test('only data of the right type in the right database ends a wait', async () => {
  const { leader, block, soon } = await begin(1)
  const { replies } = await block(leader, 'SELECT 1', 'BLMPOP 0 2 p q LEFT')
  await soon('RPUSH q other-database', 'SELECT 1', 'SET s text', 'RENAME s p')
  await soon('DEL p', 'MULTI', 'RPUSH q gone', 'DEL q', 'EXEC')
  assert.deepEqual(replies, ['OK'])
  await soon('SELECT 0', 'MOVE q 1')
  assert.deepEqual(replies[1], ['q', ['other-database']])
})

test('a stream entry reaches every XREAD and one consumer of each group', async () => {
  const { leader, others, block, soon } = await begin(3)
  await soon('XADD s 1-1 old 1', 'XGROUP CREATE s g $')
  const readers = [
    await block(leader, 'XREAD BLOCK 0 STREAMS s $'),
    await block(others[1] as SimNode, 'XREAD BLOCK 0 STREAMS s $'),
  ]
  const first = await block(others[1] as SimNode, 'XREADGROUP GROUP g first BLOCK 0 STREAMS s >')
  const second = await block(leader, 'XREADGROUP GROUP g second BLOCK 0 STREAMS s >')
  await soon('XADD s 2-1 new 1')
  for (const { replies } of [...readers, first]) assert.deepEqual(replies, [[['s', [['2-1', ['new', '1']]]]]])
  assert.deepEqual(second.replies, [])
  await soon('DEL s')
  assert.match(String(second.replies[0]), /^NOGROUP/)
})

test('a node that shuts down closes a blocked connection without a reply', async () => {
  const { scenario, leader, block } = await begin(1)
  const { replies } = await block(leader, 'BLPOP q 0')
  await scenario.settle('the node stops', leader.running?.stop() ?? assert.fail(), 1_000)
  await scenario.cluster.run(PROMPT_MS)
  assert.deepEqual(replies, ['(connection lost)'])
})

test('a blocked client is served before a later pop on its node', async () => {
  const { scenario, leader, others, block } = await begin(3)
  const cases: readonly (readonly [
    wait: string,
    pipeline: string,
    served: PlainReply,
    popped: PlainReply,
  ])[] = [
    ['BLPOP q 0', 'RPUSH q a; LPOP q', ['q', 'a'], null],
    ['BLPOP q 0', 'RPUSH q a b c; LPOP q; LPOP q', ['q', 'a'], 'c'],
    ['BLPOP other q 0', 'RPUSH q a; BRPOP q 0.01', ['q', 'a'], null],
    ['BLMOVE q r LEFT LEFT 0', 'RPUSH q a; RPOPLPUSH q s', 'a', null],
    ['BRPOP q 0', 'RPUSH p a; LMOVE p q LEFT LEFT; LMPOP 1 q LEFT', ['q', 'a'], null],
    ['BLPOP q 0', 'RPUSH q a; MULTI; LPOP q; EXEC', ['q', 'a'], [null]],
    ['BZPOPMIN z 0', 'ZADD z 1 a; ZPOPMAX z', ['z', 'a', '1'], []],
    ['BLPOP q 0', 'LPOP q; RPUSH q a; LPOP q; SET k v; GET k', ['q', 'a'], 'v'],
  ]
  for (const node of [leader, others[0] as SimNode]) {
    const { call } = await connectScenarioClient(scenario, node)
    for (const [wait, pipeline, served, popped] of cases) {
      const { replies } = await block(node, wait)
      assert.deepEqual(await call(...pipeline.split('; ')), popped, pipeline)
      await scenario.cluster.run(PROMPT_MS)
      assert.deepEqual(replies, [served], pipeline)
    }
    await call('DEL x', 'XGROUP CREATE x g $ MKSTREAM')
    const { replies } = await block(node, 'XREADGROUP GROUP g first BLOCK 0 STREAMS x >')
    assert.equal(await call('XADD x 1-0 f v', 'XREADGROUP GROUP g second STREAMS x >'), null)
    await scenario.cluster.run(PROMPT_MS)
    assert.deepEqual(replies, [[['x', [['1-0', ['f', 'v']]]]]])
  }
})

test('several blocked clients keep their order ahead of a later pop', async () => {
  const { scenario, leader, block } = await begin(1)
  const waiters = [await block(leader, 'BLPOP q 0'), await block(leader, 'BLPOP q 0')]
  const { call } = await connectScenarioClient(scenario, leader)
  assert.equal(await call('RPUSH q a b c', 'LPOP q'), 'c')
  assert.deepEqual(
    waiters.map(({ replies }) => replies),
    [[['q', 'a']], [['q', 'b']]],
  )
})

test('a pop with an unknown outcome is not repeated for a client that has disconnected', async () => {
  const { scenario, leader, others, call, block } = await begin(3)
  const { cluster } = scenario
  cluster.network.partition([[leader.host], others.map(({ host }) => host)])
  const gone = await block(leader, 'BLPOP q 0')
  await cluster.run(5_000)
  gone.redis.close()
  await cluster.run(7_000)
  assert.equal(await call('RPUSH q a'), 1)
  cluster.network.heal()
  await cluster.run(3_000)
  assert.deepEqual(await call('LRANGE q 0 -1'), ['a'])
})

test('a graceful shutdown under load loses no element', async () => {
  for (const stopsLeader of [true, false]) {
    const { scenario, leader, others, call } = await begin(3)
    const node = stopsLeader ? leader : (others[1] as SimNode)
    const jobs = Array.from({ length: 400 }, (_, at) => String(at))
    await call(`RPUSH q ${jobs.join(' ')}`)
    const workers = []
    while (workers.length < 8) workers.push(await connectScenarioClient(scenario, node))
    const received: PlainReply[] = []
    const working = workers.map(async ({ send }) => {
      for (let reply = await send('BRPOP q 0'); Array.isArray(reply); reply = await send('BRPOP q 0'))
        received.push(reply[1])
    })
    await scenario.cluster.runUntil('the first jobs', () => received.length > 20, 5_000)
    await scenario.settle('the shutdown', Promise.all([node.running?.stop(), ...working]))
    const left = (await call('LRANGE q 0 -1')) as string[]
    assert(left.length > 0, 'the shutdown interrupted the workers')
    assert.deepEqual(
      [...received, ...left].map(Number).sort((a, b) => a - b),
      jobs.map(Number),
    )
  }
})
