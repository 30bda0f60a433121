/**
 * Clients that race through the transactions of type-model.ts on all nodes, and check every reply against the model.
 *
 * Each transaction watches and advances a step counter. The contents of the keys therefore depend only on the counter,
 * however many outcomes are unknown.
 */
import assert from 'node:assert/strict'
import { type Clock, sleep } from '../../../src/env/clock.ts'
import { type ClientReply, RedisClient } from '../../cluster/redis-client.ts'
import type { SimCluster } from '../../cluster/sim-cluster.ts'
import { REDIS_PORT } from '../../cluster/sim-node.ts'
import { createSimClock } from '../../world/clock.ts'
import type { SimRandom } from '../../world/random.ts'
import { isRefusal, isUnknown } from '../answers.ts'
import { TYPE_READS, TYPE_TAG, TypeModel, type Words } from './type-model.ts'

export const TYPE_STEP_KEY = `${TYPE_TAG}step`
/** The share of seeds with these clients. */
export const TYPES_SHARE = 0.4
const CLIENTS = 2
const PAUSE_MS_MAX = 600
/**
 * The longest pause when the store fetches one record at a time. A transaction then re-executes once for each of its
 * hundreds of members.
 */
const SMALL_FETCH_PAUSE_MS_MAX = 6_000
const RETRY_MS = 50
const REQUEST_TIMEOUT_MS = 3_000
const READ_SHARE = 0.3
/**
 * Matches the errors of a transaction that did not run: a command was refused while it was queued, or the cluster version is
 * too low.
 */
const NOT_RUN = /^EXECABORT|cluster version/

type Client = { readonly clock: Clock; readonly redis: RedisClient; readonly random: SimRandom }

export class TypeClients {
  readonly #cluster: SimCluster
  readonly #model: TypeModel
  readonly #pauseMsMax: number
  /** The highest step that any client has seen applied. */
  #acknowledged = 0
  #isStopping = false
  readonly done: Promise<unknown>

  constructor(cluster: SimCluster, hasSmallFetches: boolean) {
    this.#pauseMsMax = hasSmallFetches ? SMALL_FETCH_PAUSE_MS_MAX : PAUSE_MS_MAX
    this.#cluster = cluster
    this.#model = new TypeModel(cluster.random.fork('type-model'))
    this.done = Promise.all(Array.from({ length: CLIENTS }, (_, number) => this.#run(`types-${number}`)))
  }

  stop(): void {
    this.#isStopping = true
  }

  /** Checks the stored keys. Call it once the cluster has healed. */
  async verify(): Promise<void> {
    if (this.#acknowledged === 0) return
    const client = this.#place('types-reader')
    while (!((await this.#connect(client)) && (await this.#readAll(client))))
      await sleep(client.clock, RETRY_MS)
    client.redis.close()
  }

  #place(name: string): Client {
    const clock = createSimClock(this.#cluster.scheduler)
    const redis = new RedisClient(this.#cluster.network.attach(name, clock))
    return { clock, redis, random: this.#cluster.random.fork(name) }
  }

  async #connect({ redis, random }: Client): Promise<boolean> {
    return redis.isConnected || redis.connect(random.pick(this.#cluster.nodes).host, REDIS_PORT)
  }

  async #run(name: string): Promise<void> {
    const client = this.#place(name)
    const { clock, redis, random } = client
    while (!this.#isStopping) {
      await sleep(clock, random.next() * this.#pauseMsMax)
      if (!(await this.#connect(client))) continue
      if (!random.chance(READ_SHARE)) await this.#advance(client)
      else if (random.chance(0.5)) await this.#readAll(client)
      else await this.#readOne(client)
    }
    redis.close()
  }

  /** The last reply of a pipeline. Null after a refusal or an unknown outcome; the connection is then closed. */
  async #send({ clock, redis }: Client, commands: readonly Words[]): Promise<ClientReply | null> {
    const timeout = clock.setTimer(REQUEST_TIMEOUT_MS, () => redis.close())
    const replies = await Promise.all(commands.map((command) => redis.call(...command)))
    timeout.cancel()
    const failures = replies.filter(({ kind }) => kind === 'error' || kind === 'lost')
    if (failures.length === 0) return replies.at(-1) as ClientReply
    for (const reply of failures)
      assert(
        isUnknown(reply) || isRefusal(reply) || NOT_RUN.test(show(reply)),
        `unexpected reply: ${show(reply)}`,
      )
    redis.close()
    return null
  }

  async #advance(client: Client): Promise<void> {
    const floor = this.#acknowledged
    const counter = await this.#send(client, [
      ['WATCH', TYPE_STEP_KEY],
      ['GET', TYPE_STEP_KEY],
    ])
    if (counter === null) return
    const step = this.#observe(counter, floor) + 1
    const { calls } = this.#model.step(step)
    const commands = [['INCR', TYPE_STEP_KEY], ...calls.map(({ words }) => words)]
    const reply = await this.#send(client, [['MULTI'], ...commands, ['EXEC']])
    if (reply?.kind !== 'array') return
    assert.deepEqual(
      reply.items.map(show),
      [String(step), ...calls.map((call) => call.reply)],
      `step ${step}`,
    )
    this.#acknowledged = Math.max(this.#acknowledged, step)
  }

  /** Returns whether the cluster answered. */
  async #readAll(client: Client): Promise<boolean> {
    const floor = this.#acknowledged
    const reply = await this.#send(client, [['MULTI'], ['GET', TYPE_STEP_KEY], ...TYPE_READS, ['EXEC']])
    if (reply?.kind !== 'array') return false
    const [counter, ...contents] = reply.items
    const step = this.#observe(counter as ClientReply, floor)
    assert.deepEqual(contents.map(show), this.#model.step(step).contents, `the keys after step ${step}`)
    return true
  }

  /**
   * Reads outside a transaction, which bypasses the log. The read must see a step between the last acknowledged and the last
   * proposed.
   */
  async #readOne(client: Client): Promise<void> {
    const floor = this.#acknowledged
    const at = client.random.below(TYPE_READS.length)
    const read = TYPE_READS[at] as Words
    const reply = await this.#send(client, [read])
    if (reply === null) return
    for (let step = floor; step <= this.#model.lastStep; step++)
      if (this.#model.step(step).contents[at] === show(reply)) return
    assert.fail(`${read[0]} matches no step from ${floor} on: ${show(reply)}`)
  }

  #observe(counter: ClientReply, floor: number): number {
    const step = counter.kind === 'nil' ? 0 : Number(show(counter))
    assert(step >= floor, `step ${step} was read after step ${floor} was acknowledged`)
    assert(step <= this.#model.lastStep, `step ${step} was never proposed`)
    this.#acknowledged = Math.max(this.#acknowledged, step)
    return step
  }
}

function show(reply: ClientReply): string {
  if (reply.kind === 'array') return `[${reply.items.map(show).join()}]`
  return 'text' in reply ? reply.text : reply.kind === 'integer' ? String(reply.value) : reply.kind
}
