/** The importer's connection to its source or target. Strings are byte strings, so binary keys and values survive. */
import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { ReplyError, RespConnection } from '../../../client/resp-connection.ts'
import { isRespError, NotRespError, type RespReply } from '../../../client/resp-parser.ts'
import { describeFailure, openSocket, type TlsSettings } from '../../../client/tls-socket.ts'
import type { Address } from '../../../env/network.ts'
import { MAX_REQUEST_BYTES } from '../../../redis/resp/resp-parser.ts'
import { showAddress } from '../../../runtime/options/value-kinds.ts'

const SILENCE_MS_MAX = 60_000

/** An integer is kept as its digits, because it may have 64 bits. */
export type RespValue = ByteString | null | RespValue[] | ReplyError

export class ServerConnection {
  readonly #connection: RespConnection
  readonly #name: string
  #argumentBytesMax = Number.POSITIVE_INFINITY

  constructor(address: Address, tls: TlsSettings | undefined) {
    const { host, port } = address
    this.#name = showAddress(address)
    this.#connection = new RespConnection(openSocket({ host, port }, tls)).setTimeout(SILENCE_MS_MAX)
  }

  /**
   * Reads the server's argument size limit. The server closes a connection that exceeds it, so such commands are rejected
   * before they are sent.
   */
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

  /** Rejects with a `ReplyError` for an error reply. Calls made in one event loop iteration are sent in one socket write. */
  async call<Value extends RespValue = ByteString>(...words: readonly ByteString[]): Promise<Value> {
    const refusal = this.refusalOf(words)
    if (refusal !== null) throw refusal
    try {
      return valueOf(await this.#connection.call(words)) as Value
    } catch (error) {
      if (error instanceof ReplyError) throw error
      const reason =
        error instanceof NotRespError
          ? 'it does not speak the Redis protocol'
          : describeFailure(error as Error)
      throw storageError('connectionFailed', {
        message: `request to ${this.#name} failed: ${reason || 'cannot connect'}`,
        healsByItself: false,
        hint: 'Check the address and run the import again. It skips the keys that are already equal.',
      })
    }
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
    this.#connection.close()
  }
}

function valueOf(reply: RespReply): RespValue {
  if (reply === null) return null
  if (typeof reply !== 'object') return String(reply)
  return isRespError(reply) ? new ReplyError(reply.text) : reply.map(valueOf)
}

/** Splits a flat reply into its pairs. */
export function pairsOf<Item>(items: readonly Item[]): [Item, Item][] {
  return Array.from({ length: items.length >> 1 }, (_, at) => [
    items[2 * at] as Item,
    items[2 * at + 1] as Item,
  ])
}
