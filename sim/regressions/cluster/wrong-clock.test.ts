/**
 * One clock of five is wrong by hours or years. No key may expire because of it, all nodes must serve, and no
 * effect may remain.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClientReply } from '../../../sim/cluster/redis-client.ts'
import type { SimNode } from '../../../sim/cluster/sim-node.ts'
import { beginStory, type Story } from '../../../sim/cluster/story.ts'
import { CONTROL_GROUP } from '../../../src/base/ids.ts'

const HOUR_MS = 3_600_000
const YEAR_MS = 365 * 24 * HOUR_MS
const OK = { kind: 'status', text: 'OK' }

function leadsKeys({ replicas }: SimNode): boolean {
  return replicas.some(({ group, raft }) => group !== CONTROL_GROUP && raft.role === 'leader')
}

async function ask(story: Story, node: SimNode, ...words: readonly string[]): Promise<ClientReply> {
  const client = await story.client(node)
  const reply = await story.settle(words.join(' '), client.call(...words))
  client.close()
  return reply
}

/** Two of the nodes have no replica of the data group, and so write through sessions. */
async function begin(): Promise<{ story: Story; leader: SimNode }> {
  const story = await beginStory({ seed: 'wrong clock', nodes: 5 })
  const leader = story.cluster.nodes.find(leadsKeys) ?? assert.fail()
  assert.deepEqual(await ask(story, leader, 'SET', 'lasting', 'there', 'EX', '3600'), OK)
  return { story, leader }
}

async function assertTimeIsRight(story: Story): Promise<void> {
  for (const node of story.cluster.nodes) {
    assert.deepEqual(await ask(story, node, 'SET', 'brief', 'there', 'EX', '2'), OK, node.host)
    assert.deepEqual(await ask(story, node, 'GET', 'lasting'), { kind: 'bulk', text: 'there' }, node.host)
    assert.deepEqual(await ask(story, node, 'GET', 'brief'), { kind: 'bulk', text: 'there' }, node.host)
    await story.cluster.run(3_000)
    assert.deepEqual(await ask(story, node, 'GET', 'brief'), { kind: 'nil' }, node.host)
  }
}

test('the clock of the leader jumps by a year, and back', async () => {
  for (const byMs of [YEAR_MS, -YEAR_MS]) {
    const { story, leader } = await begin()
    leader.clock?.jump(byMs)
    await assertTimeIsRight(story)
    leader.clock?.jump(-byMs)
    await assertTimeIsRight(story)
    assert(leadsKeys(leader), 'it has led all the time')
    const told = story.cluster.log.lines.filter(({ message }) => message.includes('clock skew'))
    assert.deepEqual(
      told.map(({ node, level }) => `${node} ${level}`),
      [`${leader.host} warning`, `${leader.host} info`],
    )
  }
})

test('a node starts with a clock that is a year ahead, and leads', async () => {
  const { story, leader } = await begin()
  const { cluster } = story
  for (const node of cluster.nodes) {
    node.crash('nothing', true)
    if (node !== leader) node.changes = { electionTimeoutMs: 1_000 }
    node.start()
  }
  leader.clock?.jump(YEAR_MS)
  const allServe = (): boolean => cluster.nodes.every(({ running }) => running !== null)
  await cluster.runUntil('it leads', () => leadsKeys(leader) && allServe(), 10_000)
  await assertTimeIsRight(story)
})

test('when all clocks jump ahead, as after a suspend, a key written then gets its full TTL', async () => {
  const { story, leader } = await begin()
  for (const { clock } of story.cluster.nodes) clock?.jump(8 * HOUR_MS)
  assert.deepEqual(await ask(story, leader, 'SET', 'lasting', 'there', 'EX', '3600'), OK)
  await assertTimeIsRight(story)
})

test('a node that starts two hours ahead can still write through a session', async () => {
  const { story } = await begin()
  const gateway = story.cluster.nodes.find(({ replicas }) => replicas.length === 1) ?? assert.fail()
  gateway.crash('reset', false)
  gateway.start()
  gateway.clock?.jump(2 * HOUR_MS)
  await story.cluster.run(2_000)
  assert.deepEqual(await ask(story, gateway, 'SET', 'first', 'there'), OK)
})
