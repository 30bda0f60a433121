/**
 * The ordered record of an unfinished step's calls (docs/internals/design/collections/migrations.md). Each call of a repeated step claims the
 * entry that an earlier run wrote for it.
 *
 * Failure model: an entry is stored before its call is sent, so a call without an entry has had no effect.
 */
import { createHash } from 'node:crypto'
import type { RowKey } from '../../api/api.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'

/** For each kind of row call and table, such as `Insert users`: how many have succeeded, and the results of the first ones. */
export type RowCalls = Record<string, { count: number; readonly results: unknown[] }>

export type Entry = {
  readonly index: number
  /** An operation, `backfill`, `rebuild` or `once`. */
  readonly call: string
  readonly name: string
  /** Covers the arguments, or the code of a backfill or rebuild. */
  digest: string
  /** The creation time of the collection that had `name` before the call. Null if there was none. */
  target: number | null
  /** The path of the enclosing `once` blocks. */
  block: string
  /** The second argument, if it is a name. */
  to?: string
  isDone?: boolean
  result?: unknown
  /** The earlier row calls that would have another effect after this call. */
  supersedes?: RowCalls | undefined
  /** This and the next members describe a backfill or rebuild. `number` is part of the key of its progress. */
  number?: number
  /** The digest and the shape of each version of the function that has run. */
  fingerprints?: readonly string[]
  /** A short digest of each token in the shape of the latest such version. */
  tokens?: readonly string[]
  /** A row that the backfill has passed, and the fields that its function returned for it. */
  sample?: { readonly key: RowKey; readonly fields: readonly string[] } | undefined
  /** Newer rows may be in the new format, so the backfill must not continue. */
  isSealed?: boolean
  /** Names the latest attempt of a rebuild that may have switched. */
  token?: string | undefined
}

export type EntryStore = {
  /** Rejects if another process has taken the lock. */
  readonly write: (saved: readonly Entry[], erased: readonly Entry[]) => Promise<void>
  /** Sends the write at once, without checking the lock. */
  readonly overwrite: (entry: Entry) => Promise<unknown>
  /** Reads and writes the markers by which release 0.7 recognizes a finished schema change. */
  readonly has: (key: string) => Promise<boolean>
  readonly add: (key: string) => Promise<void>
}

export class StepRecord {
  readonly store: EntryStore
  /** The entries of earlier runs that this run has not reached. */
  readonly unclaimed: Set<Entry>
  /** The fingerprints of the function that has claimed an entry in this run. */
  readonly claimants: Map<Entry, readonly string[]> = new Map()
  #entries: Entry[]
  #nextIndex: number

  constructor(store: EntryStore, entries: readonly Entry[]) {
    this.store = store
    this.#entries = entries.toSorted((left, right) => left.index - right.index)
    this.unclaimed = new Set(this.#entries)
    this.#nextIndex = (this.#entries.at(-1)?.index ?? 0) + 1
  }

  get entries(): readonly Entry[] {
    return this.#entries
  }

  after({ index }: Entry): Entry[] {
    return this.#entries.filter((entry) => entry.index > index)
  }

  /** Omits a drop or rename that the catalog has shown to be unapplied. */
  appliedAfter(entry: Entry): Entry[] {
    return this.after(entry).filter(
      ({ call, isDone, target }) => isDone === true || target === null || !['drop', 'rename'].includes(call),
    )
  }

  claim(matches: (entry: Entry) => boolean): Entry | undefined {
    const entry = [...this.unclaimed].find(matches)
    if (entry !== undefined) this.unclaimed.delete(entry)
    return entry
  }

  /** The entry is not stored until `save`. */
  append(call: Omit<Entry, 'index'>): Entry {
    const entry = { ...call, index: this.#nextIndex++ }
    this.#entries.push(entry)
    return entry
  }

  save(entry: Entry, changes: Partial<Entry> = {}): Promise<void> {
    return this.store.write([Object.assign(entry, changes)], [])
  }

  erase(erased: readonly Entry[]): Promise<void> {
    this.#entries = this.#entries.filter((entry) => !erased.includes(entry))
    for (const entry of erased) this.unclaimed.delete(entry)
    return this.store.write([], erased)
  }

  /** Whether a later call has taken the entry's name from its collection. */
  isDisplaced(entry: Entry): boolean {
    return this.appliedAfter(entry).some(({ call, name }) => name === entry.name && DISPLACING.includes(call))
  }
}

/** Whether the backfill or rebuild may have changed a row. */
export function hasProgress({ sample, token }: Entry): boolean {
  return (sample ?? token) !== undefined
}

export const DISPLACING: readonly string[] = ['drop', 'rename', 'setAlias', 'dropAlias']
/** After these calls, the step can no longer read what it read before them. */
export const DESTRUCTIVE: readonly string[] = [...DISPLACING, 'dropField', 'renameField']

export function digestOf(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 16)
}

/** Whether a call that has failed with this error may have been applied. */
export function isInDoubt(error: unknown): boolean {
  return error instanceof HoldfastError && ['outcomeUnknown', 'closed'].includes(error.code)
}
