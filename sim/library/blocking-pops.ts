/**
 * Consumers wait in BLPOP while their handles also write heartbeats. Every element must be returned once or stay in the list,
 * and a BLPOP without a timeout must outlast any outage.
 */
import assert from 'node:assert/strict'
import type { Database } from '../../src/api/api.ts'
import type { HoldfastError } from '../../src/api/holdfast-error.ts'
import { sleep } from '../../src/env/clock.ts'
import { QueueOracle } from '../checkers/queue-oracle.ts'
import { Application, failureOf, type LibraryWorkload, type LibraryWorld } from './application.ts'

const KEY = '{pops}list'
const CONSUMERS = 3
const PUSH_PAUSE_MS_MAX = 150
const HEARTBEAT_MS_MAX = 4_000

export class BlockingPops implements LibraryWorkload {
  readonly #oracle = new QueueOracle()
  readonly #producer: Application
  readonly #done: Promise<unknown>

  constructor(world: LibraryWorld) {
    world.onKey(KEY)
    this.#producer = new Application(world, 'pop-producer')
    // Fast consumers keep the list empty, and slow ones leave a backlog.
    const pauseMsMax = PUSH_PAUSE_MS_MAX * CONSUMERS * this.#producer.random.pick([0.3, 2, 2])
    // A pop with a timeout may end with an unknown outcome, which excuses a lost element, so most seeds have none.
    const timeouts = this.#producer.random.pick([[0], [0], [0, 0.05, 2]])
    const consume = async (consumer: Application): Promise<void> => {
      const { name, clock, random } = consumer
      await Promise.all([
        consumer.repeat(pauseMsMax, (db) => this.#pop(db, random.pick(timeouts), world)),
        consumer.repeat(0, ({ keys }) => {
          void keys.set(`{pops}${name}`, 'alive').catch(failureOf)
          return sleep(clock, random.next() * HEARTBEAT_MS_MAX)
        }),
      ])
      await consumer.close()
    }
    this.#done = Promise.all([
      this.#producer.repeat(PUSH_PAUSE_MS_MAX, (db) => this.#push(db)),
      ...Array.from({ length: CONSUMERS }, (_, at) => consume(new Application(world, `pop-consumer-${at}`))),
    ])
  }

  async verify(): Promise<number> {
    await this.#done
    this.#oracle.check((await this.#producer.readList(KEY)).map(Number), [])
    await this.#producer.close()
    return this.#oracle.delivered
  }

  async #push({ keys }: Database): Promise<void> {
    const job = this.#oracle.nextJob()
    this.#oracle.pushed(
      job,
      await keys.command('rpush', KEY, job).then(() => 'acknowledged' as const, failureOf),
    )
  }

  async #pop({ keys }: Database, timeoutSeconds: number, world: LibraryWorld): Promise<void> {
    const signal = world.stopping
    try {
      const reply = (await keys.command('blpop', KEY, timeoutSeconds, { signal })) as string[] | null
      if (reply === null) assert(timeoutSeconds > 0, 'a BLPOP without a timeout returned nothing')
      else this.#oracle.received(Number(reply[1]), 'popped')
    } catch (error) {
      if (error === signal.reason) return
      const failure = failureOf(error)
      const { code } = error as HoldfastError
      const isUnlimited = timeoutSeconds === 0 && !signal.aborted
      assert(
        !isUnlimited || code !== 'deadlineExceeded',
        'a BLPOP without a timeout rejected with deadlineExceeded',
      )
      if (failure === 'unknown' && !isUnlimited) this.#oracle.popUnanswered()
    }
  }
}
