/**
 * The view worker's pool of scan threads. They start with the first parallel scan, and stop when they are idle or hold the memory
 * of a region that has been freed. The view worker takes part in every scan, so it never waits for a thread to start or wake.
 *
 * Failure model: a thread that fails is logged and fails the scan that it worked on. Later scans use the remaining threads.
 */
import { Worker } from 'node:worker_threads'
import type { Logger } from '../env/logger.ts'
import { workerUrl } from '../env-node/worker-url.ts'
import type { KernelCall, ScanPool } from '../state/tables/distance/parallel-scan.ts'
import type { Region } from '../state/tables/distance/region.ts'
import { ScanQueue } from './scan-queue.ts'

const IDLE_MS = 30_000

type Running = { readonly queue: ScanQueue; readonly workers: readonly Worker[]; readonly regions: Region[] }

export class ScanThreads implements ScanPool {
  isActive = false
  readonly #count: number
  readonly #logger: Logger
  #running: Running | null = null
  #usedMs = 0

  /** `count` is the number of threads in addition to the calling thread. */
  constructor(count: number, logger: Logger) {
    this.#count = count
    this.#logger = logger
  }

  run(calls: readonly KernelCall[]): void {
    this.#running ??= this.#start()
    this.#usedMs = performance.now()
    const { queue, workers, regions } = this.#running
    for (const [index, call] of calls.entries()) {
      const { region } = call
      if (!regions.includes(region)) {
        regions.push(region)
        for (const worker of workers) worker.postMessage(region.memory)
      }
      queue.set(index, regions.indexOf(region), call)
    }
    queue.publish(calls.length)
    queue.work(
      (region) => (regions[region] as Region).kernel,
      (error) => this.#logFailure(error),
    )
    queue.awaitFinish()
  }

  /** Stops the threads if they are idle or hold the memory of a freed region. Call it periodically. */
  trim(): void {
    const holdsFreedMemory = this.#running?.regions.some(({ usedBytes }) => usedBytes === 0) === true
    if (holdsFreedMemory || performance.now() - this.#usedMs > IDLE_MS) this.stop()
  }

  stop(): void {
    for (const worker of this.#running?.workers ?? []) void worker.terminate()
    this.#running = null
  }

  #logFailure(error: unknown): void {
    this.#logger.error('a scan thread failed', { error })
  }

  #start(): Running {
    const queue = new ScanQueue()
    const workers = Array.from({ length: this.#count }, () => {
      const worker = new Worker(workerUrl(import.meta.url, 'scan-worker'), { workerData: queue.buffer })
      worker.on('error', (error) => this.#logFailure(error))
      worker.unref()
      return worker
    })
    return { queue, workers, regions: [] }
  }
}
