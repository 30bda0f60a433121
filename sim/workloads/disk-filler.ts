/** A client that writes keys until the disks are full, deletes them again, and knows which keys must exist. */
import assert from 'node:assert/strict'
import type { ClientReply, RedisClient } from '../cluster/redis-client.ts'
import type { Scenario } from '../cluster/scenario.ts'
import type { SimRandom } from '../world/random.ts'
import { isRefusal, isUnknown } from './answers.ts'

const VALUE_BYTES_MAX = 24_000
/**
 * The maximum time for a write to be refused. It is half of the gateway's request timeout, because a refusal must not wait
 * for that timeout.
 */
const REFUSAL_MS_MAX = 5_000
const RETRY_MS = 100
const ATTEMPTS_MAX = 10
/** The most by which the nodes' clocks differ. A node whose clock is behind the leader's sees a key expire that much later. */
const SKEW_MS_MAX = 200

export class DiskFiller {
  readonly #scenario: Scenario
  readonly #random: SimRandom
  readonly #values = new Map<string, string>()
  readonly #foreignKeys: readonly string[]
  #client: RedisClient | null = null
  #next = 0
  /** When the last key that was deleted by an expiry is gone on every node. */
  #expiredMs = 0

  /** `foreignKeys` belong to another workload, and are never deleted. */
  constructor(scenario: Scenario, random: SimRandom, foreignKeys: readonly string[] = []) {
    this.#foreignKeys = foreignKeys
    this.#scenario = scenario
    this.#random = random
  }

  get storedBytes(): number {
    return [...this.#values.values()].reduce((sum, value) => sum + value.length, 0)
  }

  /** False when refused with `diskFull`. */
  async write(): Promise<boolean> {
    const key = `fill:${this.#next++}`
    const value = key.padEnd(this.#random.between(VALUE_BYTES_MAX / 4, VALUE_BYTES_MAX), '.')
    const isStored = !isDiskFull(await this.#call('SET', key, value))
    if (isStored) this.#values.set(key, value)
    // Delete the refused key, because an earlier attempt with an unknown outcome may have written it.
    else await this.#mustSucceed('DEL', key)
    return isStored
  }

  async delete(share: number): Promise<void> {
    const [command, ...rest] = this.#random.pick([['DEL'], ['PEXPIRE', '1']] as const)
    const isFlush = share === 1 && this.#foreignKeys.length === 0 && this.#random.chance(0.5)
    if (isFlush) await this.#mustSucceed('FLUSHALL')
    for (const key of this.#values.keys()) {
      if (share < 1 && !this.#random.chance(share)) continue
      if (!isFlush) await this.#mustSucceed(command, key, ...rest)
      if (!isFlush && command === 'PEXPIRE')
        this.#expiredMs = this.#scenario.cluster.scheduler.nowMs + SKEW_MS_MAX
      this.#values.delete(key)
    }
  }

  /**
   * Whether expired keys are still stored. They take space until the leader has deleted them, and `storedBytes` does not
   * count them.
   */
  async hasExpiredKeys(): Promise<boolean> {
    const reply = await this.#mustSucceed('DBSIZE')
    assert(reply.kind === 'integer')
    return reply.value > this.#values.size + this.#foreignKeys.length
  }

  async verify(): Promise<void> {
    const { cluster } = this.#scenario
    if (cluster.scheduler.nowMs < this.#expiredMs)
      await cluster.run(this.#expiredMs - cluster.scheduler.nowMs)
    const reply = await this.#mustSucceed('KEYS', '*')
    assert(reply.kind === 'array')
    const keys = reply.items.map((item) => (item.kind === 'bulk' ? item.text : item.kind))
    assert.deepEqual(
      new Set(keys.filter((key) => !this.#foreignKeys.includes(key))),
      new Set(this.#values.keys()),
    )
    for (const [key, text] of this.#values)
      if (this.#random.chance(0.1))
        assert.deepEqual(await this.#mustSucceed('GET', key), { kind: 'bulk', text })
  }

  async #mustSucceed(...words: string[]): Promise<ClientReply> {
    const reply = await this.#call(...words)
    if (reply.kind === 'error') assert.fail(`${words.join(' ')}: ${reply.text}`)
    return reply
  }

  /** Retries across elections and restarts. */
  async #call(...words: string[]): Promise<ClientReply> {
    const { cluster, client, settle } = this.#scenario
    const what = words.slice(0, 2).join(' ')
    for (let attempt = 1; ; attempt++) {
      if (this.#client?.isConnected !== true) this.#client = await client(this.#random.pick(cluster.nodes))
      const startMs = cluster.scheduler.nowMs
      const reply = await settle(what, this.#client.call(...words))
      assert(
        !isDiskFull(reply) || cluster.scheduler.nowMs - startMs < REFUSAL_MS_MAX,
        `${what} was refused late`,
      )
      if (isDiskFull(reply) || (reply.kind !== 'error' && reply.kind !== 'lost')) return reply
      assert(
        attempt < ATTEMPTS_MAX && (isRefusal(reply) || isUnknown(reply)),
        `${what}: ${JSON.stringify(reply)}`,
      )
      await cluster.run(RETRY_MS)
    }
  }
}

function isDiskFull(reply: ClientReply): boolean {
  return reply.kind === 'error' && reply.text.startsWith('MISCONF 2002 ')
}
