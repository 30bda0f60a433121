/**
 * Encodes the shard reads and replies that nodes exchange (docs/internals/formats/peer-messages.md): JSON for
 * small values, binary for vectors and rows.
 */

import assert from 'node:assert/strict'
import { type ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import { bytesToUtf8, utf8ToBytes } from '../../base/bytes.ts'
import type { Reason } from '../../base/errors/reasons.ts'
import { isCount, isString, listOf, objectWith, type Shape, tupleOf } from '../../base/json/json-shape.ts'
import { readJson } from '../../base/json/read-json.ts'
import { toWideJson } from '../../base/json/wide-json.ts'
import type { Column, Rows } from '../../state/tables/columns/column.ts'
import { decodeRows, encodeRows } from '../../state/tables/columns/rows-codec.ts'
import { fromSent, toSent } from '../../state/tables/refusals/sent-refusal.ts'
import type { TermStatistics } from '../../state/tables/text/bm25.ts'
import type { AggregateGroup } from '../../state/tables/view/group-table.ts'
import type { ReadPlan } from '../../state/tables/view/read-plan.ts'
import type { Groups, RowChoice, ViewReply, ViewRequest } from './view-messages.ts'

const KEYS_FIELD = 0
/** Encodes a null `expansion`. The reader ignores the number if the flag is set. */
const DEFAULT_EXPANSION = { expansion: 64, isDefaultExpansion: true }
const NO_ROWS: Rows = { count: 0, columns: new Map() }
/** Validates only the properties that decoding relies on. The view reports any other invalid property as a failed read. */
const isRequest = objectWith({
  kind: (kind) => isString(kind) && !['program', 'round', 'forwarded', 'batch'].includes(kind),
  choice: objectWith({ values: listOf(tupleOf(isString, () => true)) }),
})
const isStatistics = objectWith({
  documentCount: isCount,
  tokenCount: isCount,
  documentFrequencies: listOf(tupleOf(isString, isCount)),
})
const isGroups = listOf(tupleOf(() => true, isCount))
const SUBTOTAL: readonly Shape[] = [isCount, (value) => typeof value === 'bigint', isString, () => true]
const [isPlainSubtotal, isDistinctSubtotal] = [tupleOf(...SUBTOTAL), tupleOf(...SUBTOTAL, Array.isArray)]
const isSubtotal: Shape = (value) => isPlainSubtotal(value) || isDistinctSubtotal(value)
const isAggregates = listOf(tupleOf(Array.isArray, isCount, listOf(isSubtotal)))
const isPlan = objectWith({
  access: isString,
  indexes: listOf(isString),
  rowsExamined: isCount,
  unindexed: listOf(isString),
})

export function writeRequest(request: ViewRequest, writer: ByteWriter): void {
  const { choice, queries, keys, ...plain } = request as ViewRequest & {
    readonly choice?: RowChoice
    readonly queries?: Uint8Array
    readonly keys?: Extract<ViewRequest, { readonly kind: 'keys' }>['keys']
  }
  const values = choice === undefined ? [] : [...choice.values]
  const isDefault = request.kind === 'search' && request.expansion === null
  writer.byteString(
    utf8ToBytes(toWideJson({ ...plain, ...(isDefault && DEFAULT_EXPANSION), choice: { ...choice, values } })),
  )
  writer.bytes(queries ?? new Uint8Array())
  const rows = keys === undefined ? NO_ROWS : { count: keys.length, columns: new Map([[KEYS_FIELD, keys]]) }
  writer.bytes(encodeRows(rows))
}

export function readRequest(reader: ByteReader): ViewRequest {
  const { isDefaultExpansion, choice, ...plain } = readJson(reader, isRequest) as ViewRequest & {
    readonly isDefaultExpansion?: true
    readonly choice: Partial<Omit<RowChoice, 'values'>> & {
      readonly values: readonly (readonly [string, never])[]
    }
  }
  const queries = new Uint8Array(reader.bytes())
  const { columns } = readRows(reader)
  return {
    ...plain,
    ...(isDefaultExpansion && { expansion: null }),
    // The encoding of a request without a choice, such as a read by key, has one with only `values`.
    ...(choice.expression !== undefined && { choice: { ...choice, values: new Map(choice.values) } }),
    queries,
    keys: columns.get(KEYS_FIELD),
  } as unknown as ViewRequest
}

const Kind = {
  rows: 1,
  count: 2,
  hits: 3,
  refused: 4,
  living: 5,
  failed: 6,
  termStatistics: 7,
  plan: 8,
  groups: 10,
  aggregates: 12,
  needsMemory: 9,
  rowsExamined: 13,
} as const

export function writeReply(reply: ViewReply, writer: ByteWriter): void {
  assert(
    reply.kind !== 'executed' &&
      reply.kind !== 'written' &&
      reply.kind !== 'answered' &&
      reply.kind !== 'answers' &&
      reply.kind !== 'declined',
    'a program runs on the node that planned it',
  )
  if (reply.rowsExamined !== undefined) {
    writer.u8(Kind.rowsExamined)
    writer.varint(reply.rowsExamined)
  }
  if (reply.plan !== undefined) {
    writer.u8(Kind.plan)
    writer.byteString(utf8ToBytes(JSON.stringify(reply.plan)))
  }
  writer.u8(Kind[reply.kind])
  if (reply.kind === 'refused') {
    const { message, reason } = toSent(reply)
    writer.byteString(utf8ToBytes(message))
    // Release 0.12.0 stops reading after the message.
    if (reason !== undefined) writer.byteString(utf8ToBytes(JSON.stringify(reason)))
  } else if (reply.kind === 'failed') writer.byteString(utf8ToBytes(reply.message))
  else if (reply.kind === 'needsMemory') writer.varint(reply.bytes)
  else if (reply.kind === 'count') writer.varint(reply.count)
  else if (reply.kind === 'termStatistics') writer.byteString(utf8ToBytes(JSON.stringify(reply.statistics)))
  else if (reply.kind === 'groups' || reply.kind === 'aggregates')
    writer.byteString(utf8ToBytes(toWideJson(reply.groups)))
  else if (reply.kind === 'living') writer.bytes(reply.bits)
  else {
    if (reply.kind === 'hits') {
      writer.varint(reply.counts.length)
      for (const count of reply.counts) writer.varint(count)
      const { scores } = reply
      writer.bytes(new Uint8Array(scores.buffer, scores.byteOffset, scores.byteLength))
    }
    writer.bytes(encodeRows(reply.rows))
  }
}

export function readReply(reader: ByteReader): ViewReply {
  const kind = reader.u8()
  if (kind !== Kind.rowsExamined) return readPlanned(kind, reader)
  return { rowsExamined: reader.varint(), ...readPlanned(reader.u8(), reader) }
}

function readPlanned(kind: number, reader: ByteReader): ViewReply {
  if (kind !== Kind.plan) return readResult(kind, reader)
  const plan = readJson(reader, isPlan) as ReadPlan
  return { ...readResult(reader.u8(), reader), plan }
}

function readResult(kind: number, reader: ByteReader): ViewReply {
  switch (kind) {
    case Kind.refused: {
      const message = bytesToUtf8(reader.byteString())
      const reason = reader.remaining > 0 ? (readJson(reader, isReason) as Reason) : undefined
      return { kind: 'refused', ...fromSent({ message, reason }) }
    }
    case Kind.failed:
      return { kind: 'failed', message: bytesToUtf8(reader.byteString()) }
    case Kind.needsMemory:
      return { kind: 'needsMemory', bytes: reader.varint() }
    case Kind.count:
      return { kind: 'count', count: reader.varint() }
    case Kind.termStatistics:
      return {
        kind: 'termStatistics',
        statistics: readJson(reader, isStatistics) as TermStatistics,
      }
    case Kind.groups:
      return { kind: 'groups', groups: readJson(reader, isGroups) as Groups }
    case Kind.aggregates:
      return { kind: 'aggregates', groups: readJson(reader, isAggregates) as AggregateGroup[] }
    case Kind.living:
      return { kind: 'living', bits: new Uint8Array(reader.bytes()) }
    case Kind.rows:
      return { kind: 'rows', rows: readRows(reader) }
    case Kind.hits: {
      const counts: number[] = []
      for (let left = reader.varint(); left > 0; left--) counts.push(reader.varint())
      const scores = new Uint8Array(reader.bytes())
      if (scores.length % Float32Array.BYTES_PER_ELEMENT !== 0)
        throw new MalformedBytes(`scores of ${scores.length} bytes`)
      return {
        kind: 'hits',
        counts,
        scores: new Float32Array(scores.buffer),
        rows: readRows(reader),
      }
    }
    default:
      throw new MalformedBytes(`unknown kind of shard reply: ${kind}`)
  }
}

function isReason(json: unknown): boolean {
  return typeof (json as Partial<Reason> | null)?.kind === 'string'
}

function readRows(reader: ByteReader): Rows {
  const rows = decodeRows(reader.bytes())
  for (const [field, column] of rows.columns)
    if (!isInBounds(column)) throw new MalformedBytes(`the rows of field ${field} exceed its values`)
  return rows
}

function isInBounds(column: Column): boolean {
  switch (column.kind) {
    case 'texts':
      return column.offsets[0] === 0 && isAscending(column.offsets, column.values.length)
    case 'lists':
      return isAscending(column.offsets, column.items.length) && isInBounds(column.items)
    case 'vectors':
      return column.values.length >= column.length * Math.max(1, column.width)
    default:
      return column.values.length >= column.length
  }
}

function isAscending(offsets: Int32Array, max: number): boolean {
  return offsets.every(
    (offset, at) => offset >= (at === 0 ? 0 : (offsets[at - 1] as number)) && offset <= max,
  )
}
