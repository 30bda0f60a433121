/**
 * Writes log lines to a file descriptor in the background.
 *
 * Failure model: lines that cannot be written, or that overflow the queue, are dropped and counted. Nothing here throws,
 * and retries on the event loop are bounded.
 */
import { Buffer } from 'node:buffer'
import { write, writeSync } from 'node:fs'
import { ownBytes } from '../../base/own-bytes.ts'

const QUEUE_BYTES_MAX = 16 * 1024 * 1024
const RETRY_MS = 20
/** How long `flushSync` waits for the reader of a full pipe. */
const FLUSH_TIMEOUT_MS = 500
const NEWLINE = 0x0a

/** Sinks with unwritten lines; they are flushed when the process exits. */
const busySinks = new Set<LogSink>()
let droppedTotal = 0

/** The number of log lines dropped by all loggers of this thread. */
export function droppedLogLines(): number {
  return droppedTotal
}

export class LogSink {
  readonly #descriptor: number
  readonly #onRecovered: (droppedLines: number) => void
  #queue: Buffer[] = []
  #queuedBytes = 0
  #unreported = 0
  /** The last byte written was not a newline. */
  #isMidLine = false
  /** The rest of a partly written line was dropped, so the next line must start with a newline. */
  #isTorn = false

  /** `onRecovered` is called when the queue has drained after lines were dropped. */
  constructor(descriptor: number, onRecovered: (droppedLines: number) => void) {
    this.#descriptor = descriptor
    this.#onRecovered = onRecovered
  }

  write(line: string): void {
    const bytes = Buffer.from(line)
    if (this.#queuedBytes + bytes.length > QUEUE_BYTES_MAX) return this.#countDropped(bytes)
    this.#queue.push(ownBytes(bytes))
    this.#queuedBytes += bytes.length
    if (busySinks.has(this)) return
    if (busySinks.size === 0) process.on('exit', flushAll)
    busySinks.add(this)
    this.#writeNext()
  }

  /** Does not wait for a background write that is in progress. */
  flushSync(): void {
    const deadlineMs = performance.now() + FLUSH_TIMEOUT_MS
    while (this.#queue.length > 0) {
      const bytes = this.#take()
      try {
        this.#advance(bytes, writeSync(this.#descriptor, bytes))
      } catch (error) {
        if (!isPipeFull(error) || performance.now() >= deadlineMs) return this.#drop(bytes)
        this.#advance(bytes, 0)
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_MS)
      }
    }
  }

  #writeNext(): void {
    if (this.#queue.length === 0) {
      busySinks.delete(this)
      if (busySinks.size === 0) process.off('exit', flushAll)
      return
    }
    const bytes = this.#take()
    write(this.#descriptor, bytes, (error, written) => {
      if (isPipeFull(error)) {
        this.#advance(bytes, 0)
        setTimeout(() => this.#writeNext(), RETRY_MS).unref()
        return
      }
      if (error === null) this.#advance(bytes, written)
      else this.#drop(bytes)
      if (error === null && this.#queue.length === 0 && this.#unreported > 0) {
        this.#onRecovered(this.#unreported)
        this.#unreported = 0
      }
      this.#writeNext()
    })
  }

  /**
   * Dequeues up to 256 lines as one buffer. A large buffer, such as the remainder of a partial write, is returned without
   * copying.
   */
  #take(): Buffer {
    if (this.#isTorn) return Buffer.of(NEWLINE)
    const [first] = this.#queue
    const bytes =
      first !== undefined && first.length > Buffer.poolSize
        ? (this.#queue.shift() as Buffer)
        : Buffer.concat(this.#queue.splice(0, 256))
    this.#queuedBytes -= bytes.length
    return bytes
  }

  #advance(bytes: Buffer, written: number): void {
    this.#isTorn = false
    if (written > 0) this.#isMidLine = bytes[written - 1] !== NEWLINE
    if (written === bytes.length) return
    this.#queue.unshift(bytes.subarray(written))
    this.#queuedBytes += bytes.length - written
  }

  /** Drops the failed write and everything queued behind it. */
  #drop(bytes: Buffer): void {
    if (!this.#isTorn) this.#countDropped(bytes)
    for (const queued of this.#queue) this.#countDropped(queued)
    this.#queue = []
    this.#queuedBytes = 0
    this.#isTorn = this.#isMidLine
  }

  #countDropped(bytes: Buffer): void {
    for (let at = bytes.indexOf(NEWLINE); at >= 0; at = bytes.indexOf(NEWLINE, at + 1)) {
      this.#unreported += 1
      droppedTotal += 1
    }
  }
}

function flushAll(): void {
  for (const sink of busySinks) sink.flushSync()
}

function isPipeFull(error: unknown): boolean {
  return (error as NodeJS.ErrnoException | null)?.code === 'EAGAIN'
}
