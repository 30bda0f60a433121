/** The Redis port of one node of the drill. It reconnects for the next command after a failure. */
import { connect } from 'node:net'
import { RespConnection } from '../client/resp-connection.ts'
import type { RespReply } from '../client/resp-parser.ts'
import type { Address } from '../env/network.ts'

export class KeyHost {
  readonly #address: Address
  #connection: RespConnection | null = null

  constructor(address: Address) {
    this.#address = address
  }

  send(words: readonly string[]): Promise<RespReply> {
    if (this.#connection?.failure !== null) this.#connection = new RespConnection(connect(this.#address))
    return this.#connection.call(words)
  }

  close(): void {
    this.#connection?.close()
  }
}
