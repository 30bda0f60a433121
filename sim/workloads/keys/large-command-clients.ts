/**
 * One writer sets many keys to the same value, with MSET or in a transaction. There are so many that the command is split
 * into parts (state/keys/transactions/parts.ts). Readers on any node check that they never see two values at once.
 */
import assert from 'node:assert/strict'
import { type Clock, sleep } from '../../../src/env/clock.ts'
import type { Address } from '../../../src/env/network.ts'
import { PART_ELEMENTS } from '../../../src/state/keys/transactions/parts.ts'
import { type ClientReply, RedisClient } from '../../cluster/redis-client.ts'
import type { SimRandom } from '../../world/random.ts'
import { isRefusal, isUnknown } from '../answers.ts'
import type { KeyClientWorld } from './key-client.ts'

/** The share of seeds with these clients. */
export const LARGE_COMMANDS_SHARE = 0.15
const KEYS = Array.from({ length: PART_ELEMENTS + 100 }, (_, at) => `{large}${at}`)
export const LARGE_COMMAND_KEY = KEYS[0] as string
const SAMPLE = [LARGE_COMMAND_KEY, KEYS.at(-1) as string]
const WRITE_PAUSE_MS_MAX = 3_000
const READ_PAUSE_MS_MAX = 100
const REQUEST_TIMEOUT_MS = 12_000

type Session = { readonly clock: Clock; readonly redis: RedisClient; readonly random: SimRandom }
type World = Pick<KeyClientWorld, 'place' | 'servers'>

export class LargeCommandClients {
  readonly #world: World
  readonly #reader: Session
  #isStopping = false
  #writes = 0
  readonly done: Promise<unknown>

  constructor(world: World, random: SimRandom) {
    this.#world = world
    const [writer, reader] = ['large-writer', 'large-reader'].map((name) => {
      const { clock, network } = world.place(name)
      return { clock, redis: new RedisClient(network), random: random.fork(name) }
    }) as [Session, Session]
    this.#reader = reader
    this.done = Promise.all([
      this.#repeat(writer, WRITE_PAUSE_MS_MAX, () => this.#write(writer)),
      this.#repeat(reader, READ_PAUSE_MS_MAX, () => read(reader, SAMPLE)),
    ])
  }

  stop(): void {
    this.#isStopping = true
  }

  /** Reads all keys from a healed cluster. */
  async verify({ host, port }: Address): Promise<void> {
    const { clock, redis } = this.#reader
    while (!((redis.isConnected || (await redis.connect(host, port))) && (await read(this.#reader, KEYS))))
      await sleep(clock, READ_PAUSE_MS_MAX)
    redis.close()
  }

  async #repeat(
    { clock, random, redis }: Session,
    pauseMsMax: number,
    step: () => Promise<unknown>,
  ): Promise<void> {
    while (!this.#isStopping) {
      const { host, port } = random.pick(this.#world.servers)
      if (redis.isConnected || (await redis.connect(host, port))) await step()
      await sleep(clock, random.next() * pauseMsMax)
    }
    redis.close()
  }

  #write(session: Session): Promise<unknown> {
    const value = String(++this.#writes)
    const commands = session.random.chance(0.5)
      ? [['MSET', ...KEYS.flatMap((key) => [key, value])]]
      : [['MULTI'], ...KEYS.map((key) => ['SET', key, value]), ['EXEC']]
    return send(session, commands)
  }
}

/** Returns whether the cluster answered. */
async function read(session: Session, keys: readonly string[]): Promise<boolean> {
  const reply = await send(session, [['MGET', ...keys]])
  if (reply.kind !== 'array') return false
  const values = new Set(reply.items.map((item) => JSON.stringify(item)))
  assert.equal(values.size, 1, `a read saw a part of a large command: ${[...values].join()}`)
  return true
}

/** Returns the last reply of a pipeline. */
async function send(
  { clock, redis }: Session,
  commands: readonly (readonly string[])[],
): Promise<ClientReply> {
  const timeout = clock.setTimer(REQUEST_TIMEOUT_MS, () => redis.close())
  const reply = (await Promise.all(commands.map((words) => redis.call(...words)))).at(-1) as ClientReply
  timeout.cancel()
  const isExpected = reply.kind !== 'error' || isRefusal(reply) || isUnknown(reply)
  assert(isExpected, `unexpected reply to a large command: ${JSON.stringify(reply)}`)
  return reply
}
