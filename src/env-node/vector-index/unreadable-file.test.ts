/**
 * An index whose file becomes unreadable, on every path that opens one. Truncation stands in for a bad sector.
 * test/faults/platforms/kernels.sh repeats this with sanitizers and on other CPUs.
 */
import assert from 'node:assert/strict'
import {
  closeSync,
  copyFileSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, it } from 'node:test'
import { createSimRandom } from '../../../sim/world/random.ts'
import { graphKernels, Status } from './native-kernels.ts'
import { createUsearchIndexes } from './usearch-index.ts'

const SHAPE = { metric: 'L2', dimension: 64, count: 300 } as const
const folder = mkdtempSync(join(tmpdir(), 'holdfast-unreadable-'))
after(() => rmSync(folder, { recursive: true }))

const random = createSimRandom(1)
const rows = new Uint32Array(SHAPE.count).map((_, at) => at)
const vectors = new Float32Array(SHAPE.count * SHAPE.dimension).map(() => random.next())
const queryOf = (row: number): Float32Array =>
  vectors.slice(row * SHAPE.dimension, (row + 1) * SHAPE.dimension)
const original = join(folder, 'original')
createUsearchIndexes().build(original, SHAPE, [{ rows, vectors }], { isQuantized: true })
const indexes = createUsearchIndexes()
const skip = graphKernels() === null
let copyCount = 0

function copyOfIndex(): string {
  const file = join(folder, `copy ${copyCount++}`)
  copyFileSync(original, file)
  return file
}

for (const threads of [1, 4])
  it(`lookups on ${threads} threads find nothing and report the file, and other indexes still answer`, {
    skip,
  }, () => {
    const [file, errors] = [copyOfIndex(), [] as string[]]
    const index = indexes.open(file, SHAPE, (error) => errors.push(error.name))
    const other = indexes.open(original, SHAPE)
    const queries = Array.from({ length: 64 }, (_, row) => queryOf(row))
    const counts = () =>
      new Set(index.searchEach?.(queries, 1, 100, threads).map((found) => found.rows.length))
    assert.deepEqual(counts(), new Set([1]))
    truncateSync(file, statSync(file).size >>> 3)
    assert.deepEqual([counts(), counts(), errors], [new Set([0]), new Set([0]), ['diskFault', 'diskFault']])
    assert.deepEqual([...other.search(queryOf(7), 1, 100).rows], [7])
    index.close()
    other.close()
    assert(!readFileSync('/proc/self/maps', 'utf8').includes(folder))
  })

it('a search throws a typed error if no callback receives it', { skip }, () => {
  const file = copyOfIndex()
  const index = indexes.open(file, SHAPE)
  truncateSync(file, 0)
  assert.throws(() => index.search(queryOf(7), 1, 100), {
    name: 'diskFault',
    message: /copy \d+: .*unreadable/,
  })
  index.close()
})

it('the 8-bit scan declines, and the kernels refuse a file that shrinks while they open it', { skip }, () => {
  const [file, errors] = [copyOfIndex(), [] as string[]]
  const index = indexes.open(file, SHAPE, (error) => errors.push(error.name))
  assert.equal(index.compareCodes?.(queryOf(7), rows)?.distances[7], 0)
  truncateSync(file, 0)
  assert.deepEqual([index.compareCodes?.(queryOf(7), rows), errors], [null, ['diskFault']])
  index.close()
  const descriptor = openSync(file, 'r')
  assert.equal(graphKernels()?.open(descriptor, statSync(original).size), Status.unreadable)
  closeSync(descriptor)
})

it('an index that usearch has opened does not depend on its file', () => {
  const file = copyOfIndex()
  const index = createUsearchIndexes(null).open(file, SHAPE)
  truncateSync(file, 0)
  assert.deepEqual([...index.search(queryOf(7), 1, 100).rows], [7])
  index.close()
})
