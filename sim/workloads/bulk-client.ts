/**
 * A client that sends pipelines longer than its flow control window. Each pipeline consists of increments, scripts and reads
 * of a new counter. Every reply must include each earlier acknowledged increment exactly once.
 */
import assert from 'node:assert/strict'
import { sleep } from '../../src/env/clock.ts'
import { type ClientReply, RedisClient } from '../cluster/redis-client.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import { REDIS_PORT } from '../cluster/sim-node.ts'
import { createSimClock } from '../world/clock.ts'

export const BULK_KEY = '{bulk}'
/** The share of seeds with a bulk client. */
export const BULK_SHARE = 0.3
const SCRIPT = "return redis.call('incr', KEYS[1])"
const PAUSES = 20
const PAUSE_MS_MAX = 1_000
const PIPELINE_TIMEOUT_MS = 10_000

export class BulkClient {
  #isStopping = false
  readonly done: Promise<void>

  /** `keepsOrder`: false if the network reorders frames, so that a later write can overtake an earlier one. */
  constructor(cluster: SimCluster, keepsOrder: boolean) {
    this.done = this.#run(cluster, keepsOrder)
  }

  stop(): void {
    this.#isStopping = true
  }

  async #run(cluster: SimCluster, keepsOrder: boolean): Promise<void> {
    const clock = createSimClock(cluster.scheduler)
    const random = cluster.random.fork('bulk client')
    const redis = new RedisClient(cluster.network.attach('bulk', clock))
    for (let round = 1; !this.#isStopping; round++) {
      await sleep(clock, random.next() * PAUSE_MS_MAX)
      if (round % PAUSES !== 0) continue
      if (!redis.isConnected && !(await redis.connect(random.pick(cluster.nodes).host, REDIS_PORT))) continue
      const key = `${BULK_KEY}${round}`
      const scriptShare = random.pick([0, 0.1])
      const commands = Array.from({ length: random.between(150, 600) }, () => {
        if (random.chance(0.01)) return ['GET', key]
        return random.chance(scriptShare) ? ['EVAL', SCRIPT, '1', key] : ['INCR', key]
      })
      const timeout = clock.setTimer(PIPELINE_TIMEOUT_MS, () => redis.close())
      const replies = await Promise.all(commands.map((command) => redis.call(...command)))
      timeout.cancel()
      checkPipeline(commands, replies, keepsOrder)
    }
    redis.close()
  }
}

function checkPipeline(
  commands: readonly string[][],
  replies: readonly ClientReply[],
  keepsOrder: boolean,
): void {
  let [sent, acknowledged, last] = [0, 0, 0]
  for (const [at, reply] of replies.entries()) {
    const isWrite = commands[at]?.[0] !== 'GET'
    if (isWrite) sent++
    if (reply.kind === 'error' || reply.kind === 'lost') continue
    if (isWrite) acknowledged++
    const value = reply.kind === 'integer' ? reply.value : reply.kind === 'bulk' ? Number(reply.text) : 0
    const isOrdered = keepsOrder || !isWrite
    const least = isOrdered ? Math.max(acknowledged, last + Number(isWrite)) : 1
    const most = isOrdered ? sent : commands.length
    assert(
      value >= least && value <= most,
      `command ${at} of a pipeline got ${value}, not ${least} to ${most}`,
    )
    last = Math.max(last, value)
  }
}
