/**
 * Clients that write sequence numbers throughout a run. They measure the pauses in write availability, and finally
 * check that each write was applied exactly once.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { GapMeter } from './gap-meter.ts'
import { HANG_TIMEOUT_MS } from './hang-timeout.ts'
import type { Endpoint } from './node-process.ts'
import { checkAll } from './numbered-check.ts'
import { NumberedClient } from './numbered-client.ts'
import { type Connect, connectResp } from './resp-connection.ts'

export type WriterOptions = {
  readonly clientsPerNode: number
  readonly connect: Connect
  /** After this timeout, a client fails over to another node. */
  readonly callMsMax: number
}

const POLL_MS = 2

export class PauseMeter {
  readonly #clients: readonly NumberedClient[]
  readonly #endpoints: readonly Endpoint[]
  readonly #gap = new GapMeter()

  constructor(endpoints: readonly Endpoint[], seed: number, options: WriterOptions) {
    this.#endpoints = endpoints
    this.#clients = Array.from(
      { length: endpoints.length * options.clientsPerNode },
      (_, at) =>
        new NumberedClient({
          name: `s${seed}n${at + 1}`,
          endpoints,
          home: at % endpoints.length,
          connect: options.connect,
          callMsMax: options.callMsMax,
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

  /** Waits for two acknowledgements per client, because the first may belong to an earlier write. */
  async untilAllWrite(): Promise<void> {
    const endMs = performance.now() + HANG_TIMEOUT_MS
    for (const [client, before] of this.#clients.map((each) => [each, each.acknowledged] as const))
      while (client.acknowledged < before + 2) {
        if (performance.now() > endMs)
          throw new Error(`${client.name} could not write for ${HANG_TIMEOUT_MS} ms`)
        await sleep(POLL_MS)
      }
  }

  /** Returns a counter of the errors and unknown outcomes, from now on, of the clients that do not use this endpoint. */
  watchClientsOfOthers(endpoint: number): () => number {
    const others = this.#clients.filter((client) => client.at !== endpoint)
    const count = (): number =>
      others.flatMap((client) => [client.unknown, ...client.errors.values()]).reduce((sum, n) => sum + n, 0)
    const before = count()
    return () => count() - before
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
    if (this.acknowledged === 0) return ['no write was acknowledged, so the run is inconclusive']
    return [
      ...this.#clients.flatMap((client) => client.violations),
      ...lost.map((line) => `lost: ${line}`),
      ...doubled.map((line) => `doubled: ${line}`),
    ]
  }
}
