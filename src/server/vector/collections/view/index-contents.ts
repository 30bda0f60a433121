/**
 * The input of a segment's index build: the live rows that have a vector, or those of them that an earlier
 * index lacks. They are read from the segment in batches, on demand.
 */
import type { VectorBatch } from '../../../../env/nearest-index.ts'
import { countBits, intersect, rowsOfBits, setBits } from '../../../../vector/bitmap.ts'
import { toNumbers } from '../../../../vector/distance/to-numbers.ts'
import type { Field } from '../../../../vector/schema.ts'
import type { Segment } from '../../../../vector/view/segment.ts'
import type { IndexFile } from './index-file-name.ts'

const BATCH_ROWS_MAX = 4_000
/** Bounds the memory of a batch or sample, and the time for which gathering it delays searches. */
const BATCH_NUMBERS_MAX = 1_000_000
/** An index with more dead rows than that is rebuilt instead of extended. */
const DEAD_SHARE_MAX = 0.2
/** Rows sampled from the base, to check that it is still searched well. */
const BASE_SAMPLE_ROWS_MAX = 500

export type IndexContents = {
  /** The number of vectors in the finished index. */
  readonly count: number
  /** The index that this build extends. */
  readonly base: IndexFile | null
  /** Returns the next batch, or null after the last. */
  readonly next: () => VectorBatch | null
}

/**
 * The contents of an index of the first `end` rows. `earlier`: an index of fewer rows of the same segment. Null: the field has no
 * vectors yet.
 */
export function contentsOf(
  segment: Segment,
  field: Field,
  earlier: IndexFile | null,
  end: number,
): IndexContents | null {
  const vectors = segment.vectorsOf(field.id)
  if (vectors === null) return null
  const included = includedRows(segment, vectors.present)
  const living = earlier === null ? 0 : countBits(included, earlier.rows)
  const base = earlier !== null && living >= earlier.count * (1 - DEAD_SHARE_MAX) ? earlier : null
  const rows = rowsOfBits(included, end)
  const known = base === null ? 0 : living
  // The quantiser is trained on the whole segment, because later builds keep it.
  const sample =
    known > 0
      ? sampleOf(rows.subarray(0, known), Math.min(batchRowsOf(field), BASE_SAMPLE_ROWS_MAX))
      : sampleOf(rowsOfBits(included, segment.count), batchRowsOf(field))
  const batches = batchesOf(sample, rows.subarray(known), field, (wanted) =>
    toNumbers(field.type, segment.vectorsOf(field.id)?.table.gather(wanted) ?? new Uint8Array()),
  )
  return {
    count: (base?.count ?? 0) + rows.length - known,
    base,
    next: () => batches.next().value ?? null,
  }
}

function batchRowsOf({ dimension }: Field): number {
  return Math.min(BATCH_ROWS_MAX, Math.ceil(BATCH_NUMBERS_MAX / dimension))
}

function* batchesOf(
  sample: Uint32Array,
  rows: Uint32Array,
  field: Field,
  vectorsOf: (rows: Uint32Array) => Float32Array,
): Generator<VectorBatch, null> {
  const batchRows = batchRowsOf(field)
  yield { rows: sample, vectors: vectorsOf(sample), isSample: true }
  for (let from = 0; from < rows.length; from += batchRows) {
    // Copy, because the batch's buffers are transferred to another thread.
    const batch = rows.slice(from, from + batchRows)
    yield { rows: batch, vectors: vectorsOf(batch) }
  }
  return null
}

/** Evenly spaced. */
function sampleOf(rows: Uint32Array, lengthMax: number): Uint32Array {
  const length = Math.min(rows.length, lengthMax)
  return Uint32Array.from({ length }, (_, at) => rows[Math.floor((at * rows.length) / length)] as number)
}

/** A bitmap of the live rows that have a vector. It is a copy, because rows may be deleted during the build. */
function includedRows(segment: Segment, present: Uint8Array | null): Uint8Array {
  const all = new Uint8Array(Math.ceil(segment.count / 8))
  setBits(all, 0, segment.count)
  const alive = segment.visible(null)
  const living = alive === null ? all : intersect(all, alive, segment.count)
  return present === null ? living : intersect(living, present, segment.count)
}
