/** An index file's name identifies the rows that it was built from: docs/internals/formats/collections.md, "Indexes". */
import { Buffer } from 'node:buffer'
import { type ByteString, bufferToBytes, bytesToBuffer } from '../../../../base/bytes.ts'
import { INDEX_METRICS, type IndexMetric } from '../../../../env/nearest-index.ts'
import type { HybridTime } from '../../../../vector/hybrid-time.ts'

export type IndexFile = {
  /** In hexadecimal. */
  readonly shard: string
  readonly segment: number
  readonly field: number
  readonly metric: IndexMetric
  /** The number of leading rows of the segment that the index covers, including dead ones. */
  readonly rows: number
  /** The number of vectors in the index. */
  readonly count: number
  /** The time of the last batch applied before the build. */
  readonly time: HybridTime
  /** Identifies the records that the rows came from (vector/view/row-origins.ts). */
  readonly fingerprint: string
}

const NAME = /^([0-9a-f]{20})-(\d+)-(\d+)-([A-Z0-9]+)-(\d+)-(\d+)-(\d+)-([0-9a-f]{16})\.index$/

export function formatIndexFile({
  shard,
  segment,
  field,
  metric,
  rows,
  count,
  time,
  fingerprint,
}: IndexFile): string {
  return `${[shard, segment, field, metric, rows, count, time, fingerprint].join('-')}.index`
}

/** Null if the name is not that of an index file. */
export function parseIndexFile(name: string): IndexFile | null {
  const found = NAME.exec(name)
  if (found === null) return null
  const [, shard = '', segment, field, metricName, rows, count, time = '', fingerprint = ''] = found
  const metric = INDEX_METRICS.find((one) => one === metricName)
  if (metric === undefined) return null
  return {
    shard,
    segment: Number(segment),
    field: Number(field),
    metric,
    rows: Number(rows),
    count: Number(count),
    time: BigInt(time),
    fingerprint,
  }
}

/** Null if the name is not that of an index file. */
export function shardOfIndexFile(name: string): ByteString | null {
  const file = parseIndexFile(name)
  return file === null ? null : bufferToBytes(Buffer.from(file.shard, 'hex'))
}

/** The form in which a shard id appears in file names. */
export function hexOfShard(shard: ByteString): string {
  return bytesToBuffer(shard).toString('hex')
}
