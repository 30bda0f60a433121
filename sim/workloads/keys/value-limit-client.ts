/**
 * Sends writes whose size lies between the nodes' `max-value-size` settings. Each write leaves a small marker only if it was
 * refused as too large. If a replica or a WAL replay decides differently, its state digest diverges and the run fails.
 */
import { sleep } from '../../../src/env/clock.ts'
import { RedisClient } from '../../cluster/redis-client.ts'
import type { SimCluster } from '../../cluster/sim-cluster.ts'
import { REDIS_PORT } from '../../cluster/sim-node.ts'
import { createSimClock } from '../../world/clock.ts'

const MIB = 1024 * 1024
/** The `max-value-size` settings that nodes draw from. All are larger than any value that the other workloads write. */
export const VALUE_LIMITS: readonly number[] = [MIB, MIB + 1, 64 * MIB]
const PAUSE_MS_MAX = 3_000
const REQUEST_TIMEOUT_MS = 2_000

export class ValueLimitClient {
  readonly done: Promise<void>
  #isStopping = false

  constructor(cluster: SimCluster) {
    this.done = this.#run(cluster)
  }

  stop(): void {
    this.#isStopping = true
  }

  async #run(cluster: SimCluster): Promise<void> {
    const random = cluster.random.fork('value-limits')
    const clock = createSimClock(cluster.scheduler)
    const network = cluster.network.attach('value-limits', clock)
    for (let number = 1; !this.#isStopping; number++) {
      await sleep(clock, random.next() * PAUSE_MS_MAX)
      const redis = new RedisClient(network)
      if (!(await redis.connect(random.pick(cluster.nodes).host, REDIS_PORT))) continue
      const timeout = clock.setTimer(REQUEST_TIMEOUT_MS, () => redis.close())
      await Promise.all([
        redis.call('MULTI'),
        redis.call('SETRANGE', '{limit}large', String(MIB + random.below(2)), 'x'),
        redis.call('MSETNX', '{limit}large', '', `{limit}refused:${number}`, ''),
        redis.call('DEL', '{limit}large'),
        redis.call('EXEC'),
      ])
      timeout.cancel()
      redis.close()
    }
  }
}
