/**
 * Real nodes rebalance and replace lost replicas automatically while clients increment counters:
 * docs/operations/scaling.md#balancing.
 */
import assert from 'node:assert/strict'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { connectResp, type TestConnection } from '../../faults/nemesis/resp-connection.ts'
import { count, type Running, startOne } from '../counting-clients.ts'
import { readEndpointsJson, runHoldfast } from '../holdfast-process.ts'

const FLAGS = [
  '--dead-node-timeout',
  '5s',
  '--balance-interval',
  '500ms',
  '--raft-snapshot-threshold',
  '64KiB',
]
const KEYS = 20
const VALUES = 400
const VALUE = 'v'.repeat(2_000)
const POLL_MS = 250

async function statusOf({ data }: Running): Promise<NodeStatus> {
  const { host, port } = (await readEndpointsJson(data)).http
  return (await (await fetch(`http://${host}:${port}/status`)).json()) as NodeStatus
}

/** Waits until the data groups on disk, and the groups led, are spread over `nodes` as expected. */
async function untilSpread(nodes: readonly Running[], replicas: string, leaders: string): Promise<void> {
  for (const endMs = performance.now() + 60_000; ; await setTimeout(POLL_MS)) {
    const statuses = await Promise.all(nodes.map(statusOf))
    const live = statuses.map(({ nodeId }) => nodeId)
    const engines = await Promise.all(nodes.map(({ data }) => readdir(join(data, 'engines'))))
    const seen = {
      replicas: engines
        .map((names) => names.filter((name) => /^group-[1-9]/.test(name)).length)
        .sort((left, right) => left - right)
        .join(''),
      leaders: statuses
        .map(({ groups }) => groups.filter(({ gid, local }) => gid > 0 && local?.role === 'leader').length)
        .sort((left, right) => left - right)
        .join(''),
      isReplicated: statuses.every(({ groups }) =>
        groups.every(
          (group) =>
            group.replicas.filter(({ role, nodeId }) => role === 'voter' && live.includes(nodeId)).length ===
            3,
        ),
      ),
      states: [...new Set(statuses.map(({ balancing }) => balancing?.state))].join(),
    }
    const expected = { replicas, leaders, isReplicated: true, states: 'balanced' }
    if (JSON.stringify(seen) === JSON.stringify(expected)) return
    if (performance.now() > endMs)
      assert.deepEqual(seen, expected, JSON.stringify([seen, statuses[0]?.balancing]))
  }
}

test('four groups on three nodes spread onto five, and are re-replicated after a node is lost', {
  timeout: 180_000,
}, async (t) => {
  const first = await startOne(t, 'n1', null, 4, FLAGS)
  const start = (name: string, ...more: readonly string[]): Promise<Running> =>
    startOne(t, name, first, 4, [...FLAGS, ...more])
  const [second, third, gateway] = await Promise.all([
    start('n2'),
    start('n3'),
    start('g1', '--gateway-only'),
  ])
  const connections = await Promise.all(
    [second, gateway].map(async ({ data }) => connectResp((await readEndpointsJson(data)).redis)),
  )
  const [writing, reading] = connections as [TestConnection, TestConnection]
  const names = Array.from({ length: VALUES }, (_, at) => `value:${at}`)
  // Write more than the snapshot threshold, so that new replicas need a snapshot.
  await Promise.all(names.map((name) => writing.call('SET', name, VALUE)))
  let isFinished = false
  const counting = Promise.all(
    connections.map((connection, writer) =>
      count(
        connection,
        Array.from({ length: KEYS }, (_, at) => `count:${writer}:${at}`),
        () => isFinished,
      ),
    ),
  )
  counting.catch(() => {})

  const added = await Promise.all([start('n4'), start('n5')])
  let sinceMs = performance.now()
  await untilSpread([first, second, third, ...added], '22233', '01111')
  t.diagnostic(`balanced ${Math.round(performance.now() - sinceMs)} ms after the nodes joined`)
  assert.match(added[0].process.err(), /snapshot/)
  first.process.kill('SIGKILL')
  sinceMs = performance.now()
  await untilSpread([second, third, ...added], '3333', '1111')
  t.diagnostic(`healed ${Math.round(performance.now() - sinceMs)} ms after the kill`)

  isFinished = true
  for (const rounds of await counting) assert.ok(rounds > 10)
  for (const name of names) assert.equal(await reading.call('GET', name), VALUE)
  assert.deepEqual(
    (await readdir(join(gateway.data, 'engines'))).filter((name) => name.startsWith('group-')),
    ['group-0'],
  )
  const holdfast = (...words: readonly string[]) => runHoldfast(t, [...words, '--data-dir', gateway.data])
  const { out } = await holdfast('status')
  t.diagnostic(out)
  assert.match(out, /balancing: balanced\n {2}n1 unreachable for .*holds no replicas/)
  assert.match((await holdfast('cluster', 'pause-balancing')).out, /automatic balancing paused/)
  assert.match((await holdfast('cluster', 'add-group')).err, /CROSSSLOT/)
  for (const connection of connections) connection.close()
})
