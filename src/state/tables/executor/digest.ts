/**
 * A transaction may commit only if each statement still has the result that its callback saw in the preview. Results
 * can be large, so the commit compares their digests (docs/internals/formats/library-calls.md). The digest of a read
 * also names the state of the view that it has read, so that the commit need not repeat it if its rows are unchanged.
 *
 * The preview and the commit may run on different nodes, but a library calls only the nodes of its own release. A change to the digest
 * therefore needs a new cluster version only for the frames that a gateway forwards (`FEATURE_VERSIONS.selectingFrames`).
 */

import { Buffer } from 'node:buffer'
import { hash } from 'node:crypto'
import type { ByteString } from '../../../base/bytes.ts'
import { toWideJson } from '../../../base/json/wide-json.ts'
import { DataType, type Field } from '../columns/schema.ts'
import { milvusText } from '../refusals/milvus-text.ts'
import { type Cell, cellAt } from '../values/cells.ts'
import { stringifyJson } from '../values/deep-json.ts'
import { parseStoredJson } from '../values/exact-json.ts'
import { type RowBlock, valuesIn } from '../values/row-block.ts'
import type { Effect, PreviewedRead, ViewVersion } from './program.ts'
import { Rejection } from './rejection.ts'
import type { Found } from './relations/related-effect.ts'
import type { Compared } from './row-selection.ts'
import { fieldIn, type TableLayout } from './table.ts'

export type StatementOutcome = readonly Effect[] | Rejection

/** A digest starts with the fields of its `PreviewedRead`, as doubles. `NO_VIEW` marks a statement that the commit must repeat. */
const HEADER_BYTES = 24
const NO_VIEW = -1
/** An encoded result of up to this size is its own digest. */
const PLAIN_BYTES_MAX = 64
/** A longer value is replaced by its hash. */
const VALUE_BYTES_MAX = 8 * 1024
const Tag = { plain: 0, hashed: 1, null: 2, int32: 3, double: 4, bigint: 5, bytes: 6, list: 7 } as const

/** The header, and then the encoded result. Whenever the buffer fills, the result so far is replaced by its hash. */
const buffer = Buffer.allocUnsafeSlow(4 * VALUE_BYTES_MAX)
const numbers = new DataView(buffer.buffer)
let end = 0

/** Pass `version` only if the result depends on nothing but the stored rows of that view. */
export function digestOf(
  table: TableLayout,
  compared: Compared | undefined,
  outcome: StatementOutcome,
  version?: ViewVersion,
): ByteString {
  encode(table, compared, outcome)
  const isVersioned = version !== undefined && !(outcome instanceof Rejection)
  numbers.setFloat64(0, isVersioned ? version.view : NO_VIEW, true)
  numbers.setFloat64(8, version?.sequence ?? 0, true)
  numbers.setFloat64(16, isVersioned ? (outcome[0]?.result ?? 0) : 0, true)
  return buffer.latin1Slice(0, end)
}

/** Whether `digest` is that of this outcome, on any view. */
export function isDigestOf(
  digest: ByteString,
  table: TableLayout,
  compared: Compared | undefined,
  outcome: StatementOutcome,
): boolean {
  encode(table, compared, outcome)
  return digest.slice(HEADER_BYTES) === buffer.latin1Slice(HEADER_BYTES, end)
}

/** Null unless the digest names the view that its preview has read. */
export function previewedReadOf(digest: ByteString): PreviewedRead | null {
  if (buffer.latin1Write(digest, 0, HEADER_BYTES) < HEADER_BYTES) return null
  const view = numbers.getFloat64(0, true)
  if (view === NO_VIEW) return null
  return { view, sequence: numbers.getFloat64(8, true), count: numbers.getFloat64(16, true) }
}

function encode(table: TableLayout, compared: Compared | undefined, outcome: StatementOutcome): void {
  buffer[HEADER_BYTES] = Tag.plain
  end = HEADER_BYTES + 1
  put(table.id)
  if (outcome instanceof Rejection) put(milvusText(outcome))
  else
    for (const { result, skipped, rows, groups, related } of outcome) {
      put(result)
      if (skipped !== undefined) put(skipped)
      if (groups !== undefined) put(toWideJson(groups))
      if (related?.found !== undefined) putFound(related.found)
      if (related?.next !== undefined) put(related.next)
      if (compared !== undefined && rows !== undefined) putRows(table, compared, rows)
    }
  if (end - HEADER_BYTES > PLAIN_BYTES_MAX) hashResult()
}

function putRows(table: TableLayout, compared: Compared, rows: RowBlock): void {
  for (const id of rows.count === 0 ? [] : compared.fields) {
    const field = fieldIn(table, id)
    const values = valuesIn(rows, field)
    for (let row = compared.offset; row < rows.count; row++) {
      const cell = cellAt(field, values, row)
      put(field.type === DataType.json ? visibleJson(table, field, cell, compared) : cell)
    }
  }
}

/** Covers the rows of each step, and which parent has which of them. */
function putFound({ table, compared, rows, attached, counts }: Found): void {
  put([table.id, rows.count, attached.length, counts])
  putRows(table, compared, rows)
  for (const { groups, sizes, found } of attached) {
    put([groups, sizes])
    putFound(found)
  }
}

/** Each value has a tag, and a length unless that is fixed, so different results have different encodings. */
function put(cell: Cell): void {
  if (end > buffer.length - 2 * VALUE_BYTES_MAX) hashResult()
  if (typeof cell === 'number') {
    const isInt32 = Object.is(cell, cell | 0)
    buffer[end] = isInt32 ? Tag.int32 : Tag.double
    if (isInt32) numbers.setInt32(end + 1, cell, true)
    else numbers.setFloat64(end + 1, cell, true)
    end += isInt32 ? 5 : 9
  } else if (cell === null) buffer[end++] = Tag.null
  else if (typeof cell === 'bigint') {
    buffer[end] = Tag.bigint
    numbers.setBigInt64(end + 1, cell, true)
    end += 9
  } else if (typeof cell === 'string' || cell instanceof Uint8Array) putBytes(cell)
  else {
    buffer[end++] = Tag.list
    put(cell.length)
    for (const item of cell) put(item)
  }
}

function putBytes(value: string | Uint8Array): void {
  // A UTF-16 unit takes at most three bytes.
  const isLong = 3 * value.length > VALUE_BYTES_MAX
  const bytes = isLong ? hash('sha256', value, 'buffer') : value
  const length = typeof bytes === 'string' ? buffer.utf8Write(bytes, end + 3) : bytes.length
  if (typeof bytes !== 'string') buffer.set(bytes, end + 3)
  buffer[end] = isLong ? Tag.hashed : Tag.bytes
  numbers.setUint16(end + 1, length, true)
  end += 3 + length
}

function hashResult(): void {
  const hashed = hash('sha256', buffer.subarray(HEADER_BYTES, end), 'latin1')
  buffer[HEADER_BYTES] = Tag.hashed
  end = HEADER_BYTES + 1 + buffer.latin1Write(hashed, HEADER_BYTES + 1)
}

/**
 * Normalizes a JSON cell to the value that the application sees. The stored text cannot be compared: in a preview, the
 * transaction's own rows have passed through the client, which keeps neither that text nor hidden keys.
 */
function visibleJson(
  { schema }: TableLayout,
  { isDynamic }: Field,
  cell: Cell,
  { dynamicKeys }: Compared,
): string {
  const value = parseStoredJson((cell ?? '') as string)
  const visible = isDynamic
    ? Object.entries(value ?? {})
        .filter(
          ([name]) => dynamicKeys?.includes(name) ?? !schema.fields.some((field) => field.name === name),
        )
        .sort(([left], [right]) => (left < right ? -1 : 1))
    : value
  // The prefixes keep a string apart from a bigint.
  return stringifyJson(visible, (_, item) =>
    typeof item === 'bigint' ? `n${item}` : typeof item === 'string' ? `s${item}` : item,
  )
}
