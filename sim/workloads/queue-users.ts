/** A producer and blocking consumers of one list, in a random database, through any node (checkers/queue-oracle.ts). */
import assert from 'node:assert/strict'
import { type Clock, sleep } from '../../src/env/clock.ts'
import type { Address } from '../../src/env/network.ts'
import { QueueOracle } from '../checkers/queue-oracle.ts'
import { type ClientReply, RedisClient } from '../cluster/redis-client.ts'
import type { SimRandom } from '../world/random.ts'
import { isRefusal, isUnknown } from './answers.ts'
import type { KeyClientWorld } from './keys/key-client.ts'

export const QUEUE_KEY = '{queue}waiting'
const DONE_KEY = '{queue}done'
const PAUSE_MS_MAX = 400
const REQUEST_TIMEOUT_MS = 12_000
const VERSION_TOO_LOW = /^ERR 9011 /

type World = Pick<KeyClientWorld, 'place' | 'servers'>
type Session = { readonly clock: Clock; readonly redis: RedisClient; readonly random: SimRandom }

export class QueueUsers {
  readonly #world: World
  readonly #oracle = new QueueOracle()
  readonly #database: string
  /** Padding for each job. With long jobs, a list outgrows its single-record encoding sooner. */
  readonly #padding: string
  readonly #producer: Session
  #isStopping = false
  readonly done: Promise<unknown>

  constructor(world: World, random: SimRandom) {
    this.#world = world
    this.#database = String(random.pick([0, 1, 15]))
    this.#padding = ' '.repeat(random.pick([0, 300]))
    const open = (name: string): Session => {
      const { clock, network } = world.place(name)
      return { clock, redis: new RedisClient(network), random: random.fork(name) }
    }
    this.#producer = open('producer')
    const consumers = Array.from({ length: random.between(1, 3) }, (_, at) => open(`consumer-${at}`))
    this.done = Promise.all([
      this.#repeat(this.#producer, () => this.#push()),
      ...consumers.map((consumer) => this.#repeat(consumer, () => this.#take(consumer))),
    ])
  }

  stop(): void {
    this.#isStopping = true
  }

  /** Reads both lists from a healed cluster, in one transaction. */
  async verify(server: Address): Promise<void> {
    const session = this.#producer
    for (;;) {
      if (await this.#connect(session, server)) {
        const commands = [
          ['MULTI'],
          ['LRANGE', QUEUE_KEY, '0', '-1'],
          ['LRANGE', DONE_KEY, '0', '-1'],
          ['EXEC'],
        ]
        const reply = (await Promise.all(commands.map((words) => call(session, ...words)))).at(-1)
        // No job can exist if the cluster never reached the version that has lists.
        if (reply?.kind === 'error' && VERSION_TOO_LOW.test(reply.text) && this.#oracle.delivered === 0) break
        if (reply?.kind === 'array') {
          const [waiting = [], done = []] = reply.items.map(jobsOf)
          this.#oracle.check(waiting, done)
          break
        }
      }
      await sleep(session.clock, PAUSE_MS_MAX)
    }
    session.redis.close()
  }

  async #repeat(session: Session, step: () => Promise<void>): Promise<void> {
    const { clock, random, redis } = session
    while (!this.#isStopping) {
      if (await this.#connect(session, random.pick(this.#world.servers))) await step()
      await sleep(clock, random.next() * PAUSE_MS_MAX)
    }
    redis.close()
  }

  async #connect(session: Session, { host, port }: Address): Promise<boolean> {
    if (session.redis.isConnected) return true
    return (
      (await session.redis.connect(host, port)) &&
      (await call(session, 'SELECT', this.#database)).kind === 'status'
    )
  }

  async #push(): Promise<void> {
    const job = this.#oracle.nextJob()
    const reply = await call(this.#producer, 'RPUSH', QUEUE_KEY, `${job}${this.#padding}`)
    this.#oracle.pushed(job, reply.kind === 'integer' ? 'acknowledged' : failureOf(reply))
  }

  async #take(session: Session): Promise<void> {
    const timeout = session.random.pick(['0.01', '0.3', '2'])
    const isMove = session.random.chance(0.6)
    const words = isMove ? ['BLMOVE', QUEUE_KEY, DONE_KEY, 'LEFT', 'RIGHT'] : ['BLPOP', QUEUE_KEY]
    const reply = await call(session, ...words, timeout)
    const job = reply.kind === 'array' ? reply.items[1] : reply
    if (job?.kind === 'bulk') this.#oracle.received(Number(job.text), isMove ? 'moved' : 'popped')
    else if (reply.kind !== 'nil' && failureOf(reply) === 'unknown' && !isMove) this.#oracle.popUnanswered()
  }
}

async function call({ clock, redis }: Session, ...words: readonly string[]): Promise<ClientReply> {
  const timer = clock.setTimer(REQUEST_TIMEOUT_MS, () => redis.close())
  const reply = await redis.call(...words)
  timer.cancel()
  return reply
}

function failureOf(reply: ClientReply): 'unknown' | 'refused' {
  if (isUnknown(reply)) return 'unknown'
  const isRefused = isRefusal(reply) || (reply.kind === 'error' && VERSION_TOO_LOW.test(reply.text))
  assert(isRefused, `unexpected reply to a queue command: ${JSON.stringify(reply)}`)
  return 'refused'
}

function jobsOf(reply: ClientReply): readonly number[] {
  assert(reply.kind === 'array', `unexpected reply to LRANGE: ${JSON.stringify(reply)}`)
  return reply.items.map((item) => (item.kind === 'bulk' ? Number(item.text) : Number.NaN))
}
