/**
 * An ioredis client that sends every command through the failover logic. The returned object is a real `Redis`
 * instance without a connection of its own, so methods, pipelines and reply formats are those of ioredis.
 */

import type * as Ioredis from 'ioredis'
import { SYSTEM_ENV } from './client-env.ts'
import { ConnectionWatch, SILENT_ATTEMPTS_MAX } from './connection-watch.ts'
import { Failover } from './failover.ts'
import type { FailoverEvents, HostState } from './host-pool.ts'
import { KeyOrder, type Turn } from './key-order.ts'
import { loadPeer } from './load-peer.ts'
import { type FailoverOptions, parseHosts, resolvePolicy } from './policy.ts'
import { type CommandKind, CommandKinds, isBarrier, isConnectionBound, type Words } from './redis-commands.ts'
import { classifyRedis } from './redis-errors.ts'
import { RedisHost, type RedisSettings } from './redis-host.ts'
import { RequestIds } from './request-ids.ts'
import { resolveTls } from './tls.ts'

export type RedisClientOptions = FailoverOptions & {
  /** Commands that share a key execute in call order, one round trip at a time. Default true. */
  readonly ordered?: boolean
  /** Passed to ioredis, for example `db` or `keyPrefix`. Its retry and queueing options are ignored. */
  readonly redis?: RedisSettings
}

export type FailoverRedis = {
  hosts(): readonly HostState[]
  on<Name extends keyof FailoverEvents>(
    name: Name,
    listener: (event: FailoverEvents[Name]) => void,
  ): FailoverRedis
} & Ioredis.Redis

const REDIS_PORT = 6379

/**
 * Resolves with an ioredis client when one host has answered.
 *
 * @example
 * const redis = await connectRedis({ hosts: ['db1', 'db2', 'db3'] })
 * redis.on('eject', ({ host, reason }) => console.warn(`${host} is ${reason}`))
 * await redis.incr('visits')
 * @throws `TypeError` or `RangeError` for a bad option; a {@link FailoverError} with `deadlineExceeded` if no host
 * answers.
 */
export async function connectRedis(options: RedisClientOptions): Promise<FailoverRedis> {
  const policy = resolvePolicy(options, ['ordered', 'redis'])
  const addresses = parseHosts(options.hosts, REDIS_PORT)
  const tlsOf = resolveTls(options.tls)
  const ioredis = await loadPeer('ioredis', () => import('ioredis'))
  const settings: RedisSettings = {
    connectTimeout: policy.attemptTimeoutMs * SILENT_ATTEMPTS_MAX,
    socketTimeout: policy.attemptTimeoutMs * SILENT_ATTEMPTS_MAX,
    ...options.redis,
    ...(options.username === undefined ? {} : { username: options.username }),
    ...(options.password === undefined ? {} : { password: options.password }),
  }
  const client = new ioredis.Redis({
    ...settings,
    lazyConnect: true,
    enableAutoPipelining: false,
    protocol: 2,
  })
  const watch = new ConnectionWatch(SYSTEM_ENV.clock, policy, addresses.length)
  const hosts = addresses.map(
    (address) =>
      new RedisHost(
        ioredis,
        address,
        tlsOf === null ? settings : { ...settings, tls: tlsOf(address.host) },
        watch,
      ),
  )
  const emit = (name: string, event: object): void => queueMicrotask(() => client.emit(name, event))
  const failover = new Failover({ hosts, policy, ...SYSTEM_ENV, emit })
  const disconnect = (): void => {
    failover.close()
    for (const host of hosts) host.close()
    if (client.status === 'end') return
    client.status = 'end'
    queueMicrotask(() => client.emit('end'))
  }
  const kinds = await loadCommandKinds(failover).catch((error: unknown) => {
    disconnect()
    throw error
  })
  const dispatcher = new Dispatcher(
    failover,
    kinds,
    options.ordered === false ? null : new KeyOrder(),
    disconnect,
  )
  return Object.assign(client, {
    status: 'ready',
    sendCommand: (command: Ioredis.Command) => {
      dispatcher.dispatch(command).then(command.resolve, command.reject)
      return command.promise
    },
    disconnect,
    // The inherited method would open a plain connection to localhost.
    connect: () => Promise.reject(new TypeError('connect() is not supported; call connectRedis() again')),
    duplicate: () => {
      throw new TypeError('duplicate() is not supported; call connectRedis() again')
    },
    hosts: () => failover.states,
  }) as FailoverRedis
}

async function loadCommandKinds(failover: Failover<RedisHost>): Promise<CommandKinds> {
  const send = (host: RedisHost): Promise<unknown> => host.send([['command']])
  const kinds = new CommandKinds(
    await failover.run({ operation: 'connect', kind: 'read', send, classify: classifyRedis }),
  )
  if (!kinds.hasRequestIds) throw new Error('holdfast/client needs Holdfast 0.3.0 or later on every host')
  return kinds
}

class Dispatcher {
  readonly #failover: Failover<RedisHost>
  readonly #kinds: CommandKinds
  readonly #order: KeyOrder | null
  readonly #disconnect: () => void
  readonly #ids = new RequestIds()
  /** The commands since MULTI. They are sent with EXEC, so that a retry repeats the whole transaction. */
  #queued: Ioredis.Command[] | null = null

  constructor(
    failover: Failover<RedisHost>,
    kinds: CommandKinds,
    order: KeyOrder | null,
    disconnect: () => void,
  ) {
    this.#failover = failover
    this.#kinds = kinds
    this.#order = order
    this.#disconnect = disconnect
  }

  async dispatch(command: Ioredis.Command): Promise<unknown> {
    // A script from defineCommand() turns into EVAL when it is encoded for a socket that has not seen it.
    if (command.name === 'evalsha') command.toWritable({})
    const name = command.name.toLowerCase()
    const queued = this.#queued
    if (queued !== null) {
      if (name !== 'exec' && name !== 'discard') {
        queued.push(command)
        return 'QUEUED'
      }
      this.#queued = null
      return name === 'exec' ? this.#exec(queued) : 'OK'
    }
    if (name === 'multi') {
      this.#queued = []
      return 'OK'
    }
    if (name === 'quit') {
      await this.#failover.drain()
      this.#disconnect()
      return 'OK'
    }
    const words = wordsOf(command)
    if (isConnectionBound(name, words.slice(1))) throw unsupported(name)
    return this.#run(name, this.#kinds.of(name, words.slice(1)), [], words, [command])
  }

  #exec(commands: readonly Ioredis.Command[]): Promise<unknown> {
    const queued = commands.map(wordsOf)
    for (const [name, ...args] of queued) {
      const lower = String(name).toLowerCase()
      if (lower === 'multi' || lower === 'quit' || isConnectionBound(lower, args)) throw unsupported(lower)
    }
    // A request id deduplicates only key writes, so a transaction that publishes is unsafe to retry: it would publish the message
    // again.
    const publishes = commands.some(({ name }) => /^s?publish$/i.test(name))
    return this.#run('exec', publishes ? 'unsafe' : 'once', [['multi'], ...queued], ['exec'], commands)
  }

  async #run(
    operation: string,
    kind: CommandKind,
    before: readonly Words[],
    words: Words,
    commands: readonly Ioredis.Command[],
  ): Promise<unknown> {
    const turn = this.#order === null ? null : takeTurn(this.#order, commands, kind !== 'read')
    const id = kind === 'once' ? this.#ids.next() : null
    try {
      return await this.#failover.run({
        operation,
        kind,
        after: turn?.after,
        send: (host) =>
          host.send([...before, id === null ? words : [...id.words(), ...words]], kind === 'unsafe'),
        classify: classifyRedis,
      })
    } finally {
      id?.release()
      turn?.leave()
    }
  }
}

function takeTurn(order: KeyOrder, commands: readonly Ioredis.Command[], isWrite: boolean): Turn {
  const keys = commands.map(keysOf)
  return commands.some(({ name }, index) => isBarrier(name.toLowerCase(), keys[index] as string[]))
    ? order.barrier()
    : order.enter(new Set(keys.flat()), isWrite)
}

function wordsOf(command: Ioredis.Command): Words {
  return [command.name, ...(command.args as Words)]
}

/** A string and a Buffer with the same bytes are the same key. */
function keysOf(command: Ioredis.Command): string[] {
  return command.getKeys().map((key) => Buffer.from(key).toString('latin1'))
}

function unsupported(name: string): TypeError {
  return new TypeError(
    `${name.toUpperCase()} needs a connection of its own; use a plain ioredis client for it`,
  )
}
