/** The name of an index's file says of which rows it was made: docs/internals/formats/collections.md, "Indexes". */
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
  /** The first ones of the segment, dead ones too. */
  readonly rows: number
  /** Vectors in it. */
  readonly count: number
  /** Of the last piece that was applied before. */
  readonly time: HybridTime
  /** Of the records that its rows came with (vector/view/row-origins.ts). */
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

/** Null: the file is none of these. */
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

/** Null: the file is no index. */
export function shardOfIndexFile(name: string): ByteString | null {
  const file = parseIndexFile(name)
  return file === null ? null : bufferToBytes(Buffer.from(file.shard, 'hex'))
}

/** As it stands in names. */
export function hexOfShard(shard: ByteString): string {
  return bytesToBuffer(shard).toString('hex')
}
