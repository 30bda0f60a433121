/** One ioredis connection to one host. It never queues, resends or reconnects by itself: the caller decides. */
import type * as Ioredis from 'ioredis'
import type { Endpoint } from './host-pool.ts'
import type { HostAddress } from './policy.ts'
import type { Words } from './redis-commands.ts'
import { NotSentError } from './redis-errors.ts'

/** The constructor of ioredis does not accept an explicit `replyMapping: undefined`. */
export type RedisSettings = Omit<Ioredis.RedisOptions, 'replyMapping'>

export class RedisHost implements Endpoint {
  readonly name: string
  readonly #ioredis: typeof Ioredis
  readonly #options: RedisSettings
  #connection: Ioredis.Redis | null = null
  #ready: Promise<Ioredis.Redis> | null = null

  constructor(ioredis: typeof Ioredis, { name, host, port }: HostAddress, options: RedisSettings) {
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
  async send(commands: readonly Words[]): Promise<unknown> {
    const connection = await this.#connect()
    if (connection.status !== 'ready' || !connection.stream.writable)
      throw new NotSentError(`the connection to ${this.name} is closed`)
    const results = await Promise.allSettled(
      commands.map(([name, ...args]) => {
        // Use an upper-case name to bypass the argument and reply transformers of ioredis, because the caller's Command already
        // applies them.
        const command = new this.#ioredis.Command(String(name).toUpperCase(), args)
        return connection.sendCommand(command)
      }),
    )
    const last = results.pop() as PromiseSettledResult<unknown>
    if (last.status === 'fulfilled') return last.value
    const previousErrors = results.flatMap((one): unknown[] =>
      one.status === 'rejected' ? [one.reason] : [],
    )
    throw previousErrors.length === 0 ? last.reason : Object.assign(last.reason as Error, { previousErrors })
  }

  probe(): Promise<unknown> {
    return this.send([['exists', 'holdfast:probe']])
  }

  close(): void {
    this.#connection?.disconnect()
  }

  #connect(): Promise<Ioredis.Redis> {
    if (this.#ready !== null && this.#connection?.status !== 'end') return this.#ready
    // Connect to database 0 and send SELECT separately, because ioredis silently continues in database 0 if its own SELECT fails.
    const { db = 0 } = this.#options
    const connection = new this.#ioredis.Redis({ ...this.#options, db: 0 })
    let cause: Error | undefined
    // connect() only reports that the connection closed; the reason arrives as an event.
    connection.on('error', (error: Error) => {
      cause ??= error
    })
    this.#connection = connection
    this.#ready = connection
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
    return this.#ready
  }
}
