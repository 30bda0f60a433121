/** CLIENT PAUSE: holds connections until the pause ends. */

export type PauseMode = 'write' | 'all'

export class ClientPause {
  #untilMs = 0
  #mode: PauseMode = 'write'
  readonly #waiting = new Set<() => void>()

  /** A new pause never shortens or weakens an active one. */
  begin(nowMs: number, untilMs: number, mode: PauseMode): void {
    const isPaused = nowMs < this.#untilMs
    if (!isPaused || mode === 'all') this.#mode = mode
    this.#untilMs = isPaused ? Math.max(this.#untilMs, untilMs) : untilMs
  }

  holds(nowMs: number, isWrite: boolean): boolean {
    return nowMs < this.#untilMs && (isWrite || this.#mode === 'all')
  }

  /** `run` is called once, when the pause is over. */
  wait(run: () => void): void {
    this.#waiting.add(run)
  }

  /** The time at which the pause ends; 0 if there is no pause. */
  get untilMs(): number {
    return this.#untilMs
  }

  end(): void {
    this.#untilMs = 0
    const waiting = [...this.#waiting]
    this.#waiting.clear()
    for (const run of waiting) run()
  }
}
