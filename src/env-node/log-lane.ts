/**
 * A dedicated thread that writes and syncs the files opened with `dedicated`, so that a WAL sync never queues
 * behind the engine's work in libuv's four threads.
 *
 * I/O batches run in call order, and one batch carries a write and its sync. Bytes are copied to
 * shared memory before control returns to the event loop, or wait in a bounded queue. A batch adds about 15
 * µs to the disk's latency, against 27 µs for a worker message.
 *
 * Failure model: a failed batch does not affect later ones. If the thread dies, every pending and later batch
 * fails with EIO, and the process must treat the WAL as lost.
 */
import assert from 'node:assert/strict'
import { getSystemErrorName } from 'node:util'
import { Worker } from 'node:worker_threads'
import { DiskFault } from '../env/disk.ts'
import { type FileIdentity, STALE_ERRNO } from './files/file-identity.ts'
import type { DirectoryFence } from './locks/directory-fence.ts'
import {
  ARENA_BYTES,
  allocateLaneMemory,
  COMPLETED,
  FIELD_DESCRIPTOR,
  FIELD_ERRNO,
  FIELD_LENGTH,
  FIELD_OFFSET,
  FIELD_START,
  FIELD_SYNC_FAILED,
  FIELD_SYNCS,
  type LaneMemory,
  MAX_CHUNK_BYTES,
  SLOT_COUNT,
  SLOT_FIELDS,
  SUBMITTED,
} from './log-lane-memory.ts'
import { workerUrl } from './worker-url.ts'

/** Each caller has only a few batches in flight. A queue this long means that a caller does not await its writes. */
export const MAX_WAITING_JOBS = 4096

export type LaneJob = {
  readonly descriptor: number
  readonly path: string
  readonly chunks: readonly Uint8Array[]
  readonly offset: number
  readonly syncs: boolean
}

export interface LogLane {
  run(job: LaneJob): Promise<void>
  /** Waits for the batches in flight, then ends the thread. */
  close(): Promise<void>
}

export type LaneThreadData = { readonly shared: SharedArrayBuffer; readonly files: readonly FileIdentity[] }

/** A batch fails with ESTALE if a file that `fence` watches at the time of this call is displaced. */
export function createLogLane(fence?: DirectoryFence): LogLane {
  return new WorkerLane(fence)
}

type PendingJob = LaneJob & {
  readonly totalBytes: number
  submittedBytes: number
  batchesInFlight: number
  isFullySubmitted: boolean
  readonly resolve: () => void
  readonly reject: (error: unknown) => void
}

type IoBatch = { readonly job: PendingJob; readonly arenaCharge: number }

class WorkerLane implements LogLane {
  readonly #memory: LaneMemory = allocateLaneMemory()
  readonly #worker: Worker
  readonly #fence: DirectoryFence | undefined
  readonly #waiting: PendingJob[] = []
  /** In the order of submission, which is the order of completion. */
  readonly #ioBatches: IoBatch[] = []
  #submitted = 0
  #completed = 0
  #arenaHead = 0
  #arenaUsed = 0
  #isWatching = false
  #death: unknown = null
  #isClosing = false
  #whenIdle: (() => void)[] = []

  constructor(fence: DirectoryFence | undefined) {
    this.#fence = fence
    this.#worker = new Worker(workerUrl(import.meta.url, 'log-lane-worker'), {
      workerData: { shared: this.#memory.shared, files: fence?.files ?? [] } satisfies LaneThreadData,
      name: 'holdfast-log-lane',
      // The thread must not inherit the process's flags, such as code on the command line.
      execArgv: [],
    })
    this.#worker.unref()
    this.#worker.on('error', (error) => this.#fail(error))
    this.#worker.on('exit', (code) => this.#fail(new Error(`WAL thread ended with code ${code}`)))
  }

  run(job: LaneJob): Promise<void> {
    assert(job.descriptor >= 0 && Number.isSafeInteger(job.offset) && job.offset >= 0)
    if (this.#death !== null || this.#isClosing) return Promise.reject(this.#deathFault(job))
    if (this.#fence?.isLost === true) return Promise.reject(new DiskFault('write', job.path, 'ESTALE'))
    if (this.#waiting.length >= MAX_WAITING_JOBS) {
      return Promise.reject(new DiskFault('write', job.path, 'EAGAIN', new Error('log lane queue is full')))
    }
    let totalBytes = 0
    for (const chunk of job.chunks) totalBytes += chunk.length
    if (totalBytes === 0 && !job.syncs) return Promise.resolve()
    return new Promise((resolve, reject) => {
      if (this.#isIdle()) this.#worker.ref()
      this.#waiting.push({
        ...job,
        totalBytes,
        submittedBytes: 0,
        batchesInFlight: 0,
        isFullySubmitted: false,
        resolve,
        reject,
      })
      this.#submitWaiting()
    })
  }

  async close(): Promise<void> {
    this.#isClosing = true
    if (!this.#isIdle()) await new Promise<void>((resolve) => this.#whenIdle.push(resolve))
    await this.#worker.terminate()
  }

  #isIdle(): boolean {
    return this.#ioBatches.length === 0 && this.#waiting.length === 0
  }

  // A job of several chunks submits the next only after the previous one succeeded, so that nothing is
  // written or synced after a hole.
  #submitWaiting(): void {
    let isAnySubmitted = false
    for (;;) {
      const job = this.#waiting[0]
      if (job === undefined || job.batchesInFlight > 0 || this.#ioBatches.length === SLOT_COUNT) break
      if (!this.#submitChunk(job)) break
      isAnySubmitted = true
      if (job.isFullySubmitted) this.#waiting.shift()
    }
    if (!isAnySubmitted) return
    Atomics.store(this.#memory.control, SUBMITTED, this.#submitted)
    Atomics.notify(this.#memory.control, SUBMITTED)
    this.#watch()
  }

  #submitChunk(job: PendingJob): boolean {
    const length = Math.min(job.totalBytes - job.submittedBytes, MAX_CHUNK_BYTES)
    const chunk = this.#allocate(length)
    if (chunk === null) return false
    copyChunk(job.chunks, job.submittedBytes, length, this.#memory.arena, chunk.start)
    job.isFullySubmitted = job.submittedBytes + length === job.totalBytes
    const { slots } = this.#memory
    const slot = (this.#submitted & (SLOT_COUNT - 1)) * SLOT_FIELDS
    slots[slot + FIELD_SYNCS] = job.syncs && job.isFullySubmitted ? 1 : 0
    slots[slot + FIELD_DESCRIPTOR] = job.descriptor
    slots[slot + FIELD_OFFSET] = job.offset + job.submittedBytes
    slots[slot + FIELD_START] = chunk.start
    slots[slot + FIELD_LENGTH] = length
    this.#ioBatches.push({ job, arenaCharge: chunk.charge })
    job.submittedBytes += length
    job.batchesInFlight++
    this.#submitted = (this.#submitted + 1) | 0
    return true
  }

  // A ring allocator of contiguous regions, freed in FIFO order. A tail too short for a region is charged to
  // that region.
  #allocate(length: number): { start: number; charge: number } | null {
    assert(length <= MAX_CHUNK_BYTES)
    if (this.#arenaUsed === 0) this.#arenaHead = 0
    let start = this.#arenaHead
    let charge = length
    if (this.#arenaHead + length > ARENA_BYTES) {
      charge += ARENA_BYTES - this.#arenaHead
      start = 0
    }
    if (this.#arenaUsed + charge > ARENA_BYTES) return null
    this.#arenaHead = start + length
    this.#arenaUsed += charge
    return { start, charge }
  }

  #watch(): void {
    if (this.#isWatching) return
    this.#isWatching = true
    const wait = Atomics.waitAsync(this.#memory.control, COMPLETED, this.#completed)
    if (wait.async) void wait.value.then(this.#onProgress)
    else queueMicrotask(this.#onProgress)
  }

  readonly #onProgress = (): void => {
    this.#isWatching = false
    if (this.#death !== null) return
    const completed = Atomics.load(this.#memory.control, COMPLETED)
    while (this.#completed !== completed) {
      this.#settleOldest((this.#completed & (SLOT_COUNT - 1)) * SLOT_FIELDS)
      this.#completed = (this.#completed + 1) | 0
    }
    this.#submitWaiting()
    if (this.#ioBatches.length > 0) this.#watch()
    else if (this.#isIdle()) this.#becomeIdle()
  }

  #settleOldest(slot: number): void {
    const ioBatch = this.#ioBatches.shift()
    assert(ioBatch !== undefined, 'the log lane completed an I/O batch that was not submitted')
    this.#arenaUsed -= ioBatch.arenaCharge
    assert(this.#arenaUsed >= 0)
    const { job } = ioBatch
    job.batchesInFlight--
    const errno = this.#memory.slots[slot + FIELD_ERRNO] ?? 0
    if (errno !== 0) {
      if (!job.isFullySubmitted) assert(this.#waiting.shift() === job)
      const operation = this.#memory.slots[slot + FIELD_SYNC_FAILED] === 1 ? 'datasync' : 'write'
      // libuv has no name for ESTALE.
      const isStale = errno === STALE_ERRNO
      const fault = new DiskFault(operation, job.path, isStale ? 'ESTALE' : getSystemErrorName(errno))
      // Let the fence report the loss first, so that callers learn the cause.
      if (isStale && this.#fence !== undefined) void this.#fence.check().then(() => job.reject(fault))
      else job.reject(fault)
    } else if (job.isFullySubmitted) {
      job.resolve()
    }
  }

  #becomeIdle(): void {
    this.#worker.unref()
    for (const resolve of this.#whenIdle.splice(0)) resolve()
  }

  #fail(cause: unknown): void {
    if (this.#death !== null) return
    this.#death = cause
    const jobs = new Set([...this.#ioBatches.map((ioBatch) => ioBatch.job), ...this.#waiting])
    this.#ioBatches.length = 0
    this.#waiting.length = 0
    for (const job of jobs) job.reject(this.#deathFault(job))
    this.#becomeIdle()
  }

  #deathFault(job: LaneJob): DiskFault {
    const cause = this.#death ?? new Error('log lane is closed')
    return new DiskFault(job.chunks.length > 0 ? 'write' : 'datasync', job.path, 'EIO', cause)
  }
}

/** Copies bytes [from, from + length) of the joined `chunks` to `target` at `start`. */
function copyChunk(
  chunks: readonly Uint8Array[],
  from: number,
  length: number,
  target: Uint8Array,
  start: number,
): void {
  let skip = from
  let copied = 0
  for (const chunk of chunks) {
    if (copied === length) break
    if (skip >= chunk.length) {
      skip -= chunk.length
      continue
    }
    const taken = Math.min(chunk.length - skip, length - copied)
    target.set(
      skip === 0 && taken === chunk.length ? chunk : chunk.subarray(skip, skip + taken),
      start + copied,
    )
    copied += taken
    skip = 0
  }
  assert(copied === length)
}
