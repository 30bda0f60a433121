/** The Redis port of one node of the drill. It reconnects for the next command after a failure. */
import { connect } from 'node:net'
import type { Endpoint } from '../../client/host-health.ts'
import { RespConnection } from '../../client/resp-connection.ts'
import type { RespReply } from '../../client/resp-parser.ts'
import type { Address } from '../../env/network.ts'

export class KeyHost implements Endpoint {
  readonly name: string
  readonly #address: Address
  #connection: RespConnection | null = null

  constructor(name: string, address: Address) {
    this.name = name
    this.#address = address
  }

  send(words: readonly string[]): Promise<RespReply> {
    if (this.#connection?.failure !== null) this.#connection = new RespConnection(connect(this.#address))
    return this.#connection.call(words)
  }

  probe(): Promise<null> {
    return this.send(['EXISTS', 'probe']).then(() => null)
  }

  close(): void {
    this.#connection?.close()
  }
}
