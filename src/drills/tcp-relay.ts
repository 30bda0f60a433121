/**
 * A network link that can be slow or broken. Loopback connections have no latency and never lose a packet, and changing that
 * in the kernel needs root. So both ends use real TCP connections to a relay, which delays or withholds their bytes.
 *
 * The relay keeps TCP's guarantees: the receiver gets a prefix of the sent bytes, and a close arrives after them. A broken link
 * is silent, so neither end gets an error.
 */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import type { Address } from '../env/network.ts'

/** The relay stops reading from a sender while this many of its bytes are undelivered. */
const WINDOW_BYTES = 4 * 1024 * 1024

/** The connections of a limited link take turns with pieces of this size. */
const PIECE_BYTES = 4_096
/** A limited link makes up for a timer that fires up to this late. */
const CATCH_UP_MS = 20

export type RelayOptions = {
  /** The server's address, or a function that chooses it for each accepted connection. Null refuses the connection. */
  readonly target: Address | ((client: Socket) => Address | null)
  /** Default: a free port on 127.0.0.1. */
  readonly listen?: Address
  /** The minimum delay in each direction, so a round trip takes twice as long. Timers add up to a millisecond. */
  readonly delayMs?: number
  /** The bandwidth towards the server and back, which all connections share equally. Default: unlimited. */
  readonly bytesPerSecond?: { readonly up?: number; readonly down?: number }
}

export class TcpRelay {
  readonly #server: Server
  readonly #directions = new Set<Direction>()
  /** The directions from the server to a client. */
  readonly #replies = new WeakSet<Direction>()
  #isCut = false
  #replyDelayMs = 0

  static async start(options: RelayOptions): Promise<TcpRelay> {
    const relay = new TcpRelay(options)
    await once(relay.#server.listen(options.listen ?? { host: '127.0.0.1', port: 0 }), 'listening')
    return relay
  }

  private constructor({ target, delayMs = 0, bytesPerSecond }: RelayOptions) {
    const bottleneckOf = (rate?: number): Bottleneck | null =>
      rate === undefined ? null : new Bottleneck(rate)
    const [up, down] = [bottleneckOf(bytesPerSecond?.up), bottleneckOf(bytesPerSecond?.down)]
    const settings = { noDelay: true, allowHalfOpen: true }
    this.#server = createServer(settings, (client) => {
      const address = typeof target === 'function' ? target(client) : target
      if (address === null) {
        client.destroy()
        return
      }
      const server = connect({ ...address, ...settings })
      this.#forward(client, server, () => delayMs, up)
      this.#replies.add(this.#forward(server, client, () => delayMs + this.#replyDelayMs, down))
    })
  }

  /** The address that clients dial instead of the target. */
  get address(): Address {
    const { address, port } = this.#server.address() as AddressInfo
    return { host: address, port }
  }

  /** Silences the open connections, as a NAT does when it forgets them. New connections work. */
  silenceOpenConnections(): void {
    for (const direction of this.#directions) direction.setSilent(true)
  }

  /** Silences the server on the open connections. It still receives their requests. */
  silenceReplies(): void {
    for (const direction of this.#directions) if (this.#replies.has(direction)) direction.setSilent(true)
  }

  /** Adds a delay to the bytes that the server sends from now on, as if it were slow. */
  delayReplies(delayMs: number): void {
    this.#replyDelayMs = delayMs
  }

  /** Silences the open connections and all new ones, as a partition does. */
  cut(): void {
    this.#isCut = true
    this.silenceOpenConnections()
  }

  /** Repairs the link. The withheld bytes arrive late, as they would after a retransmission. */
  restore(): void {
    this.#isCut = false
    for (const direction of this.#directions) direction.setSilent(false)
  }

  /** Closes the open connections, and drops their undelivered bytes. */
  closeOpenConnections(): void {
    for (const direction of this.#directions) direction.destroy()
  }

  close(): void {
    this.#server.close()
    this.closeOpenConnections()
  }

  #forward(
    sender: Socket,
    receiver: Socket,
    delayMs: () => number,
    bottleneck: Bottleneck | null,
  ): Direction {
    const direction = new Direction(sender, receiver, delayMs, bottleneck)
    direction.setSilent(this.#isCut)
    this.#directions.add(direction)
    receiver.once('close', () => {
      direction.destroy()
      this.#directions.delete(direction)
    })
    return direction
  }
}

/** One direction of a link with limited bandwidth. */
class Bottleneck {
  readonly #bytesPerMs: number
  #freeMs = 0

  constructor(bytesPerSecond: number) {
    this.#bytesPerMs = bytesPerSecond / 1_000
  }

  /** Queues `bytes` behind the pieces of other connections, and returns the time at which they have passed. */
  reserve(bytes: number): number {
    this.#freeMs = Math.max(this.#freeMs, performance.now() - CATCH_UP_MS) + bytes / this.#bytesPerMs
    return this.#freeMs
  }
}

/** Bytes in transit, or the sender's FIN (`end`) or RST (`reset`). */
type Segment = {
  readonly dueMs: number
  readonly payload: Uint8Array | 'end' | 'reset'
  /** `dueMs` includes the wait for the bottleneck. */
  readonly isReserved?: boolean
}

/** One direction of one connection. */
class Direction {
  readonly #sender: Socket
  readonly #receiver: Socket
  readonly #bottleneck: Bottleneck | null
  readonly #segments: Segment[] = []
  #queuedBytes = 0
  #isSilent = false
  #timer: NodeJS.Timeout | undefined

  constructor(sender: Socket, receiver: Socket, delayMs: () => number, bottleneck: Bottleneck | null) {
    this.#bottleneck = bottleneck
    this.#sender = sender
    this.#receiver = receiver
    const send = (payload: Segment['payload']): void => {
      if (receiver.destroyed) return
      this.#segments.push({ dueMs: performance.now() + delayMs(), payload })
      if (typeof payload !== 'string') this.#queuedBytes += payload.length
      this.#deliver()
    }
    sender.on('data', (bytes: Uint8Array) => send(bytes))
    sender.on('end', () => send('end')).on('error', () => send('reset'))
    receiver.on('drain', () => this.#deliver())
  }

  setSilent(isSilent: boolean): void {
    this.#isSilent = isSilent
    this.#deliver()
  }

  destroy(): void {
    clearTimeout(this.#timer)
    this.#receiver.destroy()
  }

  #deliver(): void {
    while (!this.#isSilent && this.#timer === undefined && this.#segments.length > 0) {
      const { dueMs, payload, isReserved = false } = this.#segments[0] as Segment
      const waitMs = dueMs - performance.now()
      if (waitMs > 0) {
        this.#timer = setTimeout(() => {
          this.#timer = undefined
          this.#deliver()
        }, Math.ceil(waitMs))
        break
      }
      this.#segments.shift()
      if (payload === 'end') this.#receiver.end()
      else if (payload === 'reset') this.#receiver.destroy()
      else if (this.#bottleneck !== null && !isReserved) {
        const [piece, rest] = [payload.subarray(0, PIECE_BYTES), payload.subarray(PIECE_BYTES)]
        if (rest.length > 0) this.#segments.unshift({ dueMs, payload: rest })
        this.#segments.unshift({
          dueMs: this.#bottleneck.reserve(piece.length),
          payload: piece,
          isReserved: true,
        })
      } else {
        this.#queuedBytes -= payload.length
        this.#receiver.write(payload)
      }
    }
    if (this.#queuedBytes + this.#receiver.writableLength >= WINDOW_BYTES) this.#sender.pause()
    else this.#sender.resume()
  }
}
