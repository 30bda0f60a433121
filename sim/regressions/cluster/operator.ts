/** Operator commands for a simulated cluster. */
import { RedisClient } from '../../../sim/cluster/redis-client.ts'
import type { SimCluster } from '../../../sim/cluster/sim-cluster.ts'
import { REDIS_PORT } from '../../../sim/cluster/sim-node.ts'
import { createSimClock } from '../../../sim/world/clock.ts'
import { driveUntilSettled } from '../../../sim/world/drive.ts'

/** Sends `HOLDFAST.PLACEMENT` to the first node, and returns the reply as JSON. */
export async function sendPlacement(cluster: SimCluster, words: readonly string[]): Promise<string> {
  const client = new RedisClient(
    cluster.network.attach(`operator-${cluster.scheduler.nowMs}`, createSimClock(cluster.scheduler)),
  )
  return driveUntilSettled(cluster.scheduler, async () => {
    await client.connect('n1', REDIS_PORT)
    const reply = await client.call('HOLDFAST.PLACEMENT', ...words)
    client.close()
    return JSON.stringify(reply)
  })
}
