/** A point-in-time view of an engine. Its reads go through the engine, which tracks them until it closes. */

import type RocksDB from 'rocksdb-native'
import type { ByteString } from '../../base/bytes.ts'
import type { KeyValue } from '../../base/machine.ts'
import { EngineFault, type EngineRange, type EngineSnapshot, type PrefixMode } from '../../env/engine.ts'
import type { LargestValues } from './largest-values.ts'
import { readRange, readValues } from './rocksdb-reader.ts'

export class RocksSnapshot implements EngineSnapshot {
  readonly #name: string
  readonly #largest: LargestValues
  readonly #frozen: RocksDB
  readonly #read: <Result>(run: (database: RocksDB) => Promise<Result>) => Promise<Result>
  readonly #onClosed: () => void
  #isClosed = false

  constructor(
    { name, largest }: { readonly name: string; readonly largest: LargestValues },
    frozen: RocksDB,
    read: <Result>(run: (database: RocksDB) => Promise<Result>) => Promise<Result>,
    onClosed: () => void,
  ) {
    this.#onClosed = onClosed
    this.#name = name
    this.#largest = largest
    this.#frozen = frozen
    this.#read = read
  }

  getMany(
    keys: readonly ByteString[],
    isPrefix: PrefixMode = false,
  ): Promise<readonly (ByteString | null)[]> {
    if (this.#isClosed)
      return Promise.reject(new EngineFault('closed', this.#name, 'snapshot used after it was closed'))
    return this.#read(() =>
      readValues(this.#frozen, keys, { isFrozen: true, isPrefix, largest: this.#largest }),
    )
  }

  range(range: EngineRange): Promise<readonly KeyValue[]> {
    if (this.#isClosed)
      return Promise.reject(new EngineFault('closed', this.#name, 'snapshot used after it was closed'))
    return this.#read(() => readRange(this.#frozen, range, this.#largest))
  }

  async close(): Promise<void> {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#onClosed()
    await this.#frozen.close()
  }
}
