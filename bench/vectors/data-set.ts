/**
 * What every store is given and asked: the pictures of Fashion-MNIST, two columns to filter by, and which rows are the right
 * answers. Those come from a plain loop over whole numbers, so no store is the judge of another; they are kept in a file.
 */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { gunzipSync } from 'node:zlib'
import { DIMENSION, readPictures } from '../../test/real-data/fashion-mnist.ts'

export const LIMIT = 10
/** Recall is measured with as many; the load goes round them. */
export const QUERIES = 500

const FETCH_LABELS = fileURLToPath(new URL('fetch-labels.sh', import.meta.url))
const LABEL_FILES = ['train-labels-idx1-ubyte.gz', 't10k-labels-idx1-ubyte.gz'] as const
const LABEL_HEADER_BYTES = 8
const QUERY_FILE = 't10k-images-idx3-ubyte.gz'
const IMAGE_HEADER_BYTES = 16
const CLASSES = 10
/** Of classes: shirts and sandals, trousers and sneakers … are far from each other. */
const FAR = 5
/** Knuth's multiplier: it scatters consecutive numbers over all of 32 bits. */
const SCATTER = 2_654_435_761

/** Which rows may be returned: of a random share, in percent, or of one class. */
export type RowFilter =
  | { readonly column: 'share'; readonly below: number }
  | { readonly column: 'class'; readonly is: number }

export const FILTERS = {
  none: 'all rows',
  half: '50 % of the rows, at random',
  tenth: '10 % of the rows, at random',
  hundredth: '1 % of the rows, at random',
  ownClass: 'same class as the query (10 %)',
  otherClass: 'different class from the query (10 %)',
} as const satisfies Readonly<Record<string, string>>
export type FilterName = keyof typeof FILTERS
export const FILTER_NAMES = Object.keys(FILTERS) as readonly FilterName[]

export type DataSet = {
  readonly rows: number
  readonly stored: Float32Array
  readonly classes: Uint8Array
  readonly queries: readonly Query[]
}

export type Query = { readonly vector: Float32Array; readonly class: number }

export function readDataSet(rows: number): DataSet {
  const { stored } = readPictures()
  assert(rows * DIMENSION <= stored.length, 'there are 60,000 pictures')
  const [classes] = readClasses()
  return { rows, stored: stored.subarray(0, rows * DIMENSION), classes, queries: readQueries() }
}

/** Without the pictures that are stored: whose memory is measured does not read them. */
export function readQueries(): readonly Query[] {
  const [, classes] = readClasses()
  const pixels = gunzipSync(readFileSync(join(fetchedFolder(), QUERY_FILE))).subarray(IMAGE_HEADER_BYTES)
  return Array.from({ length: QUERIES }, (_, at) => ({
    vector: Float32Array.from(pixels.subarray(at * DIMENSION, (at + 1) * DIMENSION)),
    class: classes[at] as number,
  }))
}

/** `readPictures` has filled it: the parent reads all before its children begin. */
function fetchedFolder(): string {
  return join(tmpdir(), 'holdfast-fashion-mnist')
}

export function readClasses(): readonly [Uint8Array, Uint8Array] {
  const folder = fetchedFolder()
  if (!LABEL_FILES.every((name) => existsSync(join(folder, name))))
    execFileSync('bash', [FETCH_LABELS, folder])
  return LABEL_FILES.map((name) =>
    gunzipSync(readFileSync(join(folder, name))).subarray(LABEL_HEADER_BYTES),
  ) as unknown as [Uint8Array, Uint8Array]
}

/** A number from 0 to 99 that has nothing to do with the picture. */
export function shareOf(row: number): number {
  return Math.floor(((Math.imul(row, SCATTER) >>> 0) / 2 ** 32) * 100)
}

export function filterFor(name: FilterName, query: Query): RowFilter | null {
  switch (name) {
    case 'none':
      return null
    case 'half':
      return { column: 'share', below: 50 }
    case 'tenth':
      return { column: 'share', below: 10 }
    case 'hundredth':
      return { column: 'share', below: 1 }
    case 'ownClass':
      return { column: 'class', is: query.class }
    case 'otherClass':
      return { column: 'class', is: (query.class + FAR) % CLASSES }
  }
}

export function passes(filter: RowFilter | null, row: number, classes: Uint8Array): boolean {
  if (filter === null) return true
  return filter.column === 'share' ? shareOf(row) < filter.below : classes[row] === filter.is
}

/** Of each filter and query, the squared distance of the last row that belongs to the answer. */
export type Truth = Readonly<Record<FilterName, readonly number[]>>

export function readTruth(data: DataSet): Truth {
  const folder = join(tmpdir(), 'holdfast-vector-bench')
  const file = join(folder, `truth-${data.rows}-${QUERIES}-${LIMIT}.json`)
  if (existsSync(file)) return JSON.parse(readFileSync(file, 'utf8')) as Truth
  const truth = findTruth(data)
  mkdirSync(folder, { recursive: true })
  writeFileSync(file, JSON.stringify(truth))
  return truth
}

function findTruth({ rows, stored, classes, queries }: DataSet): Truth {
  const found: Record<FilterName, number[]> = {
    none: [],
    half: [],
    tenth: [],
    hundredth: [],
    ownClass: [],
    otherClass: [],
  }
  const pixels = Int32Array.from(stored)
  const distances = new Int32Array(rows)
  for (const query of queries) {
    const vector = Int32Array.from(query.vector)
    for (let row = 0; row < rows; row++) distances[row] = squaredDistance(vector, pixels, row)
    for (const name of FILTER_NAMES) {
      const filter = filterFor(name, query)
      const allowed = distances.filter((_, row) => passes(filter, row, classes)).sort()
      found[name].push(allowed[Math.min(LIMIT, allowed.length) - 1] as number)
    }
  }
  return found
}

/** Exact: pixels are whole numbers up to 255, and the sum of 784 squares has less than 31 bits. */
function squaredDistance(query: Int32Array, stored: Int32Array, row: number): number {
  let sum = 0
  for (let at = 0, from = row * DIMENSION; at < DIMENSION; at++, from++) {
    const difference = ((query[at] as number) - (stored[from] as number)) | 0
    sum = (sum + Math.imul(difference, difference)) | 0
  }
  return sum
}

/** The share of the right rows among those that a store answered, query by query; a row that the filter forbids is an error. */
export function recallOf(
  data: DataSet,
  truth: Truth,
  name: FilterName,
  answers: readonly (readonly number[])[],
): number {
  const pixels = data.stored
  let found = 0
  for (const [at, rows] of answers.entries()) {
    const query = data.queries[at] ?? assert.fail('an answer for each query')
    const filter = filterFor(name, query)
    assert(rows.length <= LIMIT && new Set(rows).size === rows.length, 'up to ten different rows')
    for (const row of rows) {
      assert(passes(filter, row, data.classes), `row ${row} does not pass the filter ${name}`)
      let distance = 0
      for (let index = 0; index < DIMENSION; index++)
        distance += ((query.vector[index] as number) - (pixels[row * DIMENSION + index] as number)) ** 2
      if (distance <= (truth[name][at] as number)) found += 1
    }
  }
  return found / (answers.length * LIMIT)
}
