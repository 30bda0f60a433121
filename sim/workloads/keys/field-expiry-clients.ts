/**
 * Clients that set an expiry on batches of hash fields. Each batch has a witness: a string key that the same transaction
 * sets to the same value and expiry. A batch must be visible exactly as long as its witness, regardless of clock faults and
 * background cleanup.
 */
import assert from 'node:assert/strict'
import { type Clock, sleep } from '../../../src/env/clock.ts'
import type { Address } from '../../../src/env/network.ts'
import { type ClientReply, RedisClient } from '../../cluster/redis-client.ts'
import type { SimRandom } from '../../world/random.ts'
import { isRefusal, isUnknown } from '../answers.ts'
import type { KeyClientWorld } from './key-client.ts'

/** The share of seeds with these clients. */
export const FIELD_EXPIRY_SHARE = 0.3
export const FIELD_EXPIRY_KEY = '{fields}hash'
/**
 * The last batch is large enough to move the fields out of the key's own record, and to make the field expiry tree use
 * separate pages.
 */
const BATCHES = [1, 2, 5, 135].map((size, batch) => ({
  witness: `{fields}witness${batch}`,
  fields: Array.from({ length: size }, (_, at) => `${batch}:${at}`),
}))
const TTL_MS_MAX = 3_000
const PAUSE_MS_MAX = 500
const REQUEST_TIMEOUT_MS = 3_000
/**
 * Matches the errors of a transaction that did not run: a command was refused while it was queued, or the cluster version is
 * too low.
 */
const NOT_RUN = /^EXECABORT|cluster version/

type Session = { readonly clock: Clock; readonly redis: RedisClient; readonly random: SimRandom }
type Commands = readonly (readonly string[])[]

export class FieldExpiryClients {
  readonly #servers: readonly Address[]
  readonly #sessions: readonly [Session, Session]
  readonly #batches: typeof BATCHES
  #isStopping = false
  #writes = 0
  readonly done: Promise<unknown>

  /** `hasSmallFetches` means that the store fetches one record at a time, which would make the last batch take minutes. */
  constructor(world: Pick<KeyClientWorld, 'place' | 'servers'>, random: SimRandom, hasSmallFetches: boolean) {
    const open = (name: string): Session => {
      const { clock, network } = world.place(name)
      return { clock, redis: new RedisClient(network), random: random.fork(name) }
    }
    this.#servers = world.servers
    this.#batches = hasSmallFetches ? BATCHES.slice(0, -1) : BATCHES
    this.#sessions = [open('fields-0'), open('fields-1')]
    this.done = Promise.all(this.#sessions.map((session) => this.#run(session)))
  }

  stop(): void {
    this.#isStopping = true
  }

  /** Reads the hash from a healed cluster. */
  async verify({ host, port }: Address): Promise<void> {
    const [session] = this.#sessions
    const { clock, redis } = session
    while (!((redis.isConnected || (await redis.connect(host, port))) && (await transact(session, []))))
      await sleep(clock, PAUSE_MS_MAX)
    redis.close()
  }

  async #run(session: Session): Promise<void> {
    const { clock, redis, random } = session
    while (!this.#isStopping) {
      await sleep(clock, random.next() * PAUSE_MS_MAX)
      const { host, port } = random.pick(this.#servers)
      if (!redis.isConnected && !(await redis.connect(host, port))) continue
      if (random.chance(0.3)) await readAlone(session)
      else await transact(session, random.chance(0.3) ? [] : this.#change(random))
    }
    redis.close()
  }

  #change(random: SimRandom): Commands {
    const key = FIELD_EXPIRY_KEY
    const { witness, fields } = random.pick(this.#batches)
    const [value, ttl] = [String(++this.#writes), String(random.between(1, TTL_MS_MAX))]
    const count = ['FIELDS', String(fields.length)]
    const pairs = fields.flatMap((field) => [field, value])
    if (random.chance(0.6))
      return [
        ['HSETEX', key, 'PX', ttl, ...count, ...pairs],
        ['SET', witness, value, 'PX', ttl],
      ]
    return random.pick([
      [
        ['HPEXPIRE', key, ttl, ...count, ...fields],
        ['PEXPIRE', witness, ttl],
      ],
      [
        ['HPERSIST', key, ...count, ...fields],
        ['PERSIST', witness],
      ],
      [
        ['HGETDEL', key, ...count, ...fields],
        ['DEL', witness],
      ],
      [
        ['HSET', key, ...pairs],
        ['SET', witness, value],
      ],
    ])
  }
}

/** Runs `changes`, and compares the hash with the witnesses in the same transaction. Returns whether the cluster answered. */
async function transact(session: Session, changes: Commands): Promise<boolean> {
  const reads = ['HGETALL', 'HLEN', 'EXISTS'].map((name) => [name, FIELD_EXPIRY_KEY])
  const witnesses = ['MGET', ...BATCHES.map(({ witness }) => witness)]
  const reply = await send(session, [['MULTI'], ...changes, witnesses, ...reads, ['EXEC']])
  if (reply.kind !== 'array') return false
  const [values, all, length, exists] = reply.items.slice(-4)
  const expected = batchesWith(textsOf(values))
  assert.deepEqual(fieldsOf(all), expected, 'the fields of a hash differ from their witnesses')
  const counts = [expected.size, Math.min(1, expected.size)].map((value) => ({ kind: 'integer', value }))
  assert.deepEqual([length, exists], counts, 'HLEN or EXISTS counts expired fields')
  return true
}

/** Reads the hash outside a transaction, which bypasses the log. The read must see each batch completely or not at all. */
async function readAlone(session: Session): Promise<void> {
  const reply = await send(session, [['HGETALL', FIELD_EXPIRY_KEY]])
  if (reply.kind !== 'array') return
  const found = fieldsOf(reply)
  const values = BATCHES.map(({ fields }) => found.get(fields[0] as string) ?? null)
  assert.deepEqual(found, batchesWith(values), 'a read saw a part of the fields that expire together')
}

function batchesWith(values: readonly (string | null)[]): ReadonlyMap<unknown, unknown> {
  return new Map(
    BATCHES.flatMap(({ fields }, at) =>
      values[at] === null ? [] : fields.map((field) => [field, values[at]] as const),
    ),
  )
}

function fieldsOf(reply: ClientReply | undefined): ReadonlyMap<string | null, string | null> {
  const texts = textsOf(reply)
  return new Map(texts.flatMap((text, at) => (at % 2 === 0 ? [[text, texts[at + 1] ?? null] as const] : [])))
}

function textsOf(reply: ClientReply | undefined): readonly (string | null)[] {
  assert(reply?.kind === 'array', `not an array: ${JSON.stringify(reply)}`)
  return reply.items.map((item) => ('text' in item ? item.text : null))
}

/** Returns the last reply of a pipeline. */
async function send({ clock, redis }: Session, commands: Commands): Promise<ClientReply> {
  const timeout = clock.setTimer(REQUEST_TIMEOUT_MS, () => redis.close())
  const reply = (await Promise.all(commands.map((words) => redis.call(...words)))).at(-1) as ClientReply
  timeout.cancel()
  const isExpected =
    reply.kind !== 'error' || isRefusal(reply) || isUnknown(reply) || NOT_RUN.test(reply.text)
  assert(isExpected, `unexpected reply about expiring fields: ${JSON.stringify(reply)}`)
  return reply
}
