/**
 * A connection whose writes pass through somebody else's hands; all the rest is the connection's own.
 *
 * A class, since V8 makes a dictionary of an object literal that has a getter, and every frame comes this way.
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
