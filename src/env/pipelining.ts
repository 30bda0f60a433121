/** Keeps several requests of a transfer in flight, within the store's windows (env/transfer-window.ts). */
import type { ObjectStore } from './object-store.ts'
import { createTransferWindows, type TransferWindow, type TransferWindows } from './transfer-window.ts'

/** The windows of the stores that bring none. */
const fixedWindows = new WeakMap<ObjectStore, TransferWindows>()

export function windowsOf(store: ObjectStore): TransferWindows {
  if (store.windows !== undefined) return store.windows
  const windows = fixedWindows.get(store) ?? createTransferWindows()
  fixedWindows.set(store, windows)
  return windows
}

/** The reads that the consumer has not taken yet, and the number that it has taken. */
export type Ahead = { readonly reads: number; readonly bytes: number; readonly taken: number }

export type ReadPlan<Item, Result> = {
  /** The memory that the item's result needs. */
  readonly sizeOf: (item: Item) => number
  /** Fails by rejecting, and never throws. */
  readonly read: (item: Item) => Promise<Result>
  /** Whether to start a read that the consumer does not need yet. Default: one, and more while the window has room. */
  readonly readsAhead?: (ahead: Ahead) => boolean
}

/**
 * Reads the items concurrently, and yields the results in order. A failure is thrown when its item's turn comes. If the consumer
 * stops early, the remaining reads end unobserved.
 */
export async function* readInOrder<Item, Result>(
  window: TransferWindow,
  items: Iterable<Item>,
  { sizeOf, read, readsAhead = ({ reads }) => reads === 0 || window.hasRoom }: ReadPlan<Item, Result>,
): AsyncGenerator<Result> {
  type Read = { readonly result: Promise<Result>; readonly bytes: number; readonly release: () => void }
  const remaining = items[Symbol.iterator]()
  const reads: Read[] = []
  let [aheadBytes, taken] = [0, 0]
  const startRead = (): boolean => {
    const next = remaining.next()
    if (next.done === true) return false
    const bytes = sizeOf(next.value)
    const release = window.hold(bytes)
    const result = window.measure(bytes, read(next.value))
    // A rejection must not count as unhandled while the read waits for its turn.
    result.catch(() => undefined)
    reads.push({ result, bytes, release })
    aheadBytes += bytes
    return true
  }
  const fill = (): void => {
    while (readsAhead({ reads: reads.length, bytes: aheadBytes, taken }) && startRead());
  }
  try {
    while (reads.length > 0 || startRead()) {
      fill()
      const first = reads[0] as Read
      const result = await first.result
      reads.shift()
      first.release()
      aheadBytes -= first.bytes
      taken += 1
      fill()
      yield result
    }
  } finally {
    for (const { result, release } of reads) result.then(release, release)
  }
}

/**
 * Runs one transfer for each item, several at a time, so that the round trips at the start and end of one overlap with the others.
 * Two transfers of any size may run at once, and more if their sizes fit the window. After a failure no transfer starts, and the
 * first error is thrown once the running ones have ended.
 */
export async function transferEach<Item>(
  window: TransferWindow,
  items: Iterable<Item>,
  sizeOf: (item: Item) => number,
  transfer: (item: Item) => Promise<void>,
): Promise<void> {
  const running = new Map<Promise<void>, number>()
  const failures: unknown[] = []
  const isFull = (): boolean => {
    const { limitBytes, requestsMax } = window
    let bytes = 0
    for (const sizeBytes of running.values()) bytes += Math.min(sizeBytes, limitBytes / 2)
    return bytes >= limitBytes || running.size >= requestsMax / 2
  }
  for (const item of items) {
    while (isFull()) await Promise.race(running.keys())
    if (failures.length > 0) break
    const task: Promise<void> = transfer(item)
      .catch((error: unknown) => void failures.push(error))
      .finally(() => running.delete(task))
    running.set(task, sizeOf(item))
  }
  await Promise.all(running.keys())
  if (failures.length > 0) throw failures[0]
}
