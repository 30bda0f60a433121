/**
 * Reads runs, and merges several into one state: for each key, the newest run wins.
 *
 * Memory use is the store's download window, and a chunk and one value per run. Corruption throws an error that names the
 * object.
 */
import { Buffer } from 'node:buffer'
import { ByteReader } from '../../../base/byte-reader.ts'
import type { ByteString } from '../../../base/bytes.ts'
import type { KeyValue } from '../../../base/machine.ts'
import type { ObjectStore } from '../../../env/object-store.ts'
import { type Ahead, readInOrder, transferEach, windowsOf } from '../../../env/pipelining.ts'
import { backupError } from './backup-error.ts'
import { type ChunkCodec, type ChunkName, chunkObject, fetchChunk, readChunk } from './chunk.ts'
import type { Run } from './run-records.ts'
import { RecordJoiner, type RunRecord } from './run-records.ts'

/** A typical chunk, for the reads whose size is not known yet. */
const CHUNK_BYTES = 1024 * 1024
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

/** Fetches every object of the runs and verifies its checksum, which needs no encryption key. Calls of `afterChunk` for different runs may overlap. */
export function verifyRuns(
  source: RunSource,
  runs: readonly Run[],
  afterChunk: (storedBytes: number) => Promise<void>,
): Promise<void> {
  const window = windowsOf(source.store).downloads
  return transferEach(window, runs, storedBytesOf, async (run) =>
    checkChunks(source, run, await readList(source, run), afterChunk),
  )
}

/** Like `verifyRuns`, for some chunks of one run. */
export async function checkChunks(
  { store }: RunSource,
  run: Run,
  chunks: readonly ChunkName[],
  afterChunk: (storedBytes: number) => Promise<void>,
): Promise<void> {
  const read = async (chunk: ChunkName): Promise<number> => (await fetchChunk(store, run.id, chunk)).length
  for await (const bytes of readInOrder(windowsOf(store).downloads, chunks, { sizeOf: storedBytesOf, read }))
    await afterChunk(bytes)
}

function storedBytesOf({ storedBytes }: Run | ChunkName): number {
  return storedBytes
}

/** Yields batches of the records from key `from` onwards, in ascending key order. `prefetchChunks` limits the read-ahead further. */
export function readRun(
  source: RunSource,
  run: Run,
  from: ByteString = '',
  prefetchChunks: number = Number.POSITIVE_INFINITY,
): AsyncGenerator<readonly RunRecord[]> {
  const window = windowsOf(source.store).downloads
  return readBatches(
    source,
    run,
    from,
    ({ reads }) => reads < prefetchChunks && (reads === 0 || window.hasRoom),
  )
}

async function* readBatches(
  source: RunSource,
  run: Run,
  from: ByteString,
  readsAhead: (ahead: Ahead) => boolean,
): AsyncGenerator<readonly RunRecord[]> {
  const { store, codec } = source
  const chunks = await readList(source, run)
  const first = from === '' ? 0 : await seek(source, run, chunks, from)
  const joiner = new RecordJoiner()
  let records = 0
  const reading = readInOrder(windowsOf(store).downloads, chunks.slice(first), {
    sizeOf: ({ plainBytes }) => plainBytes,
    read: async (chunk) => ({ chunk, plain: await readChunk(store, codec, run.id, chunk) }),
    // A reader that starts at a key may want only a few records, so its read-ahead grows with what it has taken.
    readsAhead: (ahead) => (from === '' || ahead.reads <= ahead.taken) && readsAhead(ahead),
  })
  for await (const { chunk, plain } of reading) {
    const batch = readRecords(store, run, chunk, plain, joiner)
    records += batch.length
    yield from === '' ? batch : batch.filter(({ key }) => key >= from)
  }
  joiner.expectEnd()
  if (first === 0 && records !== run.records) {
    throw corruptRun(store, run, `it has ${records} records, not ${run.records}`)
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
  for (let high = chunks.length - 1; low < high;) {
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
export function readState(
  source: RunSource,
  runs: readonly Run[],
  from: ByteString = '',
): AsyncGenerator<readonly KeyValue[]> {
  return merge(source, runs, from, false) as AsyncGenerator<readonly KeyValue[]>
}

/** Like `readState`, but keeps the tombstones. */
export function readMerged(source: RunSource, runs: readonly Run[]): AsyncGenerator<readonly RunRecord[]> {
  return merge(source, runs, '', true)
}

async function* merge(
  source: RunSource,
  runs: readonly Run[],
  from: ByteString,
  keepsTombstones: boolean,
): AsyncGenerator<readonly RunRecord[]> {
  const window = windowsOf(source.store).downloads
  const totalBytes = runs.reduce((sum, { plainBytes }) => sum + plainBytes, 0)
  // The merge consumes each run in proportion to its size, so each gets that share of the window. The oldest is the full run.
  const cursorOf = (run: Run, at: number): Cursor => {
    const readsAhead = ({ reads, bytes }: Ahead): boolean =>
      (at === 0 && reads < 2) || (window.hasRoom && bytes * totalBytes < window.limitBytes * run.plainBytes)
    return new Cursor(readBatches(source, run, from, readsAhead))
  }
  // Newest first, so that the first cursor with a key wins.
  const cursors = runs.map(cursorOf).reverse()
  try {
    await transferEach(
      window,
      runs.entries(),
      ([, { storedBytes }]) => Math.min(storedBytes, CHUNK_BYTES),
      ([at]) => (cursors[runs.length - 1 - at] as Cursor).load(),
    )
    let batch: RunRecord[] = []
    let bytes = 0
    for (;;) {
      const newest = lowest(cursors)
      if (newest === null) break
      const { key, value } = newest
      for (const cursor of cursors) {
        if (cursor.current?.key === key && !cursor.advance()) await cursor.load()
      }
      if (value === null && !keepsTombstones) continue
      batch.push(newest)
      bytes += key.length + (value?.length ?? 0)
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
