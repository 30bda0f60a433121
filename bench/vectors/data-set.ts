/** The data sets. Their vectors are cached as raw float32 files and read in batches, so no measured process holds them all. */
import assert from 'node:assert/strict'
import { closeSync, existsSync, mkdirSync, openSync, readSync, renameSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import {
  DIMENSION as PICTURE_DIMENSION,
  readPictures,
} from '../../test/integration/real-data/fashion-mnist.ts'
import { CLUSTERED_DIMENSION, clusteredVectors } from './clustered.ts'
import { embedGlosses, TEXT_DIMENSION } from './text-embeddings.ts'

export const LIMIT = 10
export const QUERIES = 200
/** The percentage of the rows that the searches of each scope admit: those whose `share` is below it. */
export const PERCENTS = { all: 100, half: 50, filtered: 10, selective: 1 } as const
export type Scope = keyof typeof PERCENTS

const FILTER_CONSTANTS = 999_999
const BATCH_ROWS = 1_000
const TEXT_ROWS = 100_000
const CLUSTERED_ROWS = 1_000_000
const WIDE_ROWS = 500_000
/** The number of values of `rankOf`. */
export const RANKS = 1_000_000
/** Knuth's multiplicative hash. */
const SCATTER = 2_654_435_761

type Vectors = { readonly stored: Float32Array; readonly queries: Float32Array }

const SOURCES = {
  'fashion-mnist': (): Vectors => readPictures(),
  wordnet: (): Promise<Vectors> => embedGlosses(QUERIES),
  'wordnet-half': (): Promise<Vectors> => embedGlosses(QUERIES, (at) => at < TEXT_ROWS / 2),
  clustered: (): Vectors => ({
    stored: clusteredVectors('rows', CLUSTERED_ROWS),
    queries: clusteredVectors('queries', QUERIES),
  }),
  'wide-tenth': (): Vectors => wideVectors(WIDE_ROWS / 10),
  wide: (): Vectors => wideVectors(WIDE_ROWS),
} as const

export type DataSet = {
  readonly title: string
  readonly source: keyof typeof SOURCES
  /** The data set is this prefix of its source. */
  readonly rows: number
  readonly dimension: number
  /** Whether filtered searches are measured too. */
  readonly hasFilter: boolean
  /** The table has the columns of tenant-filters.ts instead of `share`. */
  readonly hasTenants?: boolean
}

const clustered = { source: 'clustered', dimension: CLUSTERED_DIMENSION, hasFilter: false } as const

export const DATA_SETS = {
  'fashion-mnist': {
    title: 'Fashion-MNIST',
    source: 'fashion-mnist',
    rows: 60_000,
    dimension: PICTURE_DIMENSION,
    hasFilter: true,
  },
  text: { title: 'Text', source: 'wordnet', rows: TEXT_ROWS, dimension: TEXT_DIMENSION, hasFilter: true },
  'text-50k': {
    title: 'Text 50k',
    source: 'wordnet-half',
    rows: TEXT_ROWS / 2,
    dimension: TEXT_DIMENSION,
    hasFilter: true,
  },
  '10k': { ...clustered, title: 'Clustered 10k', rows: 10_000 },
  '100k': { ...clustered, title: 'Clustered 100k', rows: 100_000 },
  '1m': { ...clustered, title: 'Clustered 1M', rows: CLUSTERED_ROWS },
} as const satisfies Readonly<Record<string, DataSet>>

const wide = { dimension: TEXT_DIMENSION, hasFilter: true } as const

/** Clustered vectors with the dimension of Text, which has too few rows for tenants.ts. */
export const WIDE_SETS = {
  'wide-50k': { ...wide, title: 'Wide 50k', source: 'wide-tenth', rows: WIDE_ROWS / 10 },
  'wide-500k': { ...wide, title: 'Wide 500k', source: 'wide', rows: WIDE_ROWS },
} as const satisfies Readonly<Record<string, DataSet>>

export type DataSetName = keyof typeof DATA_SETS
export const DATA_SET_NAMES = Object.keys(DATA_SETS) as readonly DataSetName[]

export type Batch = {
  readonly from: number
  readonly vectors: readonly Float32Array[]
  readonly matrix: Float32Array
}

export function cachePath(name: string): string {
  return join(import.meta.dirname, '../../.programs/vector-data', name)
}

/** An interrupted write leaves no file under the final name. */
export function writeCache(path: string, content: string | Float32Array): void {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(`${path}.partial`, content)
  renameSync(`${path}.partial`, path)
}

/** Downloads or generates the vectors unless they are cached. */
export async function prepareVectors({ source }: DataSet): Promise<void> {
  if (existsSync(cachePath(`${source}.rows`))) return
  const { stored, queries } = await SOURCES[source]()
  writeCache(cachePath(`${source}.queries`), queries)
  writeCache(cachePath(`${source}.rows`), stored)
}

export function* readBatches({ source, rows, dimension }: DataSet): Generator<Batch> {
  for (let from = 0; from < rows; from += BATCH_ROWS)
    yield readBatch(`${source}.rows`, dimension, from, Math.min(BATCH_ROWS, rows - from))
}

export function readQueries({ source, dimension }: DataSet): readonly Float32Array[] {
  return readBatch(`${source}.queries`, dimension, 0, QUERIES).vectors.map((vector) => vector.slice())
}

function readBatch(name: string, dimension: number, from: number, count: number): Batch {
  const matrix = new Float32Array(count * dimension)
  const file = openSync(cachePath(name), 'r')
  try {
    const position = from * dimension * Float32Array.BYTES_PER_ELEMENT
    assert.equal(readSync(file, matrix, { position }), matrix.byteLength, `${name} has too few vectors`)
  } finally {
    closeSync(file)
  }
  const vectors = Array.from({ length: count }, (_, at) =>
    matrix.subarray(at * dimension, (at + 1) * dimension),
  )
  return { from, vectors, matrix }
}

/** The filter column: a number from 0 to 99 that is independent of the vector. */
export function shareOf(row: number): number {
  return Math.floor(((Math.imul(row, SCATTER) >>> 0) / 2 ** 32) * 100)
}

/** As `shareOf`, with `RANKS` values. */
export function rankOf(row: number): number {
  return Math.floor(((Math.imul(row, SCATTER) >>> 0) / 2 ** 32) * RANKS)
}

export function scopesOf({ hasFilter }: DataSet): readonly Scope[] {
  return hasFilter ? (Object.keys(PERCENTS) as Scope[]) : ['all']
}

export function filterOf(scope: Scope): string {
  return `share < ${PERCENTS[scope]}`
}

/** As `filterOf`, with a new constant on each call, so that Holdfast cannot reuse the matching rows. */
export function uncachedFilters(): typeof filterOf {
  let count = 0
  return (scope) => {
    count = (count % FILTER_CONSTANTS) + 1
    return `share < ${PERCENTS[scope] - 1 + count / (FILTER_CONSTANTS + 1)}`
  }
}

function wideVectors(rows: number): Vectors {
  return {
    stored: clusteredVectors('rows', rows, TEXT_DIMENSION),
    queries: clusteredVectors('queries', QUERIES, TEXT_DIMENSION),
  }
}

export function rawMib({ rows, dimension }: DataSet): number {
  return (rows * dimension * Float32Array.BYTES_PER_ELEMENT) / 2 ** 20
}
