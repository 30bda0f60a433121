/**
 * Every client recipe of the manual, while the leader's host is silent. Run setup.sh first.
 *
 * A silent node closes no connection, and stays silent until every client works again. The test prints the longest pause of each client.
 */
import { connect } from 'node:net'
import { test } from 'node:test'
import { TcpRelay } from '../../../src/drills/tcp-relay.ts'
import { startHaproxy } from '../../faults/failover/haproxy-process.ts'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'
import { readEndpointsJson } from '../../integration/holdfast-process.ts'
import { PASSWORD as password } from '../../integration/tls-node.ts'
import {
  balancedClients,
  DIRECT_CLIENTS,
  makeMaster,
  SENTINEL_CLIENTS,
  startLoads,
} from './failover-clients.mjs'

/** More than the accept queue of a Node.js server holds. */
const QUEUE_FILLERS = 520
/** With the chart's readiness probe, a frozen pod stays in the Service for this long. */
const UNREADY_MS = 4_000

/**
 * Freezes the node, and returns a function that resumes it. The kernel of a frozen process still accepts connections, unlike a host that is
 * lost. With `isLost`, the accept queue of the node's Redis port is filled, so that connection attempts get no answer either.
 */
function silence(node, isLost) {
  node.signal('SIGSTOP')
  // A filler that times out has had its effect.
  const fill = () => connect(node.redis).on('error', () => undefined)
  const fillers = Array.from({ length: isLost ? QUEUE_FILLERS : 0 }, fill)
  return () => {
    for (const socket of fillers) socket.destroy()
    node.signal('SIGCONT')
  }
}

/** Behaves as a Kubernetes Service does: it never closes a connection. It sends each new one to the node that goes silent next. */
async function startService(t, cluster) {
  const endpoints = await Promise.all(cluster.nodes.map(({ directory }) => readEndpointsJson(directory)))
  let at = 0
  const portOf = async (protocol) => {
    const relay = await TcpRelay.start({ target: () => endpoints[at % endpoints.length][protocol] })
    t.after(() => relay.close())
    return relay.address.port
  }
  const ports = { redisPort: await portOf('redis'), milvusPort: await portOf('milvus') }
  return { clients: balancedClients('Service', ports), onSilent: () => setTimeout(() => at++, UNREADY_MS) }
}

const ROUTES = {
  Sentinel: () => ({ clients: SENTINEL_CLIENTS }),
  'a list of nodes': () => ({ clients: DIRECT_CLIENTS }),
  HAProxy: async (t, cluster) => {
    const haproxy = await startHaproxy(cluster)
    t.after(() => haproxy.stop())
    return { clients: balancedClients('HAProxy', haproxy) }
  },
  'a Service': startService,
}

async function silenceEachNode(t, cluster, { clients, onSilent }) {
  const loads = await startLoads(t, cluster, clients)
  const pauses = loads.map(() => [])
  for (const [index, node] of cluster.nodes.entries()) {
    await makeMaster(cluster, node)
    await Promise.all(loads.map((load) => load.untilProgress()))
    // At the last fault, Celery's worker is inside a task, and then sends its acknowledgement to the silent node.
    const held = index === 2 ? loads.filter(({ client }) => client.hold) : []
    for (const { client } of held) await client.hold()
    const resume = silence(node, index === 1)
    for (const { client } of held) client.release()
    const silentMs = performance.now()
    onSilent?.()
    const measure = async (load, at) => {
      await load.untilProgress(1)
      pauses[at].push(((performance.now() - silentMs) / 1_000).toFixed(1))
    }
    await Promise.all(loads.map(measure)).finally(resume)
    await cluster.untilSettled()
  }
  for (const [at, { label }] of loads.entries())
    t.diagnostic(`${label}: paused for ${pauses[at].join(', ')} s`)
  await Promise.all(loads.map((load) => load.untilProgress()))
  // The manual states that Celery loses a task whose BRPOP is in flight, and its worker has one at the first two faults.
  await Promise.all(loads.map((load) => load.verify(load.label === 'Celery' ? 2 : 0)))
}

for (const [name, startRoute] of Object.entries(ROUTES))
  test(`the clients of ${name} continue while each node is silent as the leader`, {
    timeout: 400_000,
  }, async (t) => {
    const cluster = await startCluster({
      nodes: 3,
      fixedMilvusPorts: true,
      flags: [`--password=${password}`],
    })
    try {
      const route = await startRoute(t, cluster)
      await t.test('all clients', (inner) => silenceEachNode(inner, cluster, route))
    } finally {
      await cluster.destroy()
    }
  })
