/**
 * A client with a cache, which CLIENT TRACKING keeps current through a second connection, and a writer of the counters
 * that it caches. Once the cluster has healed and the writes have stopped, the cache must hold no stale value.
 */
import assert from 'node:assert/strict'
import { type Clock, sleep } from '../../../src/env/clock.ts'
import type { Address } from '../../../src/env/network.ts'
import { type ClientReply, RedisClient } from '../../cluster/redis-client.ts'
import type { SimRandom } from '../../world/random.ts'
import type { KeyClientWorld } from './key-client.ts'

export const CACHING_SHARE = 0.4
export const CACHED_KEY = '{cached}0'
/** Many keys that are each written rarely, so that no later write hides a missed invalidation. */
const KEYS = Array.from({ length: 24 }, (_, at) => `{cached}${at}`)
const REQUEST_TIMEOUT_MS = 12_000
const PING_TIMEOUT_MS = 1_000
/** The longest time for which a node may delay an invalidation. */
const STALE_MS_MAX = 3_000
const READING = Number.NaN

type World = Pick<KeyClientWorld, 'place' | 'servers'>

export class CachingClient {
  readonly done: Promise<unknown>
  readonly #world: World
  readonly #random: SimRandom
  readonly #clock: Clock
  readonly #reader: RedisClient
  readonly #subscriber: RedisClient
  readonly #writer: RedisClient
  readonly #cache = new Map<string, number>()
  #isStopping = false

  constructor(world: World, random: SimRandom) {
    const { clock, network } = world.place('caching-client')
    this.#world = world
    this.#random = random
    this.#clock = clock
    this.#reader = new RedisClient(network)
    this.#subscriber = new RedisClient(network)
    this.#writer = new RedisClient(network)
    this.#subscriber.onMessage = (message) => this.#invalidate(message)
    this.done = Promise.all([
      this.#repeat(100, () => this.#read()),
      this.#repeat(800, () => this.#write()).then(() => this.#writer.close()),
    ])
  }

  stop(): void {
    this.#isStopping = true
  }

  async verify({ host, port }: Address): Promise<void> {
    let current: ClientReply = { kind: 'lost' }
    while (current.kind !== 'array') {
      await sleep(this.#clock, 100)
      if (this.#writer.isConnected || (await this.#writer.connect(host, port)))
        current = await this.#call(this.#writer, 'MGET', ...KEYS)
    }
    await sleep(this.#clock, STALE_MS_MAX)
    // Ping both connections: a client must drop its cache when a connection breaks, and only a request reveals a half-open one.
    const areAlive = await Promise.all([this.#ping(this.#reader), this.#ping(this.#subscriber)])
    if (areAlive.includes(false)) this.#cache.clear()
    for (const [at, value] of current.items.entries()) {
      const cached = this.#cache.get(KEYS[at] as string) ?? Number.POSITIVE_INFINITY
      assert(cached >= counterOf(value), `${KEYS[at]} is cached as ${cached}, but is ${counterOf(value)}`)
    }
    for (const redis of [this.#reader, this.#subscriber, this.#writer]) redis.close()
  }

  /**
   * Returns whether the connection is alive. On the subscriber, an invalidation can arrive in place of the reply; it is
   * applied, and the PING is repeated.
   */
  async #ping(redis: RedisClient): Promise<boolean> {
    const timer = this.#clock.setTimer(PING_TIMEOUT_MS, () => redis.close())
    let reply = await redis.call('PING')
    for (; reply.kind === 'array' && reply.items.length === 3; reply = await redis.call('PING'))
      this.#invalidate(reply)
    timer.cancel()
    return reply.kind !== 'lost'
  }

  async #repeat(pauseMsMax: number, step: () => Promise<void>): Promise<void> {
    while (!this.#isStopping) {
      await step()
      await sleep(this.#clock, this.#random.next() * pauseMsMax)
    }
  }

  async #write(): Promise<void> {
    const { host, port } = this.#random.pick(this.#world.servers)
    if (this.#writer.isConnected || (await this.#writer.connect(host, port)))
      await this.#call(this.#writer, 'INCR', this.#random.pick(KEYS))
  }

  async #read(): Promise<void> {
    if (!this.#reader.isConnected || !this.#subscriber.isConnected) {
      await this.#reconnect()
      return
    }
    const key = this.#random.pick(KEYS)
    if (this.#cache.has(key)) return
    // Cache a placeholder during the read. An invalidation on the other connection can overtake the reply, and then removes the
    // placeholder.
    this.#cache.set(key, READING)
    const reply = await this.#call(this.#reader, 'GET', key)
    if (this.#cache.delete(key) && (reply.kind === 'bulk' || reply.kind === 'nil'))
      this.#cache.set(key, counterOf(reply))
  }

  async #reconnect(): Promise<void> {
    const [reader, subscriber] = [this.#reader, this.#subscriber]
    this.#cache.clear()
    if (reader.isConnected || subscriber.isConnected) {
      reader.close()
      subscriber.close()
      return
    }
    const { host, port } = this.#random.pick(this.#world.servers)
    if (!(await subscriber.connect(host, port)) || !(await reader.connect(host, port))) return
    const id = await this.#call(subscriber, 'CLIENT', 'ID')
    const subscribed = await this.#call(subscriber, 'SUBSCRIBE', '__redis__:invalidate')
    const isTracking =
      id.kind === 'integer' &&
      subscribed.kind === 'array' &&
      (await this.#call(reader, 'CLIENT', 'TRACKING', 'ON', 'REDIRECT', String(id.value))).kind === 'status'
    if (!isTracking) reader.close()
  }

  #invalidate(message: ClientReply): void {
    const keys = message.kind === 'array' ? message.items[2] : undefined
    if (keys?.kind === 'nil') this.#cache.clear()
    for (const key of keys?.kind === 'array' ? keys.items : [])
      if (key.kind === 'bulk') this.#cache.delete(key.text)
  }

  async #call(redis: RedisClient, ...words: readonly string[]): Promise<ClientReply> {
    const timer = this.#clock.setTimer(REQUEST_TIMEOUT_MS, () => redis.close())
    const reply = await redis.call(...words)
    timer.cancel()
    return reply
  }
}

function counterOf(reply: ClientReply): number {
  return reply.kind === 'bulk' ? Number(reply.text) : 0
}
