/**
 * The age of a row is measured in the node's logical time: the wall time plus an offset, which the node's thread adjusts when the
 * wall clock steps (replica/transport/logical-clock.ts). A direct read bypasses that thread, so the node publishes its offset here.
 *
 * The node notices a step only at its next reading. It therefore also publishes how far logical time is ahead of the host's monotonic
 * time. If the wall clock and the offset no longer add up to that, the clock has stepped, and only the node can say what time it is.
 */

/** Well below the smallest step that changes the offset, and well above the drift after which the node publishes again. */
const TOLERANCE_MS = 1_000
const [OFFSET, ORIGIN] = [0, 1]

/** Unlike `performance.now`, it has the same origin in every thread by definition. */
const hostMonotonicMs = (): number => Number(process.hrtime.bigint()) / 1e6

/** The node's thread and the views' thread each have an instance on the same buffer. */
export class SharedClock {
  readonly buffer: SharedArrayBuffer
  readonly #words: BigInt64Array
  readonly #monotonicMs: () => number

  constructor(
    buffer: SharedArrayBuffer = new SharedArrayBuffer(2 * BigInt64Array.BYTES_PER_ELEMENT),
    monotonicMs: () => number = hostMonotonicMs,
  ) {
    this.buffer = buffer
    this.#words = new BigInt64Array(buffer)
    this.#monotonicMs = monotonicMs
  }

  /** For the node. A reader that sees only one of the two stores finds that they do not add up. */
  publish(logicalMs: number, offsetMs: number): void {
    Atomics.store(this.#words, OFFSET, BigInt(Math.round(offsetMs)))
    Atomics.store(this.#words, ORIGIN, BigInt(Math.round(logicalMs - this.#monotonicMs())))
  }

  /** The offset that the node would add to the current `wallMs`. Null if the node has yet to publish it. */
  offsetAt(wallMs: number): number | null {
    const offsetMs = Number(Atomics.load(this.#words, OFFSET))
    const expectedMs = Number(Atomics.load(this.#words, ORIGIN)) + this.#monotonicMs()
    return Math.abs(wallMs + offsetMs - expectedMs) <= TOLERANCE_MS ? offsetMs : null
  }
}
