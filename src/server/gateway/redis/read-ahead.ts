/**
 * Pauses and resumes a client's socket without deadlocking a client that writes a whole pipeline before it reads (redis-py).
 *
 * Such a client blocks in its write while the node waits for it to read. Once the replies have stalled, the node therefore
 * resumes reading and buffers the requests without executing them. It stops under memory pressure, because the client may
 * only be slow.
 *
 * Failure model: after `DEADLOCK_MS` the node resumes reading regardless, so a pipeline beyond the memory budget gets an
 * error instead of hanging.
 */
import type { Clock, Timer } from '../../../env/clock.ts'
import type { Connection } from '../../../env/network.ts'

const POLL_MS = 100
const DEADLOCK_MS = 30_000

type Socket = Pick<Connection, 'pause' | 'resume' | 'bufferedBytes' | 'limits'>

export class ReadAhead {
  readonly #socket: Socket
  readonly #clock: Clock
  #isPaused = false
  #isStopped = false
  #timer: Timer | null = null
  /** The socket's unsent bytes at the last poll, and for how long they have not changed. */
  #unsentBytes = 0
  #stalledMs = 0

  constructor(socket: Socket, clock: Clock) {
    this.#socket = socket
    this.#clock = clock
  }

  /** Whether the connection executes no further requests for now. */
  setPaused(isPaused: boolean): void {
    this.#isPaused = isPaused
    this.#stalledMs = 0
    this.#apply()
    if (isPaused) this.#schedulePoll()
  }

  /** Call after each chunk of input. */
  onData(): void {
    if (this.#stalledMs > 0) this.#apply()
  }

  /** The socket is never read again. */
  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#socket.pause()
  }

  #apply(): void {
    const hasMemory = this.#stalledMs > 0 && this.#socket.limits?.isUnderMemoryPressure !== true
    const reads = !this.#isPaused || hasMemory || this.#stalledMs >= DEADLOCK_MS
    if (reads && !this.#isStopped) this.#socket.resume()
    else this.#socket.pause()
  }

  #schedulePoll(): void {
    if (this.#timer !== null || this.#isStopped) return
    this.#timer = this.#clock.setTimer(POLL_MS, () => {
      this.#timer = null
      if (!this.#isPaused) return
      const unsentBytes = this.#socket.bufferedBytes
      const isStalled = unsentBytes > 0 && unsentBytes === this.#unsentBytes
      const wasStalled = this.#stalledMs > 0
      this.#stalledMs = isStalled ? this.#stalledMs + POLL_MS : 0
      this.#unsentBytes = unsentBytes
      if (isStalled || wasStalled) this.#apply()
      this.#schedulePoll()
    })
  }
}
