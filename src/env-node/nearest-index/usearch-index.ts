/**
 * Indexes by usearch, an HNSW graph in C++. What its Node binding leaves to us:
 *
 *   - It aborts the process over a damaged file: index-file.ts checks every byte first.
 *   - Opening takes dimension, metric and kind from the file: they are compared with what is expected.
 *   - How many candidates a search looks at is fixed for an index, unless more results are asked for: so they are.
 *   - It has no `close`, and V8 knows nothing of the memory behind its objects: see `unload`.
 *   - Told to open a file that it can't, it closes descriptor 0, whoever has that: it is only ever given files that are there.
 *   - It takes vectors with numbers that are none, and then the graph around them is broken: `build` refuses them.
 *   - `save` ignores errors of `fclose`, so a full disk leaves a truncated file: every saved file is loaded before it is used.
 */

import assert from 'node:assert/strict'
import { closeSync, fsyncSync, openSync, renameSync, rmSync, statSync } from 'node:fs'
import path from 'node:path'
import { threadId } from 'node:worker_threads'
import { Index, MetricKind, ScalarKind } from 'usearch'
import { storageError } from '../../base/errors.ts'
import {
  type BuildReport,
  type Candidates,
  INDEX_SETTINGS,
  type IndexBase,
  type IndexMetric,
  type IndexSettings,
  type IndexShape,
  type NearestIndex,
  type NearestIndexes,
  type VectorBatch,
} from '../../env/nearest-index.ts'
import { checkIndexFile, sealIndexFile } from './index-file.ts'
import { SelfSearch } from './self-search.ts'

const METRIC_KINDS = {
  L2: MetricKind.L2sq,
  IP: MetricKind.IP,
  COSINE: MetricKind.Cos,
  HAMMING: MetricKind.Hamming,
} as const satisfies Record<IndexMetric, MetricKind>

const SCALAR_KINDS = { bf16: ScalarKind.BF16, f16: ScalarKind.F16, f32: ScalarKind.F32 } as const

/** An index without vectors, stored beside the others: see `unload`. */
const EMPTY = 'empty.usearch'

export function createUsearchIndexes(): NearestIndexes {
  return { build, open }
}

function build(
  file: string,
  shape: IndexShape,
  batches: Iterable<VectorBatch>,
  {
    base = null,
    settings = INDEX_SETTINGS,
  }: { readonly base?: IndexBase | null; readonly settings?: IndexSettings } = {},
): BuildReport {
  const temporary = `${file}.tmp`
  try {
    rmSync(temporary, { force: true })
    if (!loadEmpty(makeEmpty(), path.dirname(file))) saveEmpty(path.dirname(file))
    const sample = writeGraph(temporary, shape, batches, base, settings)
    const sizeBytes = sealIndexFile(temporary, shape)
    // Of the file and not of the graph in memory: so the file is known to open.
    const index = open(temporary, shape)
    const selfRecall = sample.recall(index)
    index.close()
    renameSync(temporary, file)
    syncFolderOf(file)
    return { sizeBytes, selfRecall }
  } catch (error) {
    rmSync(temporary, { force: true })
    throw error
  }
}

function writeGraph(
  file: string,
  shape: IndexShape,
  batches: Iterable<VectorBatch>,
  base: IndexBase | null,
  settings: IndexSettings,
): SelfSearch {
  const index = makeIndex(shape, settings)
  const folder = path.dirname(file)
  const sample = new SelfSearch(shape)
  let count = base?.shape.count ?? 0
  try {
    if (base !== null) loadBase(index, base)
    for (const { rows, vectors, isKnown = false } of batches) {
      assert.equal(vectors.length, rows.length * shape.dimension)
      if (isKnown) {
        sample.takeAll(vectors)
        continue
      }
      if (rows.length === 0) continue
      if (!vectors.every(Number.isFinite))
        throw storageError('invalidFormat', { message: 'a vector contains NaN or an infinite value' })
      sample.take(vectors)
      index.add(BigUint64Array.from(rows, BigInt), vectors, 1)
      count += rows.length
    }
    assert.equal(count, shape.count, 'the vectors are as many as was said')
    index.save(file)
  } finally {
    unload(index, folder)
  }
  return sample
}

function loadBase(index: Index, { path: file, shape }: IndexBase): void {
  checkIndexFile(file, shape)
  index.load(file)
  assert.equal(index.size(), shape.count)
}

function open(file: string, shape: IndexShape): NearestIndex {
  checkIndexFile(file, shape)
  const index = makeIndex(shape, INDEX_SETTINGS)
  try {
    index.view(file)
  } catch (cause) {
    throw storageError('invalidHeader', {
      message: `index of vectors ${path.basename(file)}: the checksum is valid, but usearch cannot read it`,
      cause,
      hint: 'Another version of Holdfast wrote it. The index is rebuilt from the vectors.',
    })
  }
  assert.equal(index.size(), shape.count)
  if (shape.count > 0) assert.equal(index.dimensions(), shape.dimension)
  let isOpen = true
  return {
    search: (query, limit, expansion) => {
      assert(isOpen, 'the index is closed')
      return search(index, shape, query, limit, expansion)
    },
    close: () => {
      isOpen = false
      unload(index, path.dirname(file))
    },
  }
}

function search(
  index: Index,
  { metric, dimension, count }: IndexShape,
  query: Float32Array,
  limit: number,
  expansion: number,
): Candidates {
  assert.equal(query.length, dimension)
  assert(limit > 0 && expansion > 0)
  if (count === 0) return { rows: new Uint32Array(0), scores: new Float32Array(0) }
  const { keys, distances } = index.search(query, Math.min(count, Math.max(limit, expansion)), 1)
  const found = Math.min(limit, keys.length)
  // Keys have 64 bits, rows are their lower halves: a bigint for each would cost more than the rest.
  const halves = new Uint32Array(keys.buffer, keys.byteOffset, found * 2)
  const rows = new Uint32Array(found)
  const scores = distances.slice(0, found)
  const isSimilarity = metric === 'IP' || metric === 'COSINE'
  for (let index = 0; index < found; index++) {
    rows[index] = halves[index * 2] as number
    if (isSimilarity) scores[index] = 1 - (scores[index] as number)
  }
  return { rows, scores }
}

function makeIndex({ metric, dimension }: IndexShape, settings: IndexSettings): Index {
  return new Index({
    dimensions: dimension,
    metric: METRIC_KINDS[metric],
    quantization: metric === 'HAMMING' ? ScalarKind.B1 : SCALAR_KINDS[settings.quantization],
    connectivity: settings.connectivity,
    expansion_add: settings.expansionAdd,
    // The least: a search then looks at as many candidates as it is asked for results.
    expansion_search: 1,
    multi: false,
  })
}

/**
 * Frees the graph and unmaps its file at once, by loading the empty index in their place. It writes nothing, so it works on a
 * full disk. Without a valid empty index the garbage collector frees them later, and the next build rewrites that file.
 */
function unload(index: Index, folder: string): void {
  if (loadEmpty(index, folder)) assert.equal(index.size(), 0)
}

function makeEmpty(): Index {
  return makeIndex({ metric: 'L2', dimension: 1, count: 0 }, INDEX_SETTINGS)
}

/** False if the file is missing, truncated or corrupt. */
function loadEmpty(index: Index, folder: string): boolean {
  const file = path.join(folder, EMPTY)
  if ((statSync(file, { throwIfNoEntry: false })?.size ?? 0) === 0) return false
  try {
    index.load(file)
    return true
  } catch {
    return false
  }
}

function saveEmpty(folder: string): void {
  const temporary = path.join(folder, `${EMPTY}.${threadId}.tmp`)
  try {
    makeEmpty().save(temporary)
    makeEmpty().load(temporary)
    renameSync(temporary, path.join(folder, EMPTY))
  } finally {
    rmSync(temporary, { force: true })
  }
}

function syncFolderOf(file: string): void {
  const descriptor = openSync(path.dirname(file), 'r')
  try {
    fsyncSync(descriptor)
  } finally {
    closeSync(descriptor)
  }
}
