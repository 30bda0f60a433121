/** Clients that know only the node's password depend neither on cluster version 3 nor on the control group. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { type Scenario, startScenario } from '../../../../sim/cluster/scenario.ts'
import { connectScenarioClient } from '../../../../sim/cluster/scenario-client.ts'
import type { SimNode } from '../../../../sim/cluster/sim-node.ts'
import type { RunningNode } from '../../node/node-options.ts'

async function checkLogins(scenario: Scenario, node: SimNode): Promise<void> {
  const { call } = await connectScenarioClient(scenario, node)
  const milvusCode = async (token: string): Promise<number | undefined> => {
    const headers = new Map([['authorization', Buffer.from(token).toString('base64')]])
    const reply = (node.running as RunningNode).milvus.call('GetVersion', {}, (name) => headers.get(name))
    const { status, code } = (await scenario.settle(token, reply)) as {
      status?: { code: number }
      code?: number
    }
    return status?.code ?? code
  }
  assert.deepEqual([await call('AUTH default any'), await milvusCode('any:token')], ['OK', 0])

  assert.equal(await call('CONFIG SET requirepass secret', 'PING'), 'PONG')
  assert.match(String(await call('RESET', 'PING')), /^NOAUTH/)
  assert.match(String(await call('AUTH wrong')), /^WRONGPASS/)
  for (const login of ['AUTH secret', 'AUTH default secret', 'HELLO 2 AUTH default secret'])
    assert.deepEqual(await call('RESET', login, 'CONFIG GET requirepass'), ['requirepass', 'secret'], login)
  assert.deepEqual([await milvusCode('root:secret'), await milvusCode('root:wrong')], [0, 1400])
}

test('the password works on a node that is cut off from the control group', async () => {
  const scenario = await startScenario({ seed: 'password', nodes: 3 })
  const { cluster } = scenario
  cluster.network.partition(cluster.nodes.map(({ host }) => [host]))
  await cluster.run(15_000)
  await checkLogins(scenario, cluster.nodes[0] as SimNode)
})
