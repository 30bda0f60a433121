/**
 * Creates the files in which views keep original vectors and long values, and records their failures.
 *
 * Failure model: after a failed write, new vectors and values stay in memory until `resume`. A corrupt file marks the view as corrupt,
 * and shard-feeds.ts reloads it.
 */
import type { ByteString } from '../../../base/bytes.ts'
import type { VectorFile, VectorStorage } from '../../../collections/distance/vector-storage.ts'
import type { Logger } from '../../../env/logger.ts'
import { formatVectorFile } from './index-file-name.ts'

export class VectorFiles {
  readonly #create: (name: string) => VectorFile
  readonly #logger: Logger
  readonly #residentBytesMax: number
  readonly #longValueBytesMin: number | undefined
  #serial = 0
  #isWritable = true
  /** Writes have been failing since the last warning. */
  #hasWarned = false

  constructor(
    create: (name: string) => VectorFile,
    logger: Logger,
    residentBytesMax = 0,
    longValueBytesMin?: number,
  ) {
    this.#longValueBytesMin = longValueBytesMin
    this.#residentBytesMax = residentBytesMax
    this.#create = create
    this.#logger = logger
  }

  /** The storage of one view. */
  storageOf(shard: ByteString, fields: readonly number[]): VectorStorage {
    const isWritable = (): boolean => this.#isWritable
    let isCorrupt = false
    return {
      fields,
      residentBytesMax: this.#residentBytesMax,
      longValueBytesMin: this.#longValueBytesMin,
      get isWritable() {
        return isWritable()
      },
      get isCorrupt() {
        return isCorrupt
      },
      create: () => this.#create(formatVectorFile(shard, ++this.#serial)),
      onWriteFailure: (error) => {
        if (!this.#hasWarned)
          this.#logger.warning(
            'writing a vector file failed; vectors and long values stay in memory until a retry succeeds',
            { error },
          )
        this.#hasWarned = true
        this.#isWritable = false
      },
      onCorruption: (error) => {
        if (!isCorrupt) this.#logger.error('a vector file is corrupt; reloading its shard', { error })
        isCorrupt = true
      },
    }
  }

  /** Allows writes again. True if one has failed since the last call. */
  resume(): boolean {
    const hasFailed = !this.#isWritable
    this.#hasWarned = hasFailed
    this.#isWritable = true
    return hasFailed
  }
}
