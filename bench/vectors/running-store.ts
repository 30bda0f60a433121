/** One store during a run: its directory, its server if it has one, and the process that searches it. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { HOLDFAST_VERSION } from '../../src/base/version.ts'
import { cachePath, type DataSet } from './data-set.ts'
import type { BuildFigures } from './figures.ts'
import { type Server, startServer } from './servers.ts'
import type { Place } from './store.ts'
import { StoreClient } from './store-client.ts'
import { cpuUsOf, memoryMibOf, type Searches, type StoreAnswers, type Subject } from './store-task.ts'
import { STORES, type Store, type StoreName } from './stores.ts'

/** A store is idle when it uses less than a tenth of a core for this long. */
const IDLE_MS = 500
const IDLE_WAIT_MS_MAX = 120_000

export class RunningStore {
  readonly name: StoreName
  readonly #data: DataSet
  readonly #profiles: string | undefined
  readonly #directory = mkdtempSync(join(tmpdir(), 'holdfast-vector-bench-'))
  #server: Server | null = null
  #client: StoreClient | null = null

  constructor(name: StoreName, data: DataSet, profiles: string | undefined) {
    this.name = name
    this.#data = data
    this.#profiles = profiles
  }

  /** Loads and indexes the rows, then restarts the store, so that its memory is that of the data and not of the build. */
  async build(timeoutMs: number): Promise<BuildFigures> {
    const builder = await this.#start()
    const cost = await builder.run({ kind: 'build', ...this.#task() }, timeoutMs)
    const backgroundSeconds = this.#server === null ? 0 : await this.#untilIdle()
    await this.#stop()
    const stoppedMs = performance.now()
    const searcher = await this.#start()
    await searcher.run({ kind: 'open', ...this.#task() })
    const restartSeconds = (performance.now() - stoppedMs) / 1_000
    const busySeconds = backgroundSeconds + (await this.#untilIdle())
    return { ...cost, backgroundSeconds: busySeconds, restartSeconds }
  }

  /** Returns a cached directory with the indexed rows. The first call builds it. */
  async buildOnce(timeoutMs: number): Promise<string> {
    const { guestOf }: Store = STORES[this.name]
    if (guestOf !== undefined) {
      const store = new RunningStore(guestOf, this.#data, undefined)
      try {
        return await store.buildOnce(timeoutMs)
      } finally {
        await store.destroy()
      }
    }
    const { source, rows, hasTenants = false } = this.#data
    // A directory of another version could hold an index that this version would build differently.
    const version = STORES[this.name].title.startsWith('Holdfast') ? `-${HOLDFAST_VERSION}` : ''
    const cached = cachePath(`${source}-${rows}-${hasTenants ? 'tenants-' : ''}${this.name}${version}`)
    if (existsSync(cached)) return cached
    console.error(`building ${cached}`)
    const builder = await this.#start()
    await builder.run({ kind: 'build', ...this.#task() }, timeoutMs)
    if (this.#server !== null) await this.#untilIdle()
    await this.#stop()
    // Unlike `renameSync`, this works across file systems.
    execFileSync('mv', ['-T', this.#directory, `${cached}.partial`])
    renameSync(`${cached}.partial`, cached)
    mkdirSync(this.#directory)
    return cached
  }

  /** Starts on a copy of the cached directory. */
  async reuse(timeoutMs: number): Promise<void> {
    // Unlike `cpSync`, this keeps the owner, which PostgreSQL checks.
    execFileSync('cp', ['-a', `${await this.buildOnce(timeoutMs)}/.`, this.#directory])
    const searcher = await this.#start()
    await searcher.run({ kind: 'open', ...this.#task() })
    await this.#untilIdle()
  }

  /** Uses the running server of another store, which must outlive this one. */
  async join(host: RunningStore): Promise<void> {
    const server = host.#server ?? assert.fail('the store has no server')
    this.#server = { ...server, stop: async () => {} }
    this.#client = new StoreClient()
    await this.#client.run({ kind: 'open', ...this.#task() })
  }

  search(searches: Searches): Promise<StoreAnswers['search']> {
    return (this.#client ?? assert.fail('the store is not running')).run({ kind: 'search', ...searches })
  }

  memoryMib(): number {
    return memoryMibOf(this.#task())
  }

  async destroy(): Promise<void> {
    await this.#stop()
    rmSync(this.#directory, { recursive: true, force: true })
  }

  async #start(): Promise<StoreClient> {
    const { server } = STORES[this.name]
    if (server !== null) this.#server = await startServer(server, this.#directory, this.#data, this.#profiles)
    this.#client = new StoreClient()
    return this.#client
  }

  async #stop(): Promise<void> {
    await this.#client?.close()
    await this.#server?.stop()
    this.#client = null
    this.#server = null
  }

  #task(): Subject & { readonly place: Place } {
    const { pid } = this.#server ?? this.#client ?? assert.fail('the store is not running')
    const place = {
      data: this.#data,
      directory: this.#directory,
      address: this.#server?.address ?? '',
      redisAddress: this.#server?.redisAddress,
    }
    return { store: this.name, pid, place }
  }

  /** Returns the seconds of background work, such as compaction, that would otherwise disturb the next measurement. */
  async #untilIdle(): Promise<number> {
    // The profiler keeps an idle node busy.
    if (this.#profiles !== undefined) return 0
    let waitedMs = 0
    for (; waitedMs < IDLE_WAIT_MS_MAX; waitedMs += IDLE_MS) {
      const beforeUs = cpuUsOf(this.#task())
      await sleep(IDLE_MS)
      if ((cpuUsOf(this.#task()) - beforeUs) / 1_000 < IDLE_MS / 10) break
    }
    return waitedMs / 1_000
  }
}
