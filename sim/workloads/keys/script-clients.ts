/**
 * Clients that race one script on the same keys through all nodes, and the checker of their history.
 *
 * The script reads a counter, writes back the next number, and records the call under that number in an undeclared
 * key. It is atomic and applied once only if every number is taken once and no call appears twice. It also stores
 * a random number, so replicas diverge if they run Lua themselves.
 */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { type Clock, sleep } from '../../../src/env/clock.ts'
import { type ClientReply, RedisClient } from '../../cluster/redis-client.ts'
import type { SimCluster } from '../../cluster/sim-cluster.ts'
import { REDIS_PORT } from '../../cluster/sim-node.ts'
import { createSimClock } from '../../world/clock.ts'
import type { SimRandom } from '../../world/random.ts'

export const SCRIPT_COUNTER = '{scripts}counter'
const LEDGER = '{scripts}ledger'
const SCRIPT = `
local number = tonumber(redis.call('get', KEYS[1]) or 0) + 1
redis.call('set', KEYS[1], number)
redis.call('hset', '${LEDGER}', number, ARGV[1])
redis.call('set', '{scripts}random:' .. number % 64, math.random(1e9), 'px', 2000)
for key = 1, ARGV[2] do redis.call('get', '{scripts}random:' .. key) end
return number`
const SHA = createHash('sha1').update(SCRIPT).digest('hex')
const CLIENTS = 3
const PAUSE_MS_MAX = 400
const RETRY_MS = 50
const REQUEST_TIMEOUT_MS = 3_000

type Call = { readonly id: string; readonly floor: number; number: number | null }

export class ScriptClients {
  readonly #cluster: SimCluster
  readonly #calls: Call[] = []
  /** The highest number that any client has received. */
  #acknowledged = 0
  #isStopping = false
  readonly done: Promise<unknown>

  constructor(cluster: SimCluster) {
    this.#cluster = cluster
    this.done = Promise.all(Array.from({ length: CLIENTS }, (_, number) => this.#run(`scripts-${number}`)))
  }

  stop(): void {
    this.#isStopping = true
  }

  /** Checks the replies against each other. */
  checkReplies(): void {
    const numbers = new Set<number>()
    for (const { id, floor, number } of this.#calls) {
      if (number === null) continue
      assert(number > floor, `script ${id} got ${number}, although ${floor} was acknowledged before it began`)
      assert(!numbers.has(number), `two scripts got the number ${number}`)
      numbers.add(number)
    }
  }

  /** Checks the calls that the script recorded in the store. Call it once the cluster has healed. */
  async checkLedger(): Promise<void> {
    const { clock, redis, random } = this.#place('scripts-reader')
    let reply: ClientReply = { kind: 'lost' }
    while (reply.kind !== 'array') {
      await sleep(clock, RETRY_MS)
      if (await this.#connect(redis, random)) reply = await redis.call('HGETALL', LEDGER)
    }
    redis.close()
    const texts = reply.items.map((item) => (item.kind === 'bulk' ? item.text : assert.fail('not a string')))
    const numberOf = new Map<string, number>()
    for (let at = 0; at < texts.length; at += 2) {
      const [number, id] = [Number(texts[at]), texts[at + 1] as string]
      assert(!numberOf.has(id), `script ${id} was applied twice`)
      assert(number <= texts.length / 2, `the ledger has a gap below ${number}`)
      numberOf.set(id, number)
    }
    for (const { id, number } of this.#calls)
      if (number !== null)
        assert.equal(numberOf.get(id), number, `the acknowledged script ${id} is not in the ledger`)
  }

  #place(name: string): { clock: Clock; redis: RedisClient; random: SimRandom } {
    const clock = createSimClock(this.#cluster.scheduler)
    const redis = new RedisClient(this.#cluster.network.attach(name, clock))
    return { clock, redis, random: this.#cluster.random.fork(name) }
  }

  async #connect(redis: RedisClient, random: SimRandom): Promise<boolean> {
    return redis.isConnected || redis.connect(random.pick(this.#cluster.nodes).host, REDIS_PORT)
  }

  async #run(name: string): Promise<void> {
    const { clock, redis, random } = this.#place(name)
    while (!this.#isStopping) {
      await sleep(clock, random.next() * PAUSE_MS_MAX)
      if (!(await this.#connect(redis, random))) continue
      const timeout = clock.setTimer(REQUEST_TIMEOUT_MS, () => redis.close())
      await Promise.all(Array.from({ length: random.between(1, 3) }, () => this.#call(redis, random)))
      timeout.cancel()
    }
    redis.close()
  }

  async #call(redis: RedisClient, random: SimRandom): Promise<void> {
    const call: Call = { id: `call-${this.#calls.length}`, floor: this.#acknowledged, number: null }
    this.#calls.push(call)
    // Occasionally make the script read many uncached keys, which moves it to background execution.
    const args = ['1', SCRIPT_COUNTER, call.id, random.chance(0.05) ? '40' : '0']
    const script = random.chance(0.7) ? ['EVALSHA', SHA, ...args] : ['EVAL', SCRIPT, ...args]
    const commands = random.chance(0.2) ? [['MULTI'], ['GET', SCRIPT_COUNTER], script, ['EXEC']] : [script]
    const last = (await Promise.all(commands.map((command) => redis.call(...command)))).at(-1) as ClientReply
    const [before, reply] = last.kind === 'array' ? last.items : [undefined, last]
    if (reply?.kind !== 'integer') return
    // If the transaction's own read disagrees with its script, negate the number so that the checker rejects it.
    const isConsistent =
      before === undefined || reply.value === (before.kind === 'bulk' ? Number(before.text) : 0) + 1
    call.number = isConsistent ? reply.value : -reply.value
    this.#acknowledged = Math.max(this.#acknowledged, reply.value)
  }
}
