/**
 * A group's complete state at one applied index, for a sequential read by a backup. The group keeps running meanwhile.
 *
 * The caller must close it; until then the engine retains the snapshot's data on disk.
 */
import type { ByteString } from '../../base/bytes.ts'
import type { KeyValue } from '../../base/machine.ts'
import type { EngineSnapshot } from '../../env/engine.ts'
import {
  APPLIED_KEY,
  type AppliedRecord,
  dataEpochs,
  decodeApplied,
  type EngineKeyRange,
  makeEngineKeys,
  metaEpochs,
} from './engine-records.ts'
import type { StateStore } from './state-store.ts'
import { StoredHash } from './stored-hash.ts'

/**
 * The limits of a page. The record limit is one below 256, because the engine reads one more record in the same I/O batch to detect
 * the end of the range.
 */
const PAGE = { limit: 255, bytesMax: 256 * 1024 }

export class WholeState {
  readonly #view: EngineSnapshot
  /** The applied record as stored in the engine. */
  readonly encoded: ByteString
  readonly applied: AppliedRecord
  /** The state hash that the replica stored. */
  readonly digest: string

  private constructor(view: EngineSnapshot, encoded: ByteString, digest: string) {
    this.#view = view
    this.encoded = encoded
    this.applied = decodeApplied(encoded)
    this.digest = digest
  }

  static async freeze(store: StateStore): Promise<WholeState> {
    return WholeState.of((await store.snapshot()).view)
  }

  /** Takes ownership of `view`. */
  static async of(view: EngineSnapshot): Promise<WholeState> {
    try {
      const [encoded] = await view.getMany([APPLIED_KEY])
      if (typeof encoded !== 'string') throw new Error('the engine has no applied record')
      return new WholeState(view, encoded, (await StoredHash.read(view)).digest())
    } catch (error) {
      await view.close()
      throw error
    }
  }

  /** Reads one record. */
  async get(key: ByteString): Promise<ByteString | null> {
    const [value] = await this.#view.getMany([makeEngineKeys(this.applied.epochs).of(key)])
    return value ?? null
  }

  /** Reads the records of the first keys: at least one, and as many as the engine holds in memory at once. */
  getFirst(keys: readonly ByteString[]): Promise<readonly (ByteString | null)[]> {
    const engineKeys = makeEngineKeys(this.applied.epochs)
    return this.#view.getMany(
      keys.map((key) => engineKeys.of(key)),
      true,
    )
  }

  /** Yields all records by ascending state machine key, metadata first. Each call starts from the beginning. */
  async *pages(): AsyncGenerator<readonly KeyValue[]> {
    const { data, meta } = this.applied.epochs
    yield* this.#pagesOf(metaEpochs(meta, meta + 1))
    yield* this.#pagesOf(dataEpochs(data, data + 1))
  }

  /** Prefetches the next page while the caller processes the current one. */
  async *#pagesOf({ from, to }: EngineKeyRange): AsyncGenerator<readonly KeyValue[]> {
    const keys = makeEngineKeys(this.applied.epochs)
    let reading = this.#view.range({ from, to, ...PAGE })
    try {
      for (;;) {
        const page = await reading
        const last = page.at(-1)
        if (last === undefined) return
        reading = this.#view.range({ from: `${last.key}\x00`, to, ...PAGE })
        // Avoid an unhandled rejection. The error is thrown when the promise is awaited.
        reading.catch(() => undefined)
        yield page.map(({ key, value }) => ({ key: keys.machineKeyOf(key), value }))
      }
    } finally {
      // Wait for the prefetch: a caller that stops early closes the engine snapshot, which must not happen during a read.
      await reading.catch(() => undefined)
    }
  }

  close(): Promise<void> {
    return this.#view.close()
  }
}
