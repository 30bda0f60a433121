/**
 * Stores the ends of an archive, so that finding them needs no slow listing (docs/internals/formats/archive.md#objects). In a versioned
 * bucket, a listing from the start passes every object that retention has ever deleted. In a directory, any listing reads the whole folder.
 *
 * Failure model: a hint may be absent, corrupt or stale. A lookup checks it against the objects, and the caller lists them if it fails.
 */
import { Buffer } from 'node:buffer'
import { StorageError } from '../../../base/errors/errors.ts'
import type { ObjectStore } from '../../../env/object-store.ts'
import { archiveObject } from './archive-object.ts'

/** The archiver writes at most this many objects beyond the hint `last`. */
const HINT_INTERVAL = 32

type End = 'first' | 'last'

export class BoundHints {
  /** Only a directory has the hint `last`, because a service can start a listing anywhere. */
  readonly isDirectory: boolean
  readonly #store: ObjectStore
  readonly #clusterId: string

  constructor(store: ObjectStore, clusterId: string) {
    this.#store = store
    this.#clusterId = clusterId
    this.isDirectory = store.location.startsWith('file:')
  }

  /** A sequence before the first object, after which a listing may start. */
  async beforeFirst(): Promise<number> {
    const first = (await this.#read('first')) ?? 1
    return first === 1 || (await this.#has(first - 1)) ? 0 : first - 1
  }

  async last(): Promise<number | null> {
    const hint = this.isDirectory ? await this.#read('last') : null
    if (hint === null) return null
    // An object in the second interval shows that the hint is stale.
    const exist = await Promise.all(
      Array.from({ length: 2 * HINT_INTERVAL + 1 }, (_, at) => this.#has(hint + at)),
    )
    const offset = exist.lastIndexOf(true)
    return offset < 0 || offset > HINT_INTERVAL ? null : hint + offset
  }

  async beforeAppend(sequence: number): Promise<void> {
    if (this.isDirectory && sequence % HINT_INTERVAL === 0) await this.#write('last', sequence - 1)
  }

  /** `first` is the oldest remaining object, or null if there is none. */
  async afterDelete(first: number | null): Promise<void> {
    if (first === null) await this.#store.delete([this.#name('first'), this.#name('last')])
    else if (first > 1) await this.#write('first', first)
  }

  async #read(end: End): Promise<number | null> {
    try {
      const text = (await this.#store.get(this.#name(end))).toString()
      return /^[1-9]\d{0,14}\n$/.test(text) ? Number(text) : null
    } catch (error) {
      if (error instanceof StorageError && error.name === 'objectMissing') return null
      throw error
    }
  }

  async #write(end: End, sequence: number): Promise<void> {
    await this.#store.put(this.#name(end), Buffer.from(`${sequence}\n`))
  }

  async #has(sequence: number): Promise<boolean> {
    return (await this.#store.head(archiveObject(this.#clusterId, sequence))) !== null
  }

  #name(end: End): string {
    return `log-bounds/${this.#clusterId}/${end}`
  }
}
