/** A bootstrapped cluster and its clients, for step-by-step scenario tests. */
import assert from 'node:assert/strict'
import { createSimClock } from '../world/clock.ts'
import { RedisClient } from './redis-client.ts'
import { createSimCluster, formCluster, type SimCluster, type SimClusterOptions } from './sim-cluster.ts'
import { REDIS_PORT, type SimNode, type SimProgram } from './sim-node.ts'

export type Scenario = {
  readonly cluster: SimCluster
  readonly client: (to: SimNode) => Promise<RedisClient>
  /** Lets time pass until the promise settles. */
  readonly settle: <Value>(what: string, promise: Promise<Value>, limitMs?: number) => Promise<Value>
}

export function startScenario(options: SimClusterOptions): Promise<Scenario> {
  return startScenarioOn(createSimCluster(options))
}

export async function startScenarioOn(cluster: SimCluster, program?: SimProgram): Promise<Scenario> {
  await formCluster(cluster, program)
  // Let the last membership change reach the followers.
  await cluster.run(500)
  let clients = 0
  const settle: Scenario['settle'] = async (what, promise, limitMs = 30_000) => {
    let isSettled = false
    const settled = promise.finally(() => {
      isSettled = true
    })
    settled.catch(() => {})
    await cluster.runUntil(what, () => isSettled, limitMs)
    return settled
  }
  return {
    cluster,
    settle,
    client: async (to) => {
      clients += 1
      const clock = createSimClock(cluster.scheduler)
      const client = new RedisClient(cluster.network.attach(`client-${clients}`, clock))
      assert.ok(await settle('a client connects', client.connect(to.host, REDIS_PORT)))
      return client
    },
  }
}
