/**
 * Compares index settings on one data set, in process and on one thread, so that the graphs are reproducible:
 *
 *   node bench/vectors/graph-sweep.ts text 16/100 32/200 32/200/f32 32/200/i8/4
 *
 * A point is `M/efConstruction[/component type[/segments]]`. Rescoring is exact, so the recall at a rescoring depth is the share
 * of the true neighbours among that many leading candidates. Search times exclude the rescoring.
 */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { BuildOptions, NearestIndex, VectorBatch } from '../../src/env/nearest-index.ts'
import { createUsearchIndexes } from '../../src/env-node/vector-index/usearch-index.ts'
import { numberOption } from '../../tools/number-option.ts'
import { choose } from '../choose.ts'
import { short, table } from '../reports/markdown.ts'
import { DATA_SET_NAMES, DATA_SETS, LIMIT, prepareVectors, readBatches, readQueries } from './data-set.ts'
import { readTruth } from './ground-truth.ts'

const CANDIDATES = [20, 28, 40, 56, 80, 112, 160, 224, 320, 448, 640, 896, 1_280]
const DEPTHS = [LIMIT, 12, 2 * LIMIT, Number.POSITIVE_INFINITY]
const RECALL_MAX = 0.995
const SAMPLE_ROWS = 2_500

const [name = 'text', ...points] = process.argv.slice(2)
const data = DATA_SETS[choose('data set', name, DATA_SET_NAMES)[0] ?? assert.fail()]
await prepareVectors(data)
const [queries, truth, batches] = [readQueries(data), readTruth(data, 'all'), [...readBatches(data)]]
const nearest = createUsearchIndexes()

function cpuUs(): number {
  const { user, system } = process.cpuUsage()
  return user + system
}

/** Like a node, trains the quantiser on evenly spaced rows. */
function build(
  file: string,
  part: typeof batches,
  options: BuildOptions,
): { index: NearestIndex; sizeBytes: number } {
  const all = part.flatMap(({ vectors }) => vectors)
  const sample = all.filter((_, row) => row % Math.ceil(all.length / SAMPLE_ROWS) === 0)
  const input: VectorBatch[] = [
    {
      rows: new Uint32Array(sample.length),
      vectors: Float32Array.from(sample.flatMap((one) => [...one])),
      isSample: true,
    },
    ...part.map(({ from, vectors, matrix }) => ({
      rows: Uint32Array.from(vectors, (_, at) => from + at),
      vectors: matrix,
    })),
  ]
  const shape = { metric: 'L2', dimension: data.dimension, count: all.length } as const
  const { sizeBytes } = nearest.build(file, shape, input, options)
  return { index: nearest.open(file, shape), sizeBytes }
}

function measure(indexes: readonly NearestIndex[], candidates: number): { recall: number; cells: string[] } {
  const beganUs = cpuUs()
  const found = queries.map((query) =>
    indexes.map((index) => index.search(query, candidates, candidates).rows),
  )
  const searchUs = (cpuUs() - beganUs) / queries.length
  const recalls = DEPTHS.map((depth) => {
    const hits = truth.map((rows, at) =>
      rows.filter((row) => found[at]?.some((some) => some.subarray(0, depth).includes(row))),
    )
    return hits.reduce((sum, { length }) => sum + Math.min(LIMIT, length), 0) / (LIMIT * queries.length)
  })
  return {
    recall: Math.max(...recalls),
    cells: [String(candidates), short(searchUs), ...recalls.map((recall) => recall.toFixed(4))],
  }
}

function sweep(point: string, directory: string): void {
  const [degree = '', effort = '', typeName = 'i8', segments = '1'] = point.split('/')
  const [type = 'i8'] = choose('component type', typeName, ['i8', 'f16', 'f32'] as const)
  const settings = {
    connectivity: numberOption('M', degree),
    expansionAdd: numberOption('efConstruction', effort),
    ...(type !== 'i8' && { quantization: type }),
  }
  const length = numberOption('segments', segments)
  const step = batches.length / length
  const beganUs = cpuUs()
  const built = Array.from({ length }, (_, at) =>
    build(join(directory, `${point.replaceAll('/', '-')}.${at}`), batches.slice(at * step, (at + 1) * step), {
      settings,
      isQuantized: type === 'i8',
    }),
  )
  const rowBytes = built.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) / data.rows
  console.log(
    `\n${point}: built in ${short((cpuUs() - beganUs) / 1e6)} s of CPU time; ${short(rowBytes)} bytes per row\n`,
  )
  const indexes = built.map(({ index }) => index)
  const rows: string[][] = []
  for (const candidates of CANDIDATES) {
    const { recall, cells } = measure(indexes, candidates)
    rows.push(cells)
    if (recall >= RECALL_MAX) break
  }
  const calibrated = Math.max(...indexes.map((index) => index.calibratedExpansion ?? assert.fail()))
  rows.push(measure(indexes, calibrated).cells.with(0, `${calibrated} (default)`))
  console.log(
    table(['Candidates', 'CPU time, µs', ...DEPTHS.map((depth) => `Recall at depth ${depth}`)], rows),
  )
  for (const index of indexes) index.close()
}

const directory = mkdtempSync(join(tmpdir(), 'holdfast-graph-sweep-'))
try {
  for (const point of points) sweep(point, directory)
} finally {
  rmSync(directory, { recursive: true })
}
