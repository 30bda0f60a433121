/**
 * Starts and stops the node of an embedded database. With `restore-on-corruption`, it replaces a corrupt node once, by one that is
 * restored from a backup, and the application keeps its handles.
 *
 * Failure model: if the replacement does not start, the database fails as after any fatal error.
 */

import type { Endpoints } from '../../api/api.ts'
import { type StorageError, toStorageError } from '../../base/errors/errors.ts'
import { HOLDFAST_VERSION } from '../../base/version.ts'
import type { Logger } from '../../env/logger.ts'
import { hideFromGit } from '../../runtime/data-directory.ts'
import type { ResolvedOptions } from '../../runtime/options/resolved-options.ts'
import { AttachedProcesses } from '../../runtime/sharing/attached-processes.ts'
import { refuseOlderProcesses } from '../../runtime/sharing/listen-locally.ts'
import { type Runtime, startRuntime } from '../../runtime/start-runtime.ts'
import { isCorruption } from '../../server/backup/service/sole-corruption.ts'
import type { RunningNode } from '../../server/node/node-options.ts'
import { comparable, type NodeOptions } from '../open-options.ts'
import { resolveEmbeddedOptions } from './embedded-options.ts'

export type NodeEvents = {
  /** Called for the first node, and again for its replacement. */
  readonly onStarted: (node: RunningNode) => void
  /** The node is corrupt. It can execute no calls until `replaced` resolves, which it also does after `onFailed`. */
  readonly onReplacing: (corruption: StorageError, replaced: Promise<void>) => void
  readonly onFailed: (error: unknown) => void
}

export class EmbeddedNode {
  readonly #options: NodeOptions
  readonly #resolved: ResolvedOptions
  readonly #logger: Logger
  readonly #events: NodeEvents
  #runtime: Runtime | null = null
  #stopping: Promise<void> | undefined
  /** A thread restores at most once, because a failing disk would otherwise lose writes repeatedly. */
  #mayRestore: boolean
  #isVacated = false

  constructor(options: NodeOptions, createLogger: (resolved: ResolvedOptions) => Logger, events: NodeEvents) {
    this.#options = options
    this.#resolved = resolveEmbeddedOptions(options).resolved
    this.#logger = createLogger(this.#resolved)
    this.#events = events
    this.#mayRestore = this.#resolved.values['restore-on-corruption']
  }

  get runtime(): Runtime | null {
    return this.#runtime
  }

  /** Whether corruption would still replace the node. */
  get mayRestore(): boolean {
    return this.#mayRestore
  }

  async start(): Promise<Endpoints> {
    try {
      return await this.#launch()
    } catch (thrown) {
      const corruption = this.#restorable(thrown)
      if (corruption === null) throw thrown
      await this.#restore(corruption)
      return this.#launch()
    }
  }

  async stop(): Promise<void> {
    this.#stopping ??= this.#runtime?.stop()
    await this.#stopping
  }

  /** Stops the node, and reports no later failure, because another node will use the thread. */
  async vacate(): Promise<void> {
    await this.stop()
    this.#isVacated = true
  }

  async #launch(ports: NodeOptions['listen'] = {}): Promise<Endpoints> {
    const [options, logger] = [this.#options, this.#logger]
    const { resolved, listeners } = resolveEmbeddedOptions({
      ...options,
      listen: { ...options.listen, ...ports },
    })
    const attached = options.shared === true ? new AttachedProcesses() : undefined
    const runtime = await startRuntime(resolved, {
      processId: process.pid,
      logger,
      isPretty: true,
      listeners,
      isTemporary: options.isTemporary === true,
      isRestart: options.isRestart === true,
      failsOnCorruption: this.#mayRestore,
      versionLimit: attached && (() => attached.version),
      onOldVersion: attached && ((version, directory) => refuseOlderProcesses(version, directory, logger)),
    })
    this.#runtime = runtime
    const { node } = runtime
    const { redis, milvus, http } = runtime.endpoints
    const endpoints = { redis: listeners.redis ? redis : null, milvus, http: listeners.http ? http : null }
    const isCurrent = (): boolean => !this.#isVacated && this.#runtime === runtime
    // Close the ports and release the directory, wherever it is now. `close()` reports a failure of this stop.
    void runtime.fence.lost.then(() => Promise.allSettled(isCurrent() ? [this.stop()] : []))
    const owner = { nodeId: node.nodeId, pid: process.pid, version: HOLDFAST_VERSION }
    this.#events.onStarted(node)
    if (options.isTemporary !== true) await hideFromGit(options.dataDir, logger)
    if (attached) await runtime.share({ ...owner, endpoints, options: comparable(options) }, attached)
    void node.failed.then((error) => isCurrent() && this.#onFailure(error, endpoints))
    return endpoints
  }

  #onFailure(error: Error, endpoints: Endpoints): void {
    const corruption = this.#stopping === undefined ? this.#restorable(error) : null
    if (corruption === null) this.#events.onFailed(error)
    else
      this.#events.onReplacing(corruption, this.#replace(corruption, endpoints).catch(this.#events.onFailed))
  }

  async #replace(corruption: StorageError, { redis, milvus, http }: Endpoints): Promise<void> {
    this.#logger.error('corruption detected; the node is stopping to restore a backup', { error: corruption })
    const runtime = this.#runtime
    // The replacement of the WAL directory must not count as the loss of the data directory.
    this.#runtime = null
    // A corrupt engine may fail to close. The stop releases everything else, and the restore replaces the engine.
    await runtime?.stop().catch((error: unknown) => this.#logger.warning('shutdown failed', { error }))
    await this.#restore(corruption)
    // Bind the same ports, also those that were given as 0, because the application knows them.
    await this.#launch({
      ...(redis && { redis: redis.port }),
      ...(milvus && { milvus: milvus.port }),
      ...(http && { http: http.port }),
    })
  }

  #restorable(thrown: unknown): StorageError | null {
    const error = toStorageError(thrown)
    return this.#mayRestore && isCorruption(error) ? error : null
  }

  async #restore(corruption: StorageError): Promise<void> {
    this.#mayRestore = false
    const { fallBackToBackup } = await import('../../runtime/restore/backup-fallback.ts')
    await fallBackToBackup({
      resolved: this.#resolved,
      processId: process.pid,
      logger: this.#logger,
      corruption,
    })
  }
}
