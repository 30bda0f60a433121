/**
 * Loads the search kernels of native/search: AVX2 on x64 and NEON on arm64, both for Linux. An x64 CPU without AVX2 gets only the
 * graph kernels, with SSE2. Other hosts search graphs with usearch. Without AVX2 or NEON, the one-bit pass and the exact scan
 * run in WebAssembly. Every call passes the exit gate (exit-gate.ts).
 *
 * Failure model: the addon returns undefined for invalid arguments, and accesses no memory outside them and its mapped file.
 * If that file becomes unreadable, a call returns `Status.unreadable`, and its results are invalid (native/search/mapping.c).
 */
import type { SearchKernel } from '../../env/nearest-index.ts'
import { nativeCall } from '../exit-gate.ts'
import { loadSearchAddon } from '../load-addon.js'

/** The numbers of search.h. */
export const Status = { ok: 0, unsupported: 1, malformed: 2, noMemory: 3, unreadable: 4 } as const

type Handle = { readonly brand: 'graph' }

export type GraphKernels = {
  /** Maps an index file, or returns a `Status`. The descriptor may be closed afterwards. */
  open(
    descriptor: number,
    sizeBytes: number,
  ): { readonly handle: Handle; readonly count: number; readonly connectivity: number } | number | undefined
  /** Idempotent. */
  close(handle: Handle): void
  /**
   * Walks the graph for each of the concatenated queries. `counts` receives the number of results of each query.
   * The queries share `labels` and `distances` in equal parts, whose length is the number of wanted results.
   */
  search(
    handle: Handle,
    queries: Uint8Array,
    counts: Uint32Array,
    labels: Uint32Array,
    distances: Float32Array,
    threads: number,
  ): number | undefined
  /** Writes the query's distance to the vector of each label. The status is `unsupported` unless the graph has all of them, consecutive from 0. */
  compare(handle: Handle, query: Uint8Array, labels: Uint32Array, distances: Float32Array): number | undefined
}

export type NativeKernels = GraphKernels & {
  /** Takes the arguments of `estimate` in kernel.wat, whose addresses are offsets in `memory`. */
  estimate(memory: Uint8Array, ...args: number[]): number | undefined
  /** The same for `score`. It also returns undefined unless the rows are 32-bit floats, and for a cosine that needs doubles. */
  score(memory: Uint8Array, ...args: number[]): number | undefined
}

let loaded: GraphKernels | NativeKernels | null | undefined

/** Null if the host has none. */
export function graphKernels(): GraphKernels | null {
  if (loaded !== undefined) return loaded
  const addon = nativeCall(loadSearchAddon) as GraphKernels | NativeKernels | null
  loaded = addon && {
    open: (...args) => nativeCall(() => addon.open(...args)),
    close: (handle) => nativeCall(() => addon.close(handle)),
    search: (...args) => nativeCall(() => addon.search(...args)),
    compare: (...args) => nativeCall(() => addon.compare(...args)),
    ...('estimate' in addon && {
      estimate: (...args) => nativeCall(() => addon.estimate(...args)),
      score: (...args) => nativeCall(() => addon.score(...args)),
    }),
  }
  return loaded
}

/** Null unless the host has all kernels, with AVX2 or NEON. */
export function nativeKernels(): NativeKernels | null {
  const kernels = graphKernels()
  return kernels !== null && 'estimate' in kernels ? (kernels as NativeKernels) : null
}

export function searchKernel(): SearchKernel {
  if (nativeKernels() === null) return 'portable'
  return process.arch === 'x64' ? 'avx2' : 'neon'
}
