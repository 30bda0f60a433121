/**
 * Reads runs, and merges several into one state: for each key, the newest run wins.
 *
 * Memory use is a few chunks and one value per run. Corruption throws an error that names the
 * object.
 */
import { Buffer } from 'node:buffer'
import { ByteReader } from '../../base/byte-reader.ts'
import type { ByteString } from '../../base/bytes.ts'
import type { KeyValue } from '../../base/machine.ts'
import type { ObjectStore } from '../../env/object-store.ts'
import { backupError } from './backup-error.ts'
import { type ChunkCodec, type ChunkName, chunkObject, readChunk } from './chunk.ts'
import type { Run } from './run-records.ts'
import { RecordJoiner, type RunRecord } from './run-records.ts'

const PREFETCH_CHUNKS = 2
/** A merge prefetches only for its oldest runs, which include the full one. */
const PREFETCHED_RUNS = 4
const HASH_BYTES = 32
const LIST_ENTRY_BYTES = HASH_BYTES + 8
const BATCH_RECORDS = 1_000
const BATCH_BYTES = 1024 * 1024

export type RunSource = { readonly store: ObjectStore; readonly codec: ChunkCodec }

export async function readList({ store, codec }: RunSource, run: Run): Promise<readonly ChunkName[]> {
  const plainBytes = 4 + run.pieces * LIST_ENTRY_BYTES
  const list = { hash: run.list, storedBytes: 0, plainBytes }
  const reader = new ByteReader(await readChunk(store, codec, run.id, list))
  const count = reader.u32()
  if (count !== run.pieces) throw corruptRun(store, run, `its list has ${count} chunks, not ${run.pieces}`)
  const chunks: ChunkName[] = []
  for (let at = 0; at < count; at++) {
    const hash = Buffer.from(reader.raw(HASH_BYTES)).toString('hex')
    chunks.push({ hash, storedBytes: reader.u32(), plainBytes: reader.u32() })
  }
  reader.expectEnd()
  return chunks
}

/** Yields batches of the records from key `from` onwards, in ascending key order. */
export async function* readRun(
  source: RunSource,
  run: Run,
  from: ByteString = '',
  prefetchChunks: number = PREFETCH_CHUNKS,
): AsyncGenerator<readonly RunRecord[]> {
  const chunks = await readList(source, run)
  const first = from === '' ? 0 : await seek(source, run, chunks, from)
  const joiner = new RecordJoiner()
  const ahead: Promise<Buffer>[] = []
  let records = 0
  for (let at = first, next = first; at < chunks.length; at++) {
    while (next < chunks.length && next <= at + prefetchChunks) {
      const fetching = readChunk(source.store, source.codec, run.id, chunks[next] as ChunkName)
      // Avoid an unhandled rejection if the consumer stops early. Otherwise the failure is thrown below.
      fetching.catch(() => undefined)
      ahead.push(fetching)
      next += 1
    }
    const plain = await (ahead.shift() as Promise<Buffer>)
    const batch = readRecords(source.store, run, chunks[at] as ChunkName, plain, joiner)
    records += batch.length
    yield from === '' ? batch : batch.filter(({ key }) => key >= from)
  }
  joiner.expectEnd()
  if (first === 0 && records !== run.records) {
    throw corruptRun(source.store, run, `it has ${records} records, not ${run.records}`)
  }
}

/** Binary search for the last chunk that starts below `key`. If it starts inside a split value, that value is below `key` too. */
async function seek(
  { store, codec }: RunSource,
  run: Run,
  chunks: readonly ChunkName[],
  key: ByteString,
): Promise<number> {
  let low = 0
  for (let high = chunks.length - 1; low < high; ) {
    const middle = Math.ceil((low + high) / 2)
    const plain = await readChunk(store, codec, run.id, chunks[middle] as ChunkName)
    if (new ByteReader(plain).byteString() < key) low = middle
    else high = middle - 1
  }
  return low
}

function readRecords(
  store: ObjectStore,
  run: Run,
  chunk: ChunkName,
  plain: Buffer,
  joiner: RecordJoiner,
): readonly RunRecord[] {
  try {
    return joiner.read(new ByteReader(plain))
  } catch (error) {
    const name = chunkObject(run.id, chunk.hash)
    throw backupError.damaged(store.location, name, 'its records are malformed', error)
  }
}

function corruptRun(store: ObjectStore, run: Run, detail: string): Error {
  return backupError.damaged(store.location, `runs/${run.id}`, detail)
}

/** One run in a merge; `current` is null at its end. */
class Cursor {
  readonly #batches: AsyncGenerator<readonly RunRecord[]>
  #batch: readonly RunRecord[] = []
  #at = 0

  constructor(batches: AsyncGenerator<readonly RunRecord[]>) {
    this.#batches = batches
  }

  get current(): RunRecord | null {
    return this.#batch[this.#at] ?? null
  }

  /** Returns false if the batch is exhausted; call `load` for the next record. */
  advance(): boolean {
    this.#at += 1
    return this.#at < this.#batch.length
  }

  async load(): Promise<void> {
    this.#at = 0
    do {
      const next = await this.#batches.next()
      this.#batch = next.done === true ? [] : next.value
      if (next.done === true) return
    } while (this.#batch.length === 0)
  }

  close(): Promise<unknown> {
    return this.#batches.return(undefined)
  }
}

/** Merges `runs` (oldest first) into the live records, in ascending key order and without tombstones. */
export async function* readState(
  source: RunSource,
  runs: readonly Run[],
  from: ByteString = '',
): AsyncGenerator<readonly KeyValue[]> {
  // Newest first, so that the first cursor with a key wins.
  const cursors = runs
    .map((run, at) => new Cursor(readRun(source, run, from, at < PREFETCHED_RUNS ? PREFETCH_CHUNKS : 0)))
    .reverse()
  try {
    for (const cursor of cursors) await cursor.load()
    let batch: KeyValue[] = []
    let bytes = 0
    for (;;) {
      const newest = lowest(cursors)
      if (newest === null) break
      const { key, value } = newest
      for (const cursor of cursors) {
        if (cursor.current?.key === key && !cursor.advance()) await cursor.load()
      }
      if (value === null) continue
      batch.push({ key, value })
      bytes += key.length + value.length
      if (batch.length < BATCH_RECORDS && bytes < BATCH_BYTES) continue
      yield batch
      batch = []
      bytes = 0
    }
    if (batch.length > 0) yield batch
  } finally {
    for (const cursor of cursors) await cursor.close()
  }
}

function lowest(cursors: readonly Cursor[]): RunRecord | null {
  let found: RunRecord | null = null
  for (const { current } of cursors) {
    if (current !== null && (found === null || current.key < found.key)) found = current
  }
  return found
}
