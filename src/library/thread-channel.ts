/**
 * Ordered messages between two threads. A small message of plain data is encoded into a ring buffer in shared memory, and the
 * port only wakes the receiver, once for all that it has not read. Structured cloning and an event for each message took a fifth
 * of the CPU time of small reads. Any other message, or one that finds the ring full, is cloned through the port: as its
 * encoded bytes, if cloning would refuse what the ring accepts.
 *
 *   port     the sender's ring buffer; then null to wake the receiver, or a cloned message, which follows its `id` if it has one
 *   ring     i32 × 3: write offset, read offset, wake-up flag; frames
 *   frame    i32: the number of messages that were cloned before it; a value (state/tables/values/value-codec.ts)
 *
 * Failure model: a frame is published only when it is complete, so a sender that dies leaves no partial message.
 * A cloned message that the receiver cannot deserialize is lost, and its `id` is reported.
 */
import { Buffer } from 'node:buffer'
import { isSharedArrayBuffer, isUint8Array } from 'node:util/types'
import { needsCodec } from '../api/wire/clone-limits.ts'
import { Decoder, decodeValue, Encoder, encodeValue } from '../state/tables/values/value-codec.ts'

const [WRITTEN, READ, IS_WAKING] = [0, 1, 2]
const STATE_BYTES = 16
/** Frames start below this offset. The last one extends beyond it, so no frame wraps around. */
const RING_BYTES = 512 * 1024
/** Enough for a batch of reads that return a page of rows each. */
const FRAME_BYTES_MAX = 256 * 1024
const FRAME_HEADER_BYTES = 4
/** After this many messages the receiver lets its event loop run, as a port does. */
const TURN_MESSAGES_MAX = 1_000

type NextTurn = (run: () => void) => void
type Receiver = {
  /** Delivers the messages that are still in the ring. Call it when the sender has exited. */
  drain(): void
  onUnreadable: (id: number, error: Error) => void
}
type Port = {
  postMessage(message: unknown): void
  on(event: 'message' | 'messageerror', listener: (message: unknown) => void): unknown
}

export class MessageSender<Message extends object> {
  readonly #port: Port
  readonly #state: Int32Array
  readonly #encoder: Encoder
  #clonedCount = 0
  /**
   * Detects reentry: a getter in the message that is being encoded may send another message, which must then use the
   * port.
   */
  #isEncoding = false

  constructor(port: Port) {
    const ring = new SharedArrayBuffer(STATE_BYTES + RING_BYTES + FRAME_BYTES_MAX)
    this.#port = port
    this.#state = new Int32Array(ring, 0, 3)
    this.#encoder = new Encoder(Buffer.from(ring, STATE_BYTES))
    port.postMessage(ring)
  }

  /** Copies the message before it returns. Throws if it cannot be cloned, or if `beforeClone` does. */
  send(message: Message, beforeClone?: () => void): void {
    if (!this.#append(message)) {
      beforeClone?.()
      if ('id' in message) this.#port.postMessage(Number(message.id))
      this.#port.postMessage(needsCodec(message) ? encodeValue(message) : message)
      this.#clonedCount = (this.#clonedCount + 1) | 0
    } else if (Atomics.exchange(this.#state, IS_WAKING, 1) === 0) this.#port.postMessage(null)
  }

  #append(message: Message): boolean {
    const start = this.#state[WRITTEN] as number
    const freeBytes = (Atomics.load(this.#state, READ) - start - 1 + RING_BYTES) % RING_BYTES
    if (freeBytes < FRAME_BYTES_MAX || this.#isEncoding) return false
    this.#isEncoding = true
    const end = this.#encoder.encodeAt(message, start + FRAME_HEADER_BYTES, start + FRAME_BYTES_MAX)
    this.#isEncoding = false
    if (end === null) return false
    this.#encoder.bytes.writeInt32LE(this.#clonedCount, start)
    Atomics.store(this.#state, WRITTEN, end < RING_BYTES ? end : 0)
    return true
  }
}

/**
 * Calls `onMessage` for each message, in order. Unlike a port, it runs no microtasks between messages that arrive
 * together. `nextTurn` lets the event loop run during a stream of messages. The application's thread omits it, because
 * its timers may be fake.
 */
export function receiveMessages<Message extends object>(
  port: Port,
  onMessage: (message: Message) => void,
  nextTurn: NextTurn = (run) => run(),
): Receiver {
  return new MessageReceiver(port, onMessage, nextTurn)
}

class MessageReceiver<Message extends object> {
  onUnreadable: Receiver['onUnreadable'] = () => {}
  readonly #onMessage: (message: Message) => void
  readonly #nextTurn: NextTurn
  #state: Int32Array = new Int32Array(3)
  #bytes: Buffer = Buffer.alloc(0)
  #decoder = new Decoder(this.#bytes)
  #clonedCount = 0
  #nextClonedId: number | null = null
  #turnMessages = 0

  constructor(port: Port, onMessage: (message: Message) => void, nextTurn: NextTurn) {
    this.#nextTurn = nextTurn
    this.#onMessage = onMessage
    port.on('message', (message) => {
      if (message === null) this.#wake()
      else if (typeof message === 'number') this.#nextClonedId = message
      else if (isSharedArrayBuffer(message)) {
        this.#state = new Int32Array(message, 0, 3)
        this.#bytes = Buffer.from(message, STATE_BYTES)
        this.#decoder = new Decoder(this.#bytes)
      } else this.#receiveCloned(() => this.#deliver(fromPort(message) as Message))
    })
    port.on('messageerror', (error) =>
      this.#receiveCloned(() => {
        if (this.#nextClonedId !== null) this.onUnreadable(this.#nextClonedId, error as Error)
      }),
    )
  }

  #receiveCloned(handle: () => void): void {
    this.drain()
    this.#clonedCount = (this.#clonedCount + 1) | 0
    handle()
    this.#nextClonedId = null
    this.drain()
  }

  /** Delivers the frames that precede the next cloned message. */
  drain(): void {
    const end = Atomics.load(this.#state, WRITTEN)
    let at = this.#state[READ] as number
    while (at !== end && this.#bytes.readInt32LE(at) === this.#clonedCount) {
      const message = this.#decoder.decodeAt(at + FRAME_HEADER_BYTES) as Message
      at = this.#decoder.at < RING_BYTES ? this.#decoder.at : 0
      Atomics.store(this.#state, READ, at)
      this.#deliver(message)
    }
  }

  #deliver(message: Message): void {
    this.#turnMessages += 1
    try {
      this.#onMessage(message)
    } catch (error) {
      // Raise an uncaught exception, as a port does, without losing the next messages.
      process.nextTick(() => {
        throw error
      })
    }
  }

  #wake(): void {
    if (this.#turnMessages >= TURN_MESSAGES_MAX) {
      this.#turnMessages = 0
      this.#nextTurn(() => this.#wake())
      return
    }
    // Clear the flag before reading the write offset, so that any later frame sends another wake-up.
    Atomics.store(this.#state, IS_WAKING, 0)
    this.drain()
  }
}

function fromPort(message: unknown): unknown {
  return isUint8Array(message)
    ? decodeValue(Buffer.from(message.buffer, message.byteOffset, message.length))
    : message
}
