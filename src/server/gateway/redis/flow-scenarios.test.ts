/** Bulk clients on simulated nodes whose WAL takes only a few commands per sync. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClientReply } from '../../../../sim/cluster/redis-client.ts'
import { type Scenario, startScenario } from '../../../../sim/cluster/scenario.ts'
import { leaderOf } from '../../../../sim/cluster/scenario-client.ts'
import { DEFAULT_GROUP_OPTIONS } from '../../../replica/common/group-options.ts'

const TIMEOUT_MS = 10_000
const INCR = ['INCR', 'n']
const EVAL = ['EVAL', "return redis.call('incr', KEYS[1])", '1', 'n']

function beginSlowScenario(nodes: number): Promise<Scenario> {
  const proposer = { ...DEFAULT_GROUP_OPTIONS.proposer, entryCommandsMax: 16 }
  return startScenario({
    seed: 1,
    nodes,
    node: { groupOptions: { proposer, maxUncommittedBytes: 64 } },
    diskLatencyMs: (_random, operation) => (operation === 'datasync' ? 25 : 0.1),
  })
}

const valueOf = (reply: ClientReply): number | string =>
  reply.kind === 'integer' ? reply.value : JSON.stringify(reply)

for (const role of ['leader', 'follower', 'node without a replica']) {
  test(`a pipeline longer than the timeout succeeds through a ${role} without blocking another client`, async () => {
    const scenario = await beginSlowScenario(4)
    const { nodes, scheduler } = scenario.cluster
    const leader = leaderOf(scenario)
    const others = nodes.filter((node) => node !== leader)
    const hasReplica = role === 'follower'
    const other = others.find(({ replicas }) => replicas.some(({ group }) => group === 1) === hasReplica)
    const gateway = role === 'leader' ? leader : (other ?? assert.fail(`no ${role}`))
    const [bulk, ordinary] = [await scenario.client(gateway), await scenario.client(gateway)]
    const startedMs = scheduler.nowMs
    const replies = Promise.all(Array.from({ length: 10_000 }, () => bulk.call(...INCR)))
    await scenario.cluster.run(3_000)
    const askedMs = scheduler.nowMs
    assert.equal(valueOf(await scenario.settle('the other write', ordinary.call('INCR', 'other'))), 1)
    assert.ok(scheduler.nowMs - askedMs < 1_000, `the other client waited ${scheduler.nowMs - askedMs} ms`)
    const values = (await scenario.settle('the pipeline', replies, 120_000)).map(valueOf)
    assert.equal(
      values.find((value, at) => value !== at + 1),
      undefined,
    )
    assert.ok(scheduler.nowMs - startedMs > TIMEOUT_MS)
  })
}

test('only a window of pipelined scripts runs before the write of another client', async () => {
  const scenario = await startScenario({ seed: 2, nodes: 3 })
  const [bulk, ordinary] = [
    await scenario.client(leaderOf(scenario)),
    await scenario.client(leaderOf(scenario)),
  ]
  // All scripts could run while one packet of a client is delayed.
  const { host } = leaderOf(scenario)
  for (const client of ['client-1', 'client-2']) {
    scenario.cluster.network.setLink(client, host, { tailProbability: 0 })
    scenario.cluster.network.setLink(host, client, { tailProbability: 0 })
  }
  const replies = Array.from({ length: 2_000 }, () => bulk.call(...EVAL))
  await scenario.settle('the first scripts', replies[200] ?? assert.fail())
  const position = valueOf(await scenario.settle('the other write', ordinary.call(...INCR)))
  assert.ok(Number(position) < 1_000, `the write ran at position ${position}`)
  assert.equal(valueOf(await scenario.settle('the last script', replies.at(-1) ?? assert.fail())), 2_001)
})

test('writes queued behind many clients on other nodes do not time out while the log advances', async () => {
  const scenario = await beginSlowScenario(3)
  const leader = leaderOf(scenario)
  const clients = []
  for (let count = 0; count < 600; count++) clients.push(await scenario.client(leader))
  const late = await scenario.client(scenario.cluster.nodes.find((node) => node !== leader) ?? assert.fail())
  const replies = clients.flatMap((client) => Array.from({ length: 15 }, () => client.call(...INCR)))
  await scenario.cluster.run(100)
  const askedMs = scenario.cluster.scheduler.nowMs
  assert.equal(
    valueOf(await scenario.settle('the late write', late.call(...INCR), 60_000)),
    replies.length + 1,
  )
  assert.ok(scenario.cluster.scheduler.nowMs - askedMs > TIMEOUT_MS)
  assert.ok((await scenario.settle('all', Promise.all(replies))).every(({ kind }) => kind === 'integer'))
})

test('without a quorum, a long pipeline fails within two timeouts', async () => {
  const scenario = await startScenario({ seed: 3, nodes: 3 })
  const leader = leaderOf(scenario)
  const client = await scenario.client(leader)
  for (const node of scenario.cluster.nodes) if (node !== leader) node.crash('reset', false)
  const replies = Promise.all(Array.from({ length: 2_000 }, () => client.call(...INCR)))
  const failed = await scenario.settle('the pipeline', replies, 2 * TIMEOUT_MS + 1_000)
  assert.ok(failed.every(({ kind }) => kind === 'error'))
})
