/** One ioredis connection to one host. It never queues, resends or reconnects by itself: the caller decides. */
import type * as Ioredis from 'ioredis'
import type { HealthReport } from '../base/health-report.ts'
import type { ConnectionWatch } from './connection-watch.ts'
import type { Endpoint } from './host-health.ts'
import type { HostAddress } from './policy.ts'
import type { Words } from './redis-commands.ts'
import { NotSentError } from './redis-errors.ts'

/** The constructor of ioredis does not accept an explicit `replyMapping: undefined`. */
export type RedisSettings = Omit<Ioredis.RedisOptions, 'replyMapping'>

/**
 * Messages of HOLDFAST.CALL whose replies keep their place in the reply order (docs/internals/formats/library-calls.md). The
 * ping's ID tells the node that this client is not `connect()`.
 */
const PING = ['holdfast.call', '1', '1', 'ping', '', ''] as const
const REPORT = ['holdfast.call', '1', '0', 'report', '', ''] as const

export class RedisHost implements Endpoint {
  readonly name: string
  readonly #ioredis: typeof Ioredis
  readonly #options: RedisSettings
  readonly #watch: ConnectionWatch
  readonly #address: HostAddress
  #testConnection: Ioredis.Redis | null = null
  /** Replies arrive in order, so a probe behind a long command needs a second connection. */
  #sideHost: RedisHost | null = null
  /** Whether the node of the current connection makes health reports. */
  #hasReports = false
  #isClosed = false
  /** The calls in progress that are not safe to repeat. */
  #unsafeCalls = 0
  #connection: Ioredis.Redis | null = null
  #ready: Promise<Ioredis.Redis> | null = null

  constructor(ioredis: typeof Ioredis, address: HostAddress, options: RedisSettings, watch: ConnectionWatch) {
    const { name, host, port } = address
    this.#address = address
    this.#watch = watch
    this.name = name
    this.#ioredis = ioredis
    this.#options = {
      ...options,
      host,
      port,
      // The caller's Command objects have already applied the key prefix, and they decode replies as RESP2.
      keyPrefix: '',
      protocol: 2,
      lazyConnect: true,
      enableReadyCheck: false,
      enableOfflineQueue: false,
      enableAutoPipelining: false,
      autoResendUnfulfilledCommands: false,
      retryStrategy: null,
      reconnectOnError: null,
      disconnectTimeout: 0,
    }
  }

  /** Writes the commands back to back and returns the raw reply to the last one. */
  async send(commands: readonly Words[], isUnsafe: boolean = false): Promise<unknown> {
    const connection = await this.#connect()
    if (connection.status !== 'ready' || !connection.stream.writable)
      throw new NotSentError(`the connection to ${this.name} is closed`)
    this.#watch.wake()
    if (isUnsafe) this.#unsafeCalls += 1
    const results = await Promise.allSettled(
      commands.map(([name, ...args]) => {
        // Use an upper-case name to bypass the argument and reply transformers of ioredis, because the caller's Command already
        // applies them.
        const command = new this.#ioredis.Command(String(name).toUpperCase(), args)
        return connection.sendCommand(command)
      }),
    )
    if (isUnsafe) this.#unsafeCalls -= 1
    const last = results.pop() as PromiseSettledResult<unknown>
    if (last.status === 'fulfilled') return last.value
    const previousErrors = results.flatMap((one): unknown[] =>
      one.status === 'rejected' ? [one.reason] : [],
    )
    throw previousErrors.length === 0 ? last.reason : Object.assign(last.reason as Error, { previousErrors })
  }

  probe(withinMs: number): Promise<HealthReport | null> {
    if (this.#isClosed || !this.#connection?.commandQueue.length) return this.#probeHere(withinMs)
    this.#sideHost ??= new RedisHost(this.#ioredis, this.#address, this.#options, this.#watch)
    // The node may have no free connection.
    return this.#sideHost.#probeHere(withinMs).catch(() => this.#probeHere(withinMs))
  }

  async #probeHere(withinMs: number): Promise<HealthReport | null> {
    await this.#connect()
    if (this.#hasReports) {
      const [, report] = (await this.send([[...REPORT, String(withinMs)]])) as [number, Buffer]
      return JSON.parse(String(report)) as HealthReport
    }
    await this.send([['exists', 'holdfast:probe']])
    return null
  }

  async testNewConnection(): Promise<void> {
    const connection = new this.#ioredis.Redis({ ...this.#options, db: 0 })
    this.#testConnection = connection
    try {
      await new Promise((resolve, reject) => {
        connection.on('error', reject)
        connection
          .connect()
          .then(() => connection.call(...PING))
          .then(resolve, reject)
      })
    } finally {
      connection.disconnect()
    }
  }

  close(): void {
    this.#isClosed = true
    this.#connection?.disconnect()
    this.#testConnection?.disconnect()
    this.#sideHost?.close()
  }

  /**
   * Asks for heartbeats, and resolves with the connection to use. Without them, a slow command looks like a broken connection,
   * so only the socket timeout of ioredis applies.
   */
  async #startWatch(connection: Ioredis.Redis): Promise<Ioredis.Redis> {
    this.#hasReports = false
    // Before version 6, ioredis has no RESP3 decoder, and would take a heartbeat for a protocol error.
    if (connection.condition?.protocol === undefined) return connection
    const ping = (): Promise<PromiseSettledResult<unknown>[]> =>
      Promise.allSettled([connection.call(...PING, this.#watch.heartbeatMs)])
    const [reply] = await ping()
    if (reply?.status !== 'fulfilled' || connection.stream.destroyed) return connection
    this.#hasReports = true
    const watched = this.#watch.add({
      host: this,
      received: () => connection.stream.bytesRead,
      expects: () => (connection.commandQueue.length > 0 ? 'reply' : null),
      needsGrace: () => this.#unsafeCalls > 0,
      ping: () => void ping(),
      close: (cause) => connection.stream.destroy(cause),
    })
    connection.stream.once('close', () => watched.cancel())
    return connection
  }

  #connect(): Promise<Ioredis.Redis> {
    if (this.#ready !== null && this.#connection?.status !== 'end') return this.#ready
    this.#ready = this.#open().then((connection) => this.#startWatch(connection))
    return this.#ready
  }

  #open(): Promise<Ioredis.Redis> {
    if (this.#isClosed) return Promise.reject(new NotSentError('the client is closed'))
    // Connect to database 0 and send SELECT separately, because ioredis silently continues in database 0 if its own SELECT fails.
    const { db = 0 } = this.#options
    const connection = new this.#ioredis.Redis({ ...this.#options, db: 0 })
    let cause: Error | undefined
    // connect() only reports that the connection closed; the reason arrives as an event.
    connection.on('error', (error: Error) => {
      cause ??= error
    })
    this.#connection = connection
    return connection
      .connect()
      .then(() => (db === 0 ? undefined : connection.select(db)))
      .then(
        () => connection,
        (error: Error) => {
          if (connection.status === 'ready') connection.disconnect()
          cause ??= error
          if (cause.name === 'ReplyError') throw cause
          throw new NotSentError(`cannot connect to ${this.name}: ${cause.message}`, { cause })
        },
      )
  }
}
