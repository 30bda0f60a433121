import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../../sim/cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../../../sim/cluster/scenario-client.ts'

const CLOSED = /^\(connection lost\)$/
const FAILED = /^CLUSTERDOWN|outcomeUnknown/
const CASES = [
  ['redis-py', 'BRPOP celery celery\x06\x163 1', CLOSED],
  ['redis-py', 'SET app:unacked_mutex token NX', CLOSED],
  ['redis-py', 'MULTI; ZREM unacked_index tag; HDEL unacked tag; EXEC', CLOSED],
  ['redis-py', 'WATCH unacked', CLOSED],
  ['redis-py', 'SMEMBERS _kombu.binding.celery', CLOSED],
  ['redis-py', 'SET state unacked', FAILED],
  ['ioredis', 'INCR unacked', FAILED],
] as const

test("an outage closes Celery's connections, and other clients get the error", async () => {
  const scenario = await startScenario({ seed: 'celery', nodes: 3 })
  const leader = leaderOf(scenario)
  const checks = []
  for (const [library, lines, expected] of CASES) {
    const { call, send } = await connectScenarioClient(scenario, leader)
    await call(`CLIENT SETINFO LIB-NAME ${library}`)
    checks.push(async () => {
      const replies = await Promise.all(lines.split('; ').map((line) => send(line)))
      assert.match(String(replies.at(-1)), expected, lines)
    })
  }
  for (const node of scenario.cluster.nodes) if (node !== leader) node.crash('reset', false)
  await scenario.settle('the timeouts', Promise.all(checks.map((check) => check())), 90_000)
})
