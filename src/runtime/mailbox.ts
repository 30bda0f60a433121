/**
 * Hands messages to the views' worker without its port.
 *
 * A message on a port is cloned, wakes the receiver's event loop and is dispatched as an event, which costs more than a short read.
 * So a worker that has just answered a read blocks here for a moment. If the next message comes in that time, the sender writes it
 * to shared memory and wakes the worker directly. Every other message takes the port.
 *
 * Both sides number all messages, and the worker announces the number that it waits for. The sender uses the mailbox only for
 * that message, so none can overtake one that is still in the port.
 */
import { Buffer } from 'node:buffer'
import { Decoder, Encoder } from '../api/wire/value-codec.ts'

/** The shared words. `STATE` is `CLOSED`, `FULL` or the number of the awaited message. `IN_PORT` counts the port's messages. */
const [STATE, IN_PORT] = [0, 1]
const [CLOSED, FULL] = [0, -1]
const NUMBER_MAX = 2 ** 30
const HEADER_BYTES = 8
const BYTES = 128 * 1024
/** The frequent property names, which take one byte each. */
const NAMES = ['call', 'shard', 'sequence', 'record']

/** Each of the two threads has an instance on the same buffer. */
export class Mailbox<Message> {
  readonly buffer: SharedArrayBuffer
  readonly #words: Int32Array
  readonly #encoder: Encoder
  readonly #decoder: Decoder
  /** The number of the next message that this side sends or receives. */
  #next = 1

  constructor(buffer: SharedArrayBuffer = new SharedArrayBuffer(BYTES)) {
    this.buffer = buffer
    this.#words = new Int32Array(buffer, 0, 2)
    this.#encoder = new Encoder(Buffer.from(buffer), NAMES)
    this.#decoder = new Decoder(Buffer.from(buffer), { names: NAMES })
  }

  /** For the sender: delivers the message if the worker waits for it. If this returns false, the message must take the port. */
  offer(message: Message): boolean {
    const words = this.#words
    if (Atomics.load(words, STATE) !== this.#next) return false
    if (this.#encoder.encodeAt(message, HEADER_BYTES, BYTES) === null) return false
    // The wait may have timed out during the encoding.
    if (Atomics.compareExchange(words, STATE, this.#next, FULL) !== this.#next) return false
    Atomics.notify(words, STATE)
    this.#advance()
    return true
  }

  /** For the sender: call after a message has taken the port. It returns a waiting worker to its event loop. */
  onPosted(): void {
    const words = this.#words
    Atomics.add(words, IN_PORT, 1)
    if (Atomics.compareExchange(words, STATE, this.#next, CLOSED) === this.#next) Atomics.notify(words, STATE)
    this.#advance()
  }

  /** For the worker: call for each message from the port. */
  onReceived(): void {
    Atomics.sub(this.#words, IN_PORT, 1)
    this.#advance()
  }

  /** For the worker: blocks until the next message. Null after the timeout, or if that message is in the port. */
  take(timeoutMs: number): Message | null {
    const words = this.#words
    Atomics.store(words, STATE, this.#next)
    // The count is negative if the worker has received a message before the sender has called `onPosted`.
    if (Atomics.load(words, IN_PORT) <= 0) Atomics.wait(words, STATE, this.#next, timeoutMs)
    if (Atomics.exchange(words, STATE, CLOSED) !== FULL) return null
    this.#advance()
    return this.#decoder.decodeAt(HEADER_BYTES) as Message
  }

  #advance(): void {
    this.#next = (this.#next % NUMBER_MAX) + 1
  }
}
