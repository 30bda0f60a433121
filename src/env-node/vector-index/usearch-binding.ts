/**
 * The part of usearch that Holdfast uses. Loading the addon and every call into it are guarded against process exit
 * (exit-gate.ts).
 */
import { writeFileSync } from 'node:fs'
import { relative } from 'node:path'
import type * as Usearch from 'usearch'
import { storageError } from '../../base/errors/errors.ts'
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
    // usearch would create the file readable by all users, but keeps the mode of an existing one.
    writeFileSync(file, '', { mode: 0o600 })
    withNativePath(file, (path) => this.#native.save(path))
  }

  load(file: string): void {
    withNativePath(file, (path) => this.#native.load(path))
  }
}

/** On Windows, usearch opens only ASCII paths. A relative path omits the usual other characters: those of the user's name. */
function withNativePath(file: string, call: (path: string) => void): void {
  const isUnsupported = (path: string): boolean => process.platform === 'win32' && /\P{ASCII}/u.test(path)
  const path = isUnsupported(file) ? relative('.', file) : file
  try {
    nativeCall(() => call(path))
  } catch (cause) {
    if (!isUnsupported(path)) throw cause
    throw storageError('invalidConfiguration', {
      message: `usearch cannot open ${file}: on Windows, the path must be ASCII`,
      hint: 'Choose a data directory whose path, relative to the working directory, has only ASCII characters.',
      cause,
    })
  }
}
