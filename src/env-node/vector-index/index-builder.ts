/**
 * Builds indexes in a worker thread, which inserts each batch on all cores at low priority.
 *
 * The thread requests a batch and sleeps until it arrives, because the build reads its batches from a synchronous iterator.
 * At most one batch of the caller's vectors is therefore duplicated in memory.
 *
 * The thread is terminated only while it waits for a batch: termination inside a usearch call aborts the process.
 */

import { statSync } from 'node:fs'
import { Worker } from 'node:worker_threads'
import { type StorageError, storageError, toStorageError } from '../../base/errors/errors.ts'
import { reserveBytesFor } from '../../base/memory-plan.ts'
import { indexBuildBytes, indexFileBytes } from '../../env/index-size.ts'
import { type Memory, memoryAdvice, UNLIMITED_MEMORY } from '../../env/memory.ts'
import type {
  BuildReport,
  GraphSettings,
  IndexBase,
  IndexBuilder,
  IndexShape,
  VectorBatch,
} from '../../env/nearest-index.ts'
import { guardExit } from '../exit-gate.ts'
import { workerUrl } from '../worker-url.ts'
import { canQuantize } from './scalar-quantizer.ts'

export type BuildOrder = {
  readonly path: string
  readonly shape: IndexShape
  readonly base: IndexBase | null
  readonly isQuantized: boolean
  readonly settings: GraphSettings
  readonly signal: SharedArrayBuffer
}
export type FromBuilder =
  | { readonly kind: 'next' }
  | { readonly kind: 'built'; readonly report: BuildReport }
  | { readonly kind: 'failed'; readonly error: unknown }
export type ToBuilder = { readonly batch: VectorBatch | null } | { readonly error: unknown }

/** The heap of the thread, and the batches that it has not collected yet. */
const THREAD_BYTES = 32 * 1024 * 1024

/** A build is abandoned as soon as its file would not fit into `availableDiskBytes`, or its graph into `memory`. */
export function createIndexBuilder(
  availableDiskBytes: () => number = () => Number.POSITIVE_INFINITY,
  memory: () => Memory = () => UNLIMITED_MEMORY,
): IndexBuilder {
  let isClosed = false
  let allocatedBytes = 0
  let exited: Promise<unknown> = Promise.resolve()
  const findRefusal = (fileBytes: number): StorageError | null =>
    isClosed
      ? storageError('cancelled', { message: 'the index builder is closed' })
      : checkSpace(fileBytes, availableDiskBytes())
  let last: Promise<unknown> = Promise.resolve()
  const run = (order: BuildOrder, next: () => VectorBatch | null): Promise<BuildReport> =>
    new Promise((resolve, reject) => {
      const fileBytes = estimateFileBytes(order)
      const graphBytes = indexBuildBytes(fileBytes, order.shape.count)
      let count = order.base?.shape.count ?? 0
      const refusal = findRefusal(fileBytes) ?? checkMemory(THREAD_BYTES + graphBytes, memory())
      if (refusal !== null) return reject(refusal)
      guardExit()
      const builder = new Worker(workerUrl(import.meta.url, 'index-builder-worker'), { workerData: order })
      exited = new Promise((onExit) => builder.once('exit', onExit))
      const signal = new Int32Array(order.signal)
      builder.on('message', (message: FromBuilder) => {
        if (message.kind === 'built') resolve(message.report)
        else if (message.kind === 'failed') reject(toStorageError(message.error))
        else {
          const reason = findRefusal(fileBytes) ?? checkMemory(0, memory())
          if (reason !== null) {
            reject(reason)
            void builder.terminate()
            return
          }
          const reply = readBatch(next)
          const batch = 'batch' in reply ? reply.batch : null
          if (batch !== null && batch.isSample !== true) {
            allocatedBytes = (graphBytes * count) / Math.max(1, order.shape.count)
            count += batch.rows.length
          }
          builder.postMessage(reply, batch === null ? [] : buffersOf(batch))
          Atomics.add(signal, 0, 1)
          Atomics.notify(signal, 0)
        }
      })
      builder.on('error', reject)
      builder.on('exit', () => {
        allocatedBytes = 0
        reject(new Error('the index builder thread exited'))
      })
    })
  return {
    build: (path, shape, next, base, isQuantized = false, settings = {}) => {
      const building = last.then(() =>
        run({ path, shape, base, isQuantized, settings, signal: new SharedArrayBuffer(4) }, next),
      )
      last = building.catch(() => undefined)
      return building
    },
    allocatedBytes: () => allocatedBytes,
    close: async () => {
      isClosed = true
      await exited
    },
  }
}

/** The thread rethrows an error, so that it frees its graph before the build fails. */
function readBatch(next: () => VectorBatch | null): ToBuilder {
  try {
    return { batch: next() }
  } catch (error) {
    return { error }
  }
}

function estimateFileBytes({ shape, base, isQuantized, settings }: BuildOrder): number {
  const { count } = shape
  // An extended index keeps the encoding and the connectivity of its base. The build reports a missing base.
  if (base !== null && base.shape.count > 0)
    return Math.ceil(((statSync(base.path, { throwIfNoEntry: false })?.size ?? 0) * count) / base.shape.count)
  return indexFileBytes(shape, base === null && isQuantized && canQuantize(shape), settings.connectivity)
}

function checkSpace(fileBytes: number, availableBytes: number): StorageError | null {
  if (fileBytes <= availableBytes) return null
  return storageError('diskFull', {
    message: `a vector index needs ${fileBytes} bytes of disk space, and ${availableBytes} are available`,
  })
}

function checkMemory(bytes: number, memory: Memory): StorageError | null {
  // A running build may use more of the reserve, so that its own thread does not end it.
  const neededBytes = Math.ceil(bytes + reserveBytesFor(bytes === 0 ? 'write' : 'index', memory))
  if (neededBytes <= memory.availableBytes) return null
  return storageError('memoryExhausted', {
    message: `a vector index build needs ${neededBytes} bytes of memory, and ${memory.availableBytes} are available`,
    hint: `Delete rows, release a collection, or ${memoryAdvice(memory)}; the build then resumes automatically.`,
  })
}

function buffersOf({ rows, vectors }: VectorBatch): ArrayBuffer[] {
  return [rows.buffer, vectors.buffer] as ArrayBuffer[]
}
