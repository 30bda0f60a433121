/**
 * A message on a port is cloned, wakes the receiver's event loop and is dispatched as an event, which costs more than a
 * short read. So the views' worker blocks here for a moment after it has answered a single read. If another comes in
 * that time, the node stores the number of its slot (read-slots.ts) and wakes the worker directly. Every other message
 * takes the port.
 *
 * A read must not overtake a write that is still in the port. Both sides therefore number all messages, the worker
 * announces the number that it waits for, and the node uses the mailbox only for that message.
 */

/**
 * The shared words. `STATE` is `CLOSED`, the number of the awaited message, or the bitwise complement of a delivered slot.
 * `IN_PORT` counts the messages in the port.
 */
const [STATE, IN_PORT] = [0, 1]
const CLOSED = 0
const NUMBER_MAX = 2 ** 30

/** The node and the worker each have an instance on the same buffer. */
export class Mailbox {
  readonly buffer: SharedArrayBuffer
  readonly #words: Int32Array
  /** The number of the next message that this side sends or receives. */
  #next = 1

  constructor(buffer: SharedArrayBuffer = new SharedArrayBuffer(2 * Int32Array.BYTES_PER_ELEMENT)) {
    this.buffer = buffer
    this.#words = new Int32Array(buffer)
  }

  /** For the node: delivers a read if the worker waits for it. If this returns false, the read must take the port. */
  offer(slot: number): boolean {
    if (Atomics.compareExchange(this.#words, STATE, this.#next, ~slot) !== this.#next) return false
    Atomics.notify(this.#words, STATE)
    this.#advance()
    return true
  }

  /** For the node: call after a message has taken the port. It returns a waiting worker to its event loop. */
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

  /** For the worker: blocks until the next read, and returns its slot. Null after the timeout, or if the port has a message. */
  take(timeoutMs: number): number | null {
    const words = this.#words
    Atomics.store(words, STATE, this.#next)
    // The count is negative if the worker has received a message before the node has called `onPosted`.
    if (Atomics.load(words, IN_PORT) <= 0) Atomics.wait(words, STATE, this.#next, timeoutMs)
    const state = Atomics.exchange(words, STATE, CLOSED)
    if (state >= 0) return null
    this.#advance()
    return ~state
  }

  #advance(): void {
    this.#next = (this.#next % NUMBER_MAX) + 1
  }
}
