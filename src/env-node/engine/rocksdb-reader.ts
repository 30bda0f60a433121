/**
 * Reads from an engine or its snapshots, converting between byte strings and the binding's buffers.
 *
 * RocksDB verifies each block's checksum when it reads it from disk, so a returned value is the one that was
 * written. All keys of a call are read at one point in time.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type RocksDB from 'rocksdb-native'
import type { RocksIterator } from 'rocksdb-native'
import { type ByteString, bufferToBytes } from '../../base/bytes.ts'
import type { KeyValue } from '../../base/machine.ts'
import type { BatchSize, EngineRange, PrefixMode } from '../../env/engine.ts'
import { freeBuffer } from './free-buffer.ts'
import type { LargestValues } from './largest-values.ts'

/**
 * The maximum number of keys per native call. Each key blocks the event loop for about 4 µs to convert its argument and
 * result.
 */
const READ_KEYS_MAX = 512
/** The maximum number of records per thread pool call. All of them are loaded into memory before their sizes are known. */
const ITERATOR_RECORDS_MAX = 64
/** A range read with a byte limit up to this is a page of a longer scan. A larger limit only guards against runaway commands. */
const PAGE_BYTES_MAX = 32 * 1024 * 1024
const BATCH_GROWTH = 4

/** See `EngineReader.getMany`. */
export async function readValues(
  database: RocksDB,
  keys: readonly ByteString[],
  { isFrozen, isPrefix, largest }: { isFrozen: boolean; isPrefix: PrefixMode; largest: LargestValues },
): Promise<(ByteString | null)[]> {
  const isLimited = isPrefix !== false && keys.length > 1
  const recordsMax = (): number =>
    isPrefix === 'bounded' && !largest.isComplete ? 1 : largest.batchRecordsMax
  const values = await readMany(database, isLimited ? keys.slice(0, recordsMax()) : keys, isFrozen)
  values.forEach((value, at) => largest.add(keys[at] as ByteString, value?.length ?? 0))
  return values
}

/** `isFrozen`: the database is a snapshot, so several calls see the same state. */
async function readMany(
  database: RocksDB,
  keys: readonly ByteString[],
  isFrozen: boolean,
): Promise<(ByteString | null)[]> {
  if (keys.length === 0) return []
  if (keys.length <= READ_KEYS_MAX) return readOnce(database, keys, 0, keys.length)
  const snapshot = isFrozen ? database : database.snapshot()
  const values: (ByteString | null)[] = []
  try {
    for (let from = 0; from < keys.length; from += READ_KEYS_MAX) {
      const part = await readOnce(snapshot, keys, from, Math.min(from + READ_KEYS_MAX, keys.length))
      for (const value of part) values.push(value)
    }
  } finally {
    if (!isFrozen) await snapshot.close()
  }
  assert(values.length === keys.length)
  return values
}

async function readOnce(
  database: RocksDB,
  keys: readonly ByteString[],
  from: number,
  to: number,
): Promise<(ByteString | null)[]> {
  const batch = database.read({ capacity: to - from, autoDestroy: true })
  const reads: Promise<Buffer | null>[] = []
  for (let at = from; at < to; at++) reads.push(batch.get(Buffer.from(keys[at] as ByteString, 'latin1')))
  batch.tryFlush()
  const found = await Promise.all(reads)
  return found.map((value) => (value === null ? null : takeBytes(value)))
}

/** The binding allocates a buffer for each value. */
function takeBytes(value: Buffer): ByteString {
  const bytes = bufferToBytes(value)
  freeBuffer(value)
  return bytes
}

export function readRange(
  database: RocksDB,
  range: EngineRange,
  largest: LargestValues,
): Promise<KeyValue[]> {
  const { from, to, limit, bytesMax = Number.POSITIVE_INFINITY } = range
  assert(limit >= 0)
  // Return early, because the binding treats an empty bound as unbounded.
  if (limit === 0 || from >= to) return Promise.resolve([])
  // On a busy node, each thread pool call waits for a turn of the event loop, so a bulk read makes as few as memory allows.
  const batchRecords = range.isBulk && !largest.hasLarge ? largest.batchRecordsMax : ITERATOR_RECORDS_MAX
  // Fetch one extra, so that a single call also detects the end of the range.
  const capacity = Math.min(limit + 1, batchRecords)
  const bounds = { gte: Buffer.from(from, 'latin1'), lt: Buffer.from(to, 'latin1') }
  return new Promise((resolve, reject) => {
    const records: KeyValue[] = []
    let failure: Error | null = null
    let bytes = 0
    const iterator = database.iterator({ ...bounds, limit }, { capacity })
    const batchSize =
      range.batchSize ?? (bytesMax <= PAGE_BYTES_MAX && largest.hasLarge ? pageBatchSize(bytesMax) : null)
    if (batchSize !== null) limitBatches(iterator, batchSize, largest)
    iterator
      .on('data', ({ key, value }) => {
        const name = bufferToBytes(key)
        largest.add(name, value.length)
        if (bytes > bytesMax) return freeBuffer(value)
        bytes += key.length + value.length
        const isTaken = range.takeValue?.(value, records.length) === true
        if (isTaken) freeBuffer(value)
        records.push({ key: name, value: isTaken ? '' : takeBytes(value) })
        if (bytes > bytesMax) iterator.destroy()
      })
      .on('error', (error) => {
        failure = error
      })
      .on('close', () => {
        assert(records.length <= limit)
        if (failure === null) resolve(records)
        else reject(failure)
      })
  })
}

/** Starts with one record and grows, so that little is read beyond the end of the page. */
function pageBatchSize(bytesMax: number): BatchSize {
  let leftBytes = bytesMax
  const batchSize = {
    records: 1,
    adapt(sizes: readonly number[]): void {
      const bytes = sizes.reduce((sum, size) => sum + size)
      leftBytes -= bytes
      const fitting = Math.floor((Math.max(0, leftBytes) * sizes.length) / bytes) + 1
      batchSize.records = Math.min(fitting, sizes.length * BATCH_GROWTH)
    },
  }
  return batchSize
}

/**
 * Resizes the iterator's batches, for which the binding has no public option. A new iterator for each batch would read a
 * block of every level again, and a block is as large as its largest value.
 */
function limitBatches(iterator: RocksIterator, batchSize: BatchSize, largest: LargestValues): void {
  const allocated = iterator._capacity
  const read = iterator._read.bind(iterator)
  const sizes: number[] = []
  const adapt = (): void => {
    if (sizes.length > 0) batchSize.adapt(sizes.splice(0))
  }
  iterator.on('data', ({ key, value }) => sizes.push(key.length + value.length)).on('close', adapt)
  iterator._read = (onRead) => {
    adapt()
    iterator._capacity = Math.min(allocated, batchSize.records, largest.batchRecordsMax)
    read(onRead)
  }
}
