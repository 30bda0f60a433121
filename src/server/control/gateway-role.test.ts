/** Gateway-only nodes in a simulated cluster. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RedisClient } from '../../../sim/cluster/redis-client.ts'
import { createSimCluster } from '../../../sim/cluster/sim-cluster.ts'
import { REDIS_PORT, type SimNode } from '../../../sim/cluster/sim-node.ts'
import { createSimClock } from '../../../sim/world/clock.ts'

test('a gateway-only node serves clients, and gets no replica or vote even where groups lack replicas', async () => {
  const cluster = createSimCluster({ seed: 1, nodes: 3, node: { dataGroups: 2 } })
  const [first, gateway] = cluster.nodes as [SimNode, SimNode]
  gateway.changes = { isGatewayOnly: true, zone: 'edge' }
  for (const node of cluster.nodes) node.start()
  await cluster.run(2_000)
  const client = new RedisClient(cluster.network.attach('client', createSimClock(cluster.scheduler)))
  const replies = (async () => {
    await client.connect(gateway.host, REDIS_PORT)
    await client.call('HOLDFAST.PLACEMENT', 'ADDGROUP')
    return [await client.call('INCR', 'foo'), await client.call('GET', 'foo')]
  })()
  await cluster.run(2_000)
  assert.deepEqual(await replies, [
    { kind: 'integer', value: 1 },
    { kind: 'bulk', text: '1' },
  ])
  assert.deepEqual(await gateway.engines.list(), ['group-0'])
  const status = first.running?.status()
  const voters = status?.groups.map(({ replicas }) =>
    replicas.filter(({ role }) => role === 'voter').map(({ nodeId }) => nodeId),
  )
  assert.deepEqual(voters, Array(4).fill(['n1', 'n3']))
  const { roles, zone } = status?.nodes.find(({ id }) => id === gateway.host) ?? {}
  assert.deepEqual({ roles, zone }, { roles: ['gateway'], zone: 'edge' })
})
