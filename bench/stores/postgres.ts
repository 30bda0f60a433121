/** The PostgreSQL client of all benchmarks: prepared statements, COPY, transactions with retries, and a pool whose size can change. */
import assert from 'node:assert/strict'
import { pipeline } from 'node:stream/promises'
import { Client, type ClientBase, type QueryResult, type QueryResultRow } from 'pg'
import { from as copyFrom } from 'pg-copy-streams'

type Work<Result> = (connection: Connection) => Promise<Result>

/** A session setting. Without it, PostgreSQL plans some prepared statements again for each call, such as those with a range of keys. */
export const GENERIC_PLANS = { plan_cache_mode: 'force_generic_plan' }
/** Serialization failure and deadlock. */
const RETRIED_CODES = new Set<unknown>(['40001', '40P01'])

const statementNames = new Map<string, string>()

export class Connection {
  readonly client: ClientBase

  constructor(client: ClientBase) {
    this.client = client
  }

  /** Runs a prepared statement. */
  query<Row extends QueryResultRow>(
    text: string,
    values: readonly unknown[] = [],
  ): Promise<QueryResult<Row>> {
    const name = statementNames.get(text) ?? `s${statementNames.size}`
    statementNames.set(text, name)
    return this.client.query<Row>({ name, text, values: values as unknown[] })
  }

  async rows<Row extends QueryResultRow>(text: string, ...values: unknown[]): Promise<Row[]> {
    return (await this.query<Row>(text, values)).rows
  }

  /** Runs each text without preparing it. A text may hold several statements. */
  async execute(...texts: string[]): Promise<void> {
    for (const text of texts) await this.client.query(text)
  }

  copy(statement: string, chunks: Iterable<string | Buffer>): Promise<void> {
    return pipeline(chunks, this.client.query(copyFrom(statement)))
  }

  /** Commits `work`, or rolls it back if it throws. */
  async transaction<Result>(work: Work<Result>): Promise<Result> {
    await this.client.query('BEGIN')
    try {
      const result = await work(this)
      await this.client.query('COMMIT')
      return result
    } catch (error) {
      await this.client.query('ROLLBACK')
      throw error
    }
  }
}

export class Postgres implements AsyncDisposable {
  readonly connections: readonly Connection[]
  /** For setup and checks, while the pool is not in use. */
  readonly first: Connection
  readonly #clients: readonly Client[]
  readonly #waiting: ((connection: Connection) => void)[] = []
  #free: Connection[]

  /** `settings` apply to each of the `count` sessions. */
  static async connect(
    url: string,
    count: number,
    settings: Readonly<Record<string, string>> = {},
  ): Promise<Postgres> {
    const options = Object.entries(settings).map(([name, value]) => `-c ${name}=${value}`)
    const clients = Array.from(
      { length: count },
      () => new Client({ connectionString: url, options: options.join(' ') }),
    )
    await Promise.all(clients.map((client) => client.connect()))
    return new Postgres(clients)
  }

  private constructor(clients: readonly Client[]) {
    this.#clients = clients
    this.connections = clients.map((client) => new Connection(client))
    this.first = this.connections[0] ?? assert.fail('a pool needs a connection')
    this.#free = [...this.connections]
  }

  /** No connection may be in use. */
  resize(size: number): void {
    assert(size <= this.connections.length)
    this.#free = this.connections.slice(0, size)
  }

  /** Lends a connection in order of arrival, and repeats `work` after a serialization failure or a deadlock. */
  async use<Result>(work: Work<Result>): Promise<Result> {
    const connection =
      this.#free.pop() ?? (await new Promise<Connection>((resolve) => this.#waiting.push(resolve)))
    try {
      for (;;) {
        try {
          return await work(connection)
        } catch (error) {
          if (!RETRIED_CODES.has((error as { readonly code?: unknown }).code)) throw error
        }
      }
    } finally {
      const next = this.#waiting.shift()
      if (next === undefined) this.#free.push(connection)
      else next(connection)
    }
  }

  query<Row extends QueryResultRow>(
    text: string,
    values: readonly unknown[] = [],
  ): Promise<QueryResult<Row>> {
    return this.use((connection) => connection.query<Row>(text, values))
  }

  async rows<Row extends QueryResultRow>(text: string, ...values: unknown[]): Promise<Row[]> {
    return (await this.query<Row>(text, values)).rows
  }

  transaction<Result>(work: Work<Result>): Promise<Result> {
    return this.use((connection) => connection.transaction(work))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.end()))
  }
}

/** `($1, $2), ($3, $4), …` */
export function placeholders(rows: number, columns: number): string {
  const tuple = (row: number): string =>
    Array.from({ length: columns }, (_, at) => `$${row * columns + at + 1}`).join()
  return Array.from({ length: rows }, (_, row) => `(${tuple(row)})`).join()
}

/** pgvector's binary format for parameters and COPY: a 16-bit dimension, 16 unused bits, and the components, all big-endian. */
export function encodeVector({ buffer, byteOffset, byteLength, length }: Float32Array): Buffer {
  const bytes = Buffer.allocUnsafe(4 + byteLength)
  bytes.set(new Uint8Array(buffer, byteOffset, byteLength), 4)
  bytes.swap32().writeUInt32BE(length << 16)
  return bytes
}
