/**
 * An application that uses the ioredis cluster client as documented. It records the errors that reach it, missing
 * values and latencies.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from 'ioredis'
import type { Endpoint } from '../node-process.ts'

const KEYS = 500
const PAUSE_MS = 2
const REFRESH_MS = 5_000
const LAST_ANSWER_MS_MAX = 15_000
const VALUE = 'x'.repeat(100)

export class ClusterAwareClient {
  readonly #name: string
  readonly #cluster: Cluster
  readonly #written = new Map<string, string>()
  readonly findings: string[] = []
  answered = 0
  /** The highest latency of the whole run. */
  longestMs = 0
  #tookMs: number[] = []
  #isStopping = false
  readonly #running: Promise<void>

  constructor(name: string, endpoints: readonly Endpoint[]) {
    this.#name = name
    // The client gets no redirects, so it discovers new nodes only by refreshing its slots (docs/operations/scaling.md).
    this.#cluster = new Cluster([...endpoints], { slotsRefreshInterval: REFRESH_MS })
    // Ignore the errors of single connections; only the results of commands matter.
    this.#cluster.on('error', () => undefined)
    this.#running = this.#run()
  }

  /** Returns the latencies since the last call, in milliseconds and in ascending order. */
  takeLatencies(): readonly number[] {
    const times = this.#tookMs.sort((left, right) => left - right)
    this.#tookMs = []
    return times
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    const isFinished = await Promise.race([this.#running.then(() => true), sleep(LAST_ANSWER_MS_MAX, false)])
    if (!isFinished)
      this.findings.push(`${this.#name}: the last request got no reply within ${LAST_ANSWER_MS_MAX} ms`)
    this.#cluster.disconnect()
  }

  async #run(): Promise<void> {
    for (let number = 0; !this.#isStopping; number++) {
      const key = `${this.#name}:${number % KEYS}`
      try {
        // The write must be idempotent, because the client resends it if the connection breaks.
        const value = `${number}${VALUE}`
        await this.#timed(() => this.#cluster.set(key, value))
        this.#written.set(key, value)
        const other = `${this.#name}:${(number * 7) % KEYS}`
        const found = await this.#timed(() => this.#cluster.get(other))
        if (found !== (this.#written.get(other) ?? null))
          this.findings.push(`${other} does not hold the value that was written`)
      } catch (error) {
        this.findings.push(`${this.#name}: an error reached the application: ${String(error)}`)
        // The outcome of the write is unknown, so stop checking this key.
        this.#written.delete(key)
        if (this.#isStopping) return
      }
      await sleep(PAUSE_MS)
    }
  }

  async #timed<Answer>(ask: () => Promise<Answer>): Promise<Answer> {
    const startedAtMs = performance.now()
    const answer = await ask()
    const tookMs = performance.now() - startedAtMs
    this.#tookMs.push(tookMs)
    this.longestMs = Math.max(this.longestMs, tookMs)
    this.answered += 1
    return answer
  }
}
