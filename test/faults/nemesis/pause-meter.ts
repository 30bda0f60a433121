/**
 * Clients that write sequence numbers throughout a run. They measure the pauses in write availability, and finally
 * check that each write was applied exactly once.
 */
import { GapMeter } from './gap-meter.ts'
import type { Endpoint } from './node-process.ts'
import { checkAll } from './numbered-check.ts'
import { NumberedClient } from './numbered-client.ts'
import { connectResp } from './resp-connection.ts'

/** After this timeout, a client fails over to another node. */
const CALL_MS_MAX = 1_000

export class PauseMeter {
  readonly #clients: readonly NumberedClient[]
  readonly #endpoints: readonly Endpoint[]
  readonly #gap = new GapMeter()

  constructor(endpoints: readonly Endpoint[], seed: number) {
    this.#endpoints = endpoints
    this.#clients = endpoints.map(
      (_endpoint, home) =>
        new NumberedClient({
          name: `s${seed}n${home + 1}`,
          endpoints,
          home,
          connect: connectResp,
          callMsMax: CALL_MS_MAX,
          onAcknowledged: (nowMs) => this.#gap.record(nowMs),
        }),
    )
    for (const client of this.#clients) client.start()
  }

  start(): void {
    for (const client of this.#clients) {
      client.freshKeys()
      client.returnToPreferredNode()
    }
    this.#gap.start(performance.now())
  }

  /** Returns the longest time without an acknowledged write. */
  stop(): number {
    return this.#gap.stop(performance.now())
  }

  get acknowledged(): number {
    return this.#clients.reduce((total, client) => total + client.acknowledged, 0)
  }

  get unknown(): number {
    return this.#clients.reduce((total, client) => total + client.unknown, 0)
  }

  async stopClients(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.stop()))
  }

  /** Returns one message per consistency violation. Call it after `stopClients`. */
  async verify(): Promise<readonly string[]> {
    const { lost, doubled } = await checkAll(this.#clients, this.#endpoints, connectResp)
    return [...this.#clients.flatMap((client) => client.violations), ...lost, ...doubled]
  }
}
