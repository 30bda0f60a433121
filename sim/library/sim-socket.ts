/** The part of `net.Socket` that `RespConnection` uses, on the simulated network. */
import { EventEmitter } from 'node:events'
import type { Socket } from 'node:net'
import type { ByteString } from '../../src/base/bytes.ts'
import type { Clock, Timer } from '../../src/env/clock.ts'
import type { Address, Connection, Network } from '../../src/env/network.ts'

/** The default of Linux. */
const CONNECT_TIMEOUT_MS = 127_000

export type SocketWorld = {
  readonly clock: Clock
  readonly network: Network
  /** Decides whether the connection is reset instead of delivering data that arrives after `silentMs`. */
  readonly losesData: (silentMs: number) => boolean
}

export function openSimSocket(world: SocketWorld, address: Address): Socket {
  return new SimSocket(world, address) as unknown as Socket
}

class SimSocket extends EventEmitter {
  readonly #clock: Clock
  readonly #connection: Connection
  #timeoutMs = 0
  #timer: Timer | null = null

  constructor({ clock, network, losesData }: SocketWorld, address: Address) {
    super()
    this.#clock = clock
    this.#connection = network.connect(address, { timeoutMs: CONNECT_TIMEOUT_MS })
    let receivedMs = clock.monotonicMs()
    this.#connection.handle({
      onData: (chunk) => {
        if (losesData(clock.monotonicMs() - receivedMs)) return this.destroy()
        receivedMs = clock.monotonicMs()
        this.setTimeout(this.#timeoutMs).emit('data', chunk)
      },
      onClose: (error) => {
        this.setTimeout(0)
        if (error !== undefined) this.emit('error', error)
        this.emit('close')
      },
    })
  }

  setNoDelay(): this {
    return this
  }

  setTimeout(timeoutMs: number): this {
    this.#timeoutMs = timeoutMs
    this.#timer?.cancel()
    this.#timer = timeoutMs === 0 ? null : this.#clock.setTimer(timeoutMs, () => this.emit('timeout'))
    return this
  }

  write(bytes: ByteString): void {
    this.#connection.write(bytes)
  }

  destroy(): void {
    this.#connection.destroy()
  }
}
