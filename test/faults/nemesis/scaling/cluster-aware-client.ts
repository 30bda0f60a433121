/**
 * An application that uses ioredis' cluster client as its documentation shows, and counts what it notices: errors that the
 * client could not hide, values that are not there, and how long it waited.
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
  /** For one answer, in all the time. */
  longestMs = 0
  #tookMs: number[] = []
  #isStopping = false
  readonly #running: Promise<void>

  constructor(name: string, endpoints: readonly Endpoint[]) {
    this.#name = name
    // Nobody redirects it, so it hears of new nodes only when it asks (docs/operations/growing.md).
    this.#cluster = new Cluster([...endpoints], { slotsRefreshInterval: REFRESH_MS })
    // Of single connections; what matters is what is answered.
    this.#cluster.on('error', () => undefined)
    this.#running = this.#run()
  }

  /** How long answers took since the last call, in milliseconds, ascending. */
  takeTimes(): readonly number[] {
    const times = this.#tookMs.sort((left, right) => left - right)
    this.#tookMs = []
    return times
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    const isOver = await Promise.race([this.#running.then(() => true), sleep(LAST_ANSWER_MS_MAX, false)])
    if (!isOver) this.findings.push(`${this.#name}: no answer for ${LAST_ANSWER_MS_MAX} ms at the end`)
    this.#cluster.disconnect()
  }

  async #run(): Promise<void> {
    for (let number = 0; !this.#isStopping; number++) {
      const key = `${this.#name}:${number % KEYS}`
      try {
        // Repeated by the client if its connection breaks: that must do no harm.
        const value = `${number}${VALUE}`
        await this.#timed(() => this.#cluster.set(key, value))
        this.#written.set(key, value)
        const other = `${this.#name}:${(number * 7) % KEYS}`
        const found = await this.#timed(() => this.#cluster.get(other))
        if (found !== (this.#written.get(other) ?? null))
          this.findings.push(`${other} is not what was written`)
      } catch (error) {
        this.findings.push(`${this.#name}: the client could not hide: ${String(error)}`)
        // Whether it was written is not known.
        this.#written.delete(key)
        if (this.#isStopping) return
      }
      await sleep(PAUSE_MS)
    }
  }

  async #timed<Answer>(ask: () => Promise<Answer>): Promise<Answer> {
    const beganMs = performance.now()
    const answer = await ask()
    const tookMs = performance.now() - beganMs
    this.#tookMs.push(tookMs)
    this.longestMs = Math.max(this.longestMs, tookMs)
    this.answered += 1
    return answer
  }
}
