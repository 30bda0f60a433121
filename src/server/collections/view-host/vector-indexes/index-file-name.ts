/** An index file's name identifies its segment: docs/internals/formats/collections.md, "Indexes". */
import { Buffer } from 'node:buffer'
import { type ByteString, bufferToBytes, bytesToBuffer } from '../../../../base/bytes.ts'
import type { HybridTime } from '../../../../collections/hybrid-time.ts'
import { INDEX_METRICS, type IndexMetric } from '../../../../env/nearest-index.ts'

type Common = {
  /** The shard id, in hexadecimal. */
  readonly shard: string
  readonly field: number
  readonly metric: IndexMetric
  /** The number of vectors in the index. */
  readonly count: number
}

export type CurrentIndexFile = Common & {
  /** The sequence number at which the segment starts. */
  readonly start: number
  /** The sequence number of the last batch applied before the build. */
  readonly sequence: number
}

/** Format versions 1 and 2, whose labels are row numbers. */
export type LegacyIndexFile = Common & {
  readonly segment: number
  /** The number of leading rows of the segment that the index covers, including dead ones. */
  readonly rows: number
  /** The time of the last batch applied before the build. */
  readonly time: HybridTime
  /** Identifies the records that the rows came from (collections/view/row-origins.ts). */
  readonly fingerprint: string
}

export type IndexFile = CurrentIndexFile | LegacyIndexFile

const NAME = /^([0-9a-f]{20})-(\d+)-(\d+)-([A-Z0-9]+)-(\d+)-(\d+)-(\d+)-([0-9a-f]{16})\.index$/
const SPILL_FILE_NAME = /^([0-9a-f]{20})-\d+\.vectors$/
const POSTINGS_FILE_NAME = /^([0-9a-f]{20})-\d+-\d+-([0-9a-f]{16})\.postings$/
const NO_FINGERPRINT = '0'.repeat(16)

/**
 * Formats a file name. An earlier release parses a current name as a legacy index that covers no rows, so it deletes the
 * file after a rollback.
 */
export function formatIndexFile(file: IndexFile): string {
  const { shard, field, metric, count } = file
  const parts =
    'start' in file
      ? [shard, file.start, field, metric, 0, count, file.sequence, NO_FINGERPRINT]
      : [shard, file.segment, field, metric, file.rows, count, file.time, file.fingerprint]
  return `${parts.join('-')}.index`
}

/** Null if the name is not that of an index file. */
export function parseIndexFile(name: string): IndexFile | null {
  const found = NAME.exec(name)
  if (found === null) return null
  const [, shard = '', segment, field, metricName, rows, count, time = '', fingerprint = ''] = found
  const metric = INDEX_METRICS.find((one) => one === metricName)
  if (metric === undefined) return null
  const common = { shard, field: Number(field), metric, count: Number(count) }
  if (rows === '0') return { ...common, start: Number(segment), sequence: Number(time) }
  return { ...common, segment: Number(segment), rows: Number(rows), time: BigInt(time), fingerprint }
}

/** `serial` is unique among the files of one search thread. */
export function formatSpillFile(shard: ByteString, serial: number): string {
  return `${hexOfShard(shard)}-${serial}.vectors`
}

export function isSpillFile(name: string): boolean {
  return SPILL_FILE_NAME.test(name)
}

/** `fingerprint` identifies the analyzer. */
type PostingsName = Pick<Common, 'shard'> & { readonly fingerprint: string }

export function formatPostingsFile(file: PostingsName & Pick<LegacyIndexFile, 'segment' | 'field'>): string {
  return `${file.shard}-${file.segment}-${file.field}-${file.fingerprint}.postings`
}

/** Null if the name is not that of a postings file. */
export function parsePostingsFile(name: string): PostingsName | null {
  const [, shard, fingerprint = ''] = POSTINGS_FILE_NAME.exec(name) ?? []
  return shard === undefined ? null : { shard, fingerprint }
}

/** Null unless the name is that of an index, postings or spill file. */
export function shardOfIndexFile(name: string): ByteString | null {
  const shard = (parseIndexFile(name) ?? parsePostingsFile(name))?.shard ?? SPILL_FILE_NAME.exec(name)?.[1]
  return shard === undefined ? null : bufferToBytes(Buffer.from(shard, 'hex'))
}

/** The form in which a shard id appears in file names. */
export function hexOfShard(shard: ByteString): string {
  return bytesToBuffer(shard).toString('hex')
}
