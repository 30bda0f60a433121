/** A pipelining RESP2 client for the importer. Strings are byte strings, so binary keys and values survive. */
import type { Socket } from 'node:net'
import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import type { Address } from '../../../env/network.ts'
import { describeFailure, openSocket, type TlsSettings } from '../../../env-node/tls-client.ts'
import { MAX_REQUEST_BYTES } from '../../../redis/resp-parser.ts'
import { showAddress } from '../../../runtime/options/value-kinds.ts'

const SILENCE_MS_MAX = 60_000
const LINE_BYTES_MAX = 64 * 1024

/** An integer is kept as its digits, because it may have 64 bits. */
export type RespValue = ByteString | null | RespValue[] | ReplyError

/** The server refused one command; the connection still works. */
export class ReplyError extends Error {}

type Waiter = { readonly resolve: (value: RespValue) => void; readonly reject: (error: Error) => void }

export class RespConnection {
  readonly #socket: Socket
  readonly #name: string
  #waiters: Waiter[] = []
  #answered = 0
  #chunks: Buffer[] = []
  #bufferedBytes = 0
  /** Parsing resumes once this much is buffered. */
  #neededBytes = 1
  /** The arrays that are being filled, outermost first. */
  readonly #open: { readonly items: RespValue[]; readonly length: number }[] = []
  #failure: Error | null = null
  #argumentBytesMax = Number.POSITIVE_INFINITY

  constructor(address: Address, tls: TlsSettings | undefined) {
    const { host, port } = address
    this.#name = showAddress(address)
    this.#socket = openSocket({ host, port }, tls)
    this.#socket.setNoDelay(true)
    this.#socket.setTimeout(SILENCE_MS_MAX)
    this.#socket.on('timeout', () => {
      if (this.#answered < this.#waiters.length) this.#fail('it does not reply')
    })
    this.#socket.on('data', (chunk: Buffer) => this.#receive(chunk))
    this.#socket.on('error', (error) => this.#fail(describeFailure(error) || 'cannot connect'))
    this.#socket.on('close', () => this.#fail('the connection was closed'))
  }

  /** The server closes a connection that sends a longer argument, so such commands are refused here. */
  async learnArgumentLimit(): Promise<void> {
    const [, bytes] = await this.call<ByteString[]>('CONFIG', 'GET', 'proto-max-bulk-len')
    this.#argumentBytesMax = Number(bytes)
  }

  refusalOf(words: readonly ByteString[]): ReplyError | null {
    if (words.reduce((sum, word) => sum + word.length, 0) > MAX_REQUEST_BYTES)
      return new ReplyError(`one page of the value exceeds the request limit (${MAX_REQUEST_BYTES} bytes)`)
    const long = words.find((word) => word.length > this.#argumentBytesMax)
    if (long === undefined) return null
    return new ReplyError(
      `a value of ${long.length} bytes exceeds max-value-size (${this.#argumentBytesMax} bytes)`,
    )
  }

  /** Rejects with a `ReplyError` for an error reply. Calls of one event loop iteration share a write. */
  call<Value extends RespValue = ByteString>(...words: readonly ByteString[]): Promise<Value> {
    if (this.#failure !== null) return Promise.reject(this.#failure)
    const refusal = this.refusalOf(words)
    if (refusal !== null) return Promise.reject(refusal)
    if (this.#socket.writableCorked === 0) {
      this.#socket.cork()
      setImmediate(() => this.#socket.uncork())
    }
    this.#socket.write(
      `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`,
      'latin1',
    )
    return new Promise((resolve, reject) =>
      this.#waiters.push({ resolve: resolve as Waiter['resolve'], reject }),
    )
  }

  /** Null if the server refuses the command, for example because it does not have it. */
  async tryCall<Value extends RespValue = ByteString>(
    ...words: readonly ByteString[]
  ): Promise<Value | null> {
    try {
      return await this.call<Value>(...words)
    } catch (error) {
      if (error instanceof ReplyError) return null
      throw error
    }
  }

  close(): void {
    this.#socket.destroy()
  }

  #fail(reason: string): void {
    this.#failure ??= storageError('connectionFailed', {
      message: `request to ${this.#name} failed: ${reason}`,
      healsByItself: false,
      hint: 'Check the address and run the import again. Equal keys are skipped; --replace completes a partly copied key.',
    })
    this.#socket.destroy()
    for (const { reject } of this.#waiters.splice(this.#answered)) reject(this.#failure)
  }

  #receive(chunk: Buffer): void {
    this.#chunks.push(chunk)
    this.#bufferedBytes += chunk.length
    if (this.#bufferedBytes < this.#neededBytes) return
    const bytes = Buffer.concat(this.#chunks)
    let at = 0
    for (let end = this.#parse(bytes, at); end > at; end = this.#parse(bytes, at)) at = end
    this.#chunks = [bytes.subarray(at)]
    this.#bufferedBytes = bytes.length - at
  }

  /** Consumes one scalar or array header. Returns its end, or `at` if it is incomplete or invalid. */
  #parse(bytes: Buffer, at: number): number {
    this.#neededBytes = 1
    if (at === bytes.length) return at
    const type = String.fromCharCode(bytes[at] as number)
    const lineEnd = bytes.indexOf('\r\n', at)
    if (lineEnd < 0 && bytes.length - at < LINE_BYTES_MAX && '+-:$*'.includes(type)) return at
    const line = bytes.toString('latin1', at + 1, lineEnd)
    const isValid = '$*'.includes(type) ? /^-?\d+$/.test(line) : '+-:'.includes(type)
    if (lineEnd < 0 || !isValid || this.#answered === this.#waiters.length) {
      this.#fail('it does not speak the Redis protocol')
      return at
    }
    const [start, length] = [lineEnd + 2, Number(line)]
    if (type === '$' && length >= 0) {
      this.#neededBytes = start + length + 2 - at
      if (bytes.length - at < this.#neededBytes) return at
      this.#complete(bytes.toString('latin1', start, start + length))
      return start + length + 2
    }
    if (type === '*' && length > 0) this.#open.push({ items: [], length })
    else if (type === '*' || type === '$') this.#complete(length === 0 ? [] : null)
    else this.#complete(type === '-' ? new ReplyError(line) : line)
    return start
  }

  #complete(value: RespValue): void {
    const parent = this.#open.at(-1)
    if (parent !== undefined) {
      if (parent.items.push(value) < parent.length) return
      this.#open.pop()
      this.#complete(parent.items)
      return
    }
    const waiter = this.#waiters[this.#answered++] as Waiter
    if (this.#answered === this.#waiters.length) [this.#waiters, this.#answered] = [[], 0]
    if (value instanceof ReplyError) waiter.reject(value)
    else waiter.resolve(value)
  }
}

/** Splits a flat reply into its pairs. */
export function pairsOf<Item>(items: readonly Item[]): [Item, Item][] {
  return Array.from({ length: items.length >> 1 }, (_, at) => [
    items[2 * at] as Item,
    items[2 * at + 1] as Item,
  ])
}
