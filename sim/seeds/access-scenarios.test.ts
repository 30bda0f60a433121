/** Tests user revocation on complete simulated nodes, under faults that outlast a lease, which random seeds seldom produce. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Access, Login } from '../../src/state/auth/access.ts'
import type { AccessEdit } from '../../src/state/auth/edits.ts'
import { startScenario } from '../cluster/scenario.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { AccessClients } from '../workloads/access-clients.ts'
import { TenantClients } from '../workloads/tenant-clients.ts'

const ORIGIN = { protocol: 'redis', address: 'client' } as const

function accessOf(node: SimNode): Access {
  return node.running?.access ?? assert.fail(`${node.host} is down`)
}

test('a revocation reaches a learner, suspends a partitioned node within the lease, and survives its restart', async () => {
  const { cluster, settle } = await startScenario({ seed: 1, nodes: 4, node: { password: 'node-secret' } })
  await cluster.run(3_000)
  const [first, , isolated, learner] = cluster.nodes as [SimNode, SimNode, SimNode, SimNode]
  const change = (edit: AccessEdit): Promise<unknown> => {
    const access = accessOf(first)
    return settle(
      'a change',
      access.change({ principal: access.system, origin: ORIGIN, action: 'TEST' }, () => [edit]),
    )
  }
  const logIn = (node: SimNode, user: string, password: string): Promise<Login> =>
    settle('a login', Promise.resolve(accessOf(node).authenticate(user, password, ORIGIN)))
  await change({ kind: 'putUser', name: 'ann', isEnabled: true, passwords: [{ kind: 'nopass' }] })
  const logins = [await logIn(learner, 'ann', ''), await logIn(isolated, 'ann', '')]
  const statuses = (): unknown[] => logins.map((login) => login.kind === 'accepted' && login.principal.status)
  await cluster.run(500)

  cluster.network.partition([[isolated.host], ['n1', 'n2', 'n4']])
  const partitionedMs = cluster.scheduler.nowMs
  await change({ kind: 'deleteUser', name: 'ann' })
  await cluster.run(100)
  assert.deepEqual(statuses(), ['revoked', 'active'])
  await cluster.run(partitionedMs + 10_001 - cluster.scheduler.nowMs)
  assert.deepEqual(statuses(), ['revoked', 'suspended'])
  assert.equal((await logIn(isolated, 'root', 'node-secret')).kind, 'accepted')

  await settle('a stop', (isolated.running ?? assert.fail()).stop())
  isolated.crash('reset', false)
  isolated.start()
  await cluster.runUntil('the restarted node serves', () => isolated.running !== null, 10_000)
  assert.equal((await logIn(isolated, 'ann', '')).kind, 'unavailable')
  assert.equal(accessOf(isolated).state.users[0]?.name, 'ann')
  assert.equal((await logIn(isolated, 'root', 'node-secret')).kind, 'accepted')
  cluster.network.heal()
  await cluster.runUntil('the node catches up', () => accessOf(isolated).state.revision === 2, 10_000)
  assert.equal((await logIn(isolated, 'ann', '')).kind, 'denied')
})

test('the user management workload passes its checks through a long partition and a long pause', async () => {
  const { cluster, settle } = await startScenario({
    seed: 2,
    nodes: 3,
    node: { heartbeatMs: 100, electionTimeoutMs: 500 },
  })
  const clients = new AccessClients(cluster)
  await cluster.run(12_000)
  cluster.network.partition([['n1'], ['n2', 'n3']])
  await cluster.run(20_000)
  cluster.network.heal()
  await cluster.run(5_000)
  cluster.nodes[1]?.clock?.freeze()
  await cluster.run(15_000)
  cluster.nodes[1]?.clock?.thaw()
  clients.stop()
  await settle('the clients end', clients.done)
  await settle('every node checks logins', clients.verify())
  assert(accessOf(cluster.nodes[0] as SimNode).state.revision >= 20)
})

test('a tenant never sees another collection that reuses a name, even on a node whose replica lags', async () => {
  const { cluster, settle } = await startScenario({
    seed: 3,
    nodes: 3,
    node: { heartbeatMs: 100, electionTimeoutMs: 500 },
    diskLatencyMs: (random, _operation, host) => (host === 'n3' ? 20 : 0.1) * random.next(),
  })
  const clients = new TenantClients(cluster)
  await cluster.run(30_000)
  clients.stop()
  await settle('the clients end', clients.done)
  assert(clients.completed >= 5, `only ${clients.completed} rounds completed`)
})
