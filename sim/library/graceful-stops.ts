/**
 * Stops a node while plain Redis connections loop on BRPOP there. They have no request IDs, so the node must send the reply of
 * every pop before it closes their connections. Only a crash, an unknown outcome or the drain timeout excuses a lost element.
 */
import assert from 'node:assert/strict'
import { sleep } from '../../src/env/clock.ts'
import type { Network } from '../../src/env/network.ts'
import { QueueOracle } from '../checkers/queue-oracle.ts'
import { RedisClient } from '../cluster/redis-client.ts'
import { DRAIN_TIMEOUT_MS, REDIS_PORT, type SimNode } from '../cluster/sim-node.ts'
import { isUnknown } from '../workloads/answers.ts'
import { Application, failureOf, type LibraryWorkload, type LibraryWorld } from './application.ts'

const CONSUMERS = 6
const ELEMENTS = 120
const LOAD_MS_MAX = 10
const TURN_MS_MAX = 2

export class GracefulStops implements LibraryWorkload {
  readonly #producer: Application
  readonly #network: Network
  readonly #lists = new Map<string, QueueOracle>()

  constructor(world: LibraryWorld) {
    this.#producer = new Application(world, 'drain-producer')
    this.#network = world.cluster.network.attach('drain-consumers', this.#producer.clock)
  }

  /** `stop` begins the graceful stop, unless a fault has ended the process first. Resolves when the consumers have ended. */
  async stopUnderLoad(node: SimNode, stop: () => void): Promise<void> {
    const { clock, random, db } = this.#producer
    const [key, oracle] = [`{drain}${this.#lists.size}`, new QueueOracle()]
    this.#lists.set(key, oracle)
    const jobs = Array.from({ length: ELEMENTS }, () => oracle.nextJob())
    const outcome = await (await db).keys
      .command('rpush', key, ...jobs)
      .then(() => 'acknowledged' as const, failureOf)
    for (const job of jobs) oracle.pushed(job, outcome)
    const { running, clock: process } = node
    if (running === null || process === null) return
    const isAlive = (): boolean => node.running === running && node.failure === null
    // A stop that began earlier has closed the listener, or does so after its leadership handover.
    const endMs = clock.monotonicMs() + DRAIN_TIMEOUT_MS / 2
    const isDraining = (): boolean => isAlive() && clock.monotonicMs() < endMs
    const consumers = Array.from({ length: CONSUMERS }, () => this.#consume(node, key, oracle, isDraining))
    process.turnMs = random.next() * TURN_MS_MAX
    await sleep(clock, random.next() * LOAD_MS_MAX)
    if (isAlive()) stop()
    await Promise.all(consumers)
    process.turnMs = 0
  }

  async verify(): Promise<number> {
    let delivered = 0
    for (const [key, oracle] of this.#lists) {
      oracle.check((await this.#producer.readList(key)).map(Number), [])
      delivered += oracle.delivered
    }
    await this.#producer.close()
    return delivered
  }

  async #consume(
    { host }: SimNode,
    key: string,
    oracle: QueueOracle,
    isDraining: () => boolean,
  ): Promise<void> {
    const redis = new RedisClient(this.#network)
    if (!(await redis.connect(host, REDIS_PORT))) return
    this.#producer.clock.setTimer(DRAIN_TIMEOUT_MS, () => redis.close())
    let reply = await redis.call('BRPOP', key, '0')
    for (; reply.kind === 'array'; reply = await redis.call('BRPOP', key, '0')) {
      const [, element] = reply.items
      assert(element?.kind === 'bulk')
      oracle.received(Number(element.text), 'popped')
    }
    if (reply.kind === 'lost' ? !isDraining() : isUnknown(reply)) oracle.popUnanswered()
    redis.close()
  }
}
