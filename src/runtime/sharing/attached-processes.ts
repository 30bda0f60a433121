/**
 * The processes that share a node's data directory. Any of them can become the owner, so the cluster version must not rise
 * above what all of them can run.
 *
 * Failure model: a new owner learns of a process only when it reconnects, so it misses one that stalls for all of `ATTACH_MS`.
 */
import { once } from 'node:events'
import { createServer, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { CLUSTER_VERSION_MAX, CLUSTER_VERSION_MIN } from '../../base/format-versions.ts'
import type { Logger } from '../../env/logger.ts'
import type { UpgradeStatus } from '../../server/control/upgrade/upgrade-status.ts'
import type { Greeting } from './local-sockets.ts'

const ATTACH_MS = 2_000
const RAISE_TIMEOUT_MS = 3_000
const RAISE_POLL_MS = 20
/** Assumed for a process that has announced no version, as releases before 0.7 do. It holds the current version. */
const UNKNOWN_VERSION = 1

export class AttachedProcesses {
  /** The newest cluster version of each connection. */
  readonly #versions = new Map<Socket, number>()
  /** False before the processes have had time to connect, and after the node has disconnected them. */
  #isComplete = false
  readonly #admitted = Promise.withResolvers<Greeting>()

  /** The cluster version must not rise above this. `refuseOlderProcesses` guards the rise to `CLUSTER_VERSION_MIN`. */
  get version(): number {
    return this.#isComplete ? Math.min(CLUSTER_VERSION_MAX, ...this.#versions.values()) : CLUSTER_VERSION_MIN
  }

  /** Resolves with the function that closes the listener and its connections. */
  async listen(path: string, onError: (error: Error) => void): Promise<() => void> {
    const server = createServer((socket) => {
      this.#versions.set(socket, UNKNOWN_VERSION)
      // A process that exits may reset its connection.
      socket.on('error', () => socket.destroy()).on('close', () => this.#versions.delete(socket))
      socket.once('data', (line) => this.#versions.set(socket, Number(String(line)) || UNKNOWN_VERSION))
      const greet = (): void =>
        void this.#admitted.promise.then((greeting) => socket.write(`${JSON.stringify(greeting)}\n`))
      // The greeting has the password. Every user can read from a named pipe, but only its owner and administrators can write.
      if (process.platform === 'win32') socket.once('data', greet)
      else greet()
    })
    await once(server.listen(path), 'listening')
    server.on('error', onError)
    return () => {
      this.#isComplete = false
      server.close()
      for (const socket of this.#versions.keys()) socket.destroy()
    }
  }

  /** Waits until the processes have had time to connect. */
  async gather(): Promise<void> {
    await sleep(ATTACH_MS)
    this.#isComplete = true
  }

  /** Starts to greet. If the version can rise, it first waits for that, so that the first calls can use the new features. */
  async admit(greeting: Greeting, status: () => UpgradeStatus, logger: Logger): Promise<void> {
    const isBelow = (version: number): boolean => {
      const { clusterVersion, hold } = status()
      return clusterVersion < Math.min(version, hold ?? version)
    }
    if (isBelow(CLUSTER_VERSION_MAX)) await this.gather()
    this.#isComplete = true
    const endMs = performance.now() + RAISE_TIMEOUT_MS
    while (isBelow(this.version) && performance.now() < endMs) await sleep(RAISE_POLL_MS)
    if (isBelow(CLUSTER_VERSION_MAX) && this.version < CLUSTER_VERSION_MAX)
      logger.warning(
        'a process of an older release shares the database; the cluster version rises when it exits',
        { clusterVersion: status().clusterVersion },
      )
    this.#admitted.resolve(greeting)
  }
}
