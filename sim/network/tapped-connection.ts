/**
 * A connection whose writes are intercepted. Everything else is delegated.
 *
 * It is a class because V8 puts an object literal with a getter into slow dictionary mode, and every frame
 * passes through it.
 */
import type { Address, Connection, ConnectionHandler } from '../../src/env/network.ts'

export class TappedConnection implements Connection {
  readonly remote: Address
  readonly write: Connection['write']
  readonly destroy: Connection['destroy']
  readonly #connection: Connection

  constructor(
    connection: Connection,
    write: Connection['write'],
    destroy = (): void => connection.destroy(),
  ) {
    this.remote = connection.remote
    this.write = write
    this.destroy = destroy
    this.#connection = connection
  }

  get bufferedBytes(): number {
    return this.#connection.bufferedBytes
  }

  handle(handler: ConnectionHandler): void {
    this.#connection.handle(handler)
  }

  pause(): void {
    this.#connection.pause()
  }

  resume(): void {
    this.#connection.resume()
  }

  end(): void {
    this.#connection.end()
  }
}
