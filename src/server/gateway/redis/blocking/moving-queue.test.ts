/** Workers that block on a list while its slot moves between groups. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../../../sim/cluster/scenario.ts'
import {
  connectScenarioClient,
  leaderOf,
  type PlainReply,
} from '../../../../../sim/cluster/scenario-client.ts'
import type { SimNode } from '../../../../../sim/cluster/sim-node.ts'
import { slotOf } from '../../../../state/keys/slot.ts'

/** A key that belongs to the first of the two groups. */
const QUEUE = 'b'
const SLOT = slotOf(QUEUE)

async function begin(seed: number) {
  const scenario = await startScenario({ seed, nodes: 3, node: { dataGroups: 2 } })
  const { call } = await connectScenarioClient(scenario, leaderOf(scenario))
  const received: PlainReply[] = []
  const startWorker = async (node: SimNode): Promise<void> => {
    const { send } = await connectScenarioClient(scenario, node)
    const work = async (): Promise<void> => {
      for (let reply: PlainReply = []; Array.isArray(reply);) {
        reply = await send(`BLPOP ${QUEUE} 0`)
        received.push(Array.isArray(reply) ? (reply[1] as PlainReply) : reply)
      }
    }
    void work()
  }
  const isMoving = async (): Promise<boolean> =>
    (JSON.parse((await call('HOLDFAST.PLACEMENT SHOW')) as string) as { moves: unknown[] }).moves.length > 0
  return { scenario, call, received, startWorker, isMoving }
}

test('each element is delivered once while the slot moves back and forth', async () => {
  const { scenario, call, received, startWorker, isMoving } = await begin(1)
  for (const node of scenario.cluster.nodes) await startWorker(node)
  const pushed: string[] = []
  for (const group of [2, 1, 2, 1]) {
    assert.match((await call(`HOLDFAST.PLACEMENT MOVE ${SLOT} ${SLOT} ${group}`)) as string, /^\{/)
    do {
      pushed.push(`job${pushed.length}`)
      assert.equal(typeof (await call(`RPUSH ${QUEUE} ${pushed.at(-1)}`)), 'number')
      await scenario.cluster.run(10)
    } while (await isMoving())
  }
  await scenario.cluster.run(2_000)
  assert.deepEqual(new Set(received), new Set(pushed))
  assert.equal(received.length, pushed.length)
})

test('a pop whose reply is delayed past the request timeout is delivered, although its slot has moved', async () => {
  const { scenario, call, received, startWorker, isMoving } = await begin(2)
  const { cluster } = scenario
  const leader = leaderOf(scenario)
  const gateway = cluster.nodes.find((node) => node !== leader) as SimNode
  await call(`RPUSH ${QUEUE} first second`)
  const others = cluster.nodes.filter((node) => node !== gateway)
  // The gateway can still send, but receives nothing.
  for (const { host } of others) cluster.network.block(host, gateway.host)
  await startWorker(gateway)
  await cluster.run(1_000)
  assert.equal(await call(`LLEN ${QUEUE}`), 1, 'the pop was executed')
  await call(`HOLDFAST.PLACEMENT MOVE ${SLOT} ${SLOT} 2`)
  await cluster.run(11_000)
  assert.equal(await isMoving(), false)
  cluster.network.heal()
  await cluster.run(5_000)
  assert.deepEqual(received, ['first', 'second'])
})
