/**
 * The part of usearch that Holdfast uses. Loading the addon and every call into it are guarded against process exit
 * (exit-gate.ts).
 */
import { relative } from 'node:path'
import type * as Usearch from 'usearch'
import { nativeCall } from '../exit-gate.ts'
import { loadAddon } from '../load-addon.js'

const usearch = nativeCall(() => loadAddon('usearch') as typeof Usearch)

export const MetricKind: typeof Usearch.MetricKind = usearch.MetricKind
export const ScalarKind: typeof Usearch.ScalarKind = usearch.ScalarKind

export class Index {
  readonly #native: Usearch.Index

  constructor(config: Usearch.IndexConfig) {
    this.#native = nativeCall(() => new usearch.Index(config))
  }

  add(keys: BigUint64Array, vectors: Float32Array | Int8Array, threads: number): void {
    nativeCall(() => this.#native.add(keys, vectors, threads))
  }

  search(queries: Float32Array | Int8Array, count: number, threads: number): Usearch.Matches {
    return nativeCall(() => this.#native.search(queries, count, threads))
  }

  size(): number {
    return nativeCall(() => this.#native.size())
  }

  dimensions(): number {
    return nativeCall(() => this.#native.dimensions())
  }

  connectivity(): number {
    return nativeCall(() => this.#native.connectivity())
  }

  save(file: string): void {
    nativeCall(() => this.#native.save(nativePath(file)))
  }

  load(file: string): void {
    nativeCall(() => this.#native.load(nativePath(file)))
  }

  /** Windows cannot replace or delete a file that usearch has mapped, so there the graph is read into memory. */
  view(file: string): void {
    if (process.platform === 'win32') this.load(file)
    else nativeCall(() => this.#native.view(file))
  }
}

/** On Windows, usearch opens only ASCII paths. A relative path omits the usual other characters: those of the user's name. */
function nativePath(file: string): string {
  return process.platform === 'win32' && /\P{ASCII}/u.test(file) ? relative('.', file) : file
}
