/**
 * Derives a group's key list from its stored runs, for a node that has no key file of the backup that it extends. That node then
 * continues the chain with a download instead of a full upload.
 *
 * Failure model: at its end the cursor compares the list with the backup's state hash, and throws `KeyFileUnusable` if they differ.
 */
import type { ByteString } from '../../../base/bytes.ts'
import { recordHash, StateHash } from '../../../base/hash64.ts'
import type { GroupBackup } from '../format/manifest.ts'
import { type RunSource, readMerged } from '../objects/run-reader.ts'
import type { Run } from '../objects/run-records.ts'
import { addFingerprint, fingerprintOf, type KeyCursor, KeyFileUnusable } from './key-file.ts'

const PAGE_ENTRIES = 1_024

type Entry = { readonly key: ByteString; readonly fingerprint: ByteString }

export type Derivation = {
  readonly source: RunSource
  readonly saved: GroupBackup
  readonly partitionOf: (key: ByteString) => number
  /** The key list of an earlier backup of the chain, or null. The cursor closes it. */
  readonly earlier: KeyCursor | null
  /** The runs of `saved` that the earlier backup lacks; all of them without one. */
  readonly runs: readonly Run[]
}

export class StoredKeys implements KeyCursor {
  readonly #earlier: KeyCursor | null
  readonly #pages: AsyncGenerator<readonly Entry[]>
  #page: readonly Entry[] = []
  #next = 0
  key: ByteString | null = null
  fingerprint: ByteString = ''

  /** Call `load` for the first entry. */
  constructor(derivation: Derivation) {
    this.#earlier = derivation.earlier
    this.#pages = checkedPages(derivation)
  }

  advance(): boolean {
    const entry = this.#page[this.#next]
    if (entry === undefined) return false
    this.#next += 1
    this.key = entry.key
    this.fingerprint = entry.fingerprint
    return true
  }

  async load(): Promise<void> {
    while (!this.advance()) {
      const next = await this.#pages.next()
      if (next.done === true) {
        this.key = null
        return
      }
      this.#page = next.value
      this.#next = 0
    }
  }

  async close(): Promise<void> {
    await this.#pages.return(undefined)
    await this.#earlier?.close()
  }
}

async function* checkedPages(derivation: Derivation): AsyncGenerator<readonly Entry[]> {
  const { saved, partitionOf } = derivation
  const hash = new StateHash()
  for await (const page of pagesOf(derivation)) {
    for (const { key, fingerprint } of page) addFingerprint(hash, partitionOf(key), fingerprint)
    yield page
  }
  if (hash.digest() !== saved.digest)
    throw new KeyFileUnusable(`the stored runs of group ${saved.group} do not add up to its state hash`)
}

/** Applies the records of the runs to the earlier list. */
async function* pagesOf({ source, earlier, runs }: Derivation): AsyncGenerator<readonly Entry[]> {
  const page: Entry[] = []
  for await (const records of readMerged(source, runs)) {
    for (const { key, value } of records) {
      while (earlier !== null && earlier.key !== null && earlier.key <= key) {
        if (earlier.key < key) page.push({ key: earlier.key, fingerprint: earlier.fingerprint })
        if (!earlier.advance()) await earlier.load()
        if (page.length >= PAGE_ENTRIES) yield page.splice(0)
      }
      if (value === null) continue
      recordHash(key, value)
      page.push({ key, fingerprint: fingerprintOf(value) })
    }
    yield page.splice(0)
  }
  while (earlier !== null && earlier.key !== null) {
    page.push({ key: earlier.key, fingerprint: earlier.fingerprint })
    if (!earlier.advance()) await earlier.load()
    if (page.length >= PAGE_ENTRIES) yield page.splice(0)
  }
  yield page
}
