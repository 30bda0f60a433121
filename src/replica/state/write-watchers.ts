/**
 * Notifies watchers of applied writes. Every command passes through here, so watchers are indexed by key prefix: the
 * cost depends on the number of writes, not on the number of watchers.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import type { Write } from '../../base/machine.ts'

/** Callbacks must be fast. */
export type WriteWatcher = {
  /** If set, reports only commands that write a key with this prefix or change the scope. All prefixes have equal length. */
  readonly prefix?: ByteString
  readonly onWrites: (writes: readonly Write[], clearsData: boolean) => void
  /** A snapshot has replaced the state. */
  readonly onInstalled?: () => void
}

/**
 * The number of leading characters in the quick check of a key against the watched prefixes. Nearly all keys differ from
 * them within this many.
 */
const BEGIN_CHARS = 2

export class WriteWatchers {
  readonly #all = new Set<WriteWatcher>()
  readonly #globalWatchers = new Set<WriteWatcher>()
  readonly #byPrefix = new Map<ByteString, Set<WriteWatcher>>()
  #prefixLength = 0
  #begin = ''

  /** Returns a function that removes the watcher. */
  add(watcher: WriteWatcher): () => void {
    const { prefix } = watcher
    this.#all.add(watcher)
    if (prefix === undefined) {
      this.#globalWatchers.add(watcher)
      return () => {
        this.#all.delete(watcher)
        this.#globalWatchers.delete(watcher)
      }
    }
    this.#expect(prefix)
    const same = this.#byPrefix.get(prefix) ?? new Set()
    this.#byPrefix.set(prefix, same.add(watcher))
    return () => {
      this.#all.delete(watcher)
      same.delete(watcher)
      if (same.size === 0 && this.#byPrefix.get(prefix) === same) this.#byPrefix.delete(prefix)
    }
  }

  notify(writes: readonly Write[], clearsData: boolean, isScopeNew: boolean): void {
    if (this.#all.size === 0) return
    if (isScopeNew) {
      for (const watcher of this.#all) watcher.onWrites(writes, clearsData)
      return
    }
    for (const watcher of this.#globalWatchers) watcher.onWrites(writes, clearsData)
    if (this.#byPrefix.size === 0) return
    const reported = new Set<ByteString>()
    let prefix: ByteString | null = null
    for (let at = 0; at < writes.length; at++) {
      const { key } = writes[at] as Write
      // The writes with one prefix usually follow each other.
      if (!key.startsWith(this.#begin) || (prefix !== null && key.startsWith(prefix))) continue
      if (key.length < this.#prefixLength) continue
      prefix = key.slice(0, this.#prefixLength)
      const watchers = this.#byPrefix.get(prefix)
      if (watchers === undefined || reported.has(prefix)) continue
      reported.add(prefix)
      for (const watcher of watchers) watcher.onWrites(writes, clearsData)
    }
  }

  notifyInstalled(): void {
    for (const watcher of this.#all) watcher.onInstalled?.()
  }

  #expect(prefix: ByteString): void {
    const begin = prefix.slice(0, BEGIN_CHARS)
    if (this.#byPrefix.size > 0) assert(prefix.length === this.#prefixLength && begin === this.#begin)
    this.#prefixLength = prefix.length
    this.#begin = begin
  }
}
