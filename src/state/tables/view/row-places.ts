/**
 * A row position (`place`) packs a segment number and a row number into one integer. The key index stores
 * positions, and searches return them. Rows are gathered segment by segment and then put in the requested
 * order.
 */
import type { Column, Rows } from '../columns/column.ts'
import { ColumnBuffer } from '../columns/column-buffer.ts'
import { gatherColumn } from '../columns/gather-rows.ts'
import type { Field } from '../columns/schema.ts'
import { SEGMENT_ROWS_MAX, type Segment } from './segment.ts'

export const SEGMENTS_MAX: number = 2 ** 32 / SEGMENT_ROWS_MAX

export function placeOf(segment: number, row: number): number {
  return segment * SEGMENT_ROWS_MAX + row
}

export function segmentOf(place: number): number {
  return Math.floor(place / SEGMENT_ROWS_MAX)
}

export function rowOf(place: number): number {
  return place % SEGMENT_ROWS_MAX
}

export function gatherPlaces(
  segments: readonly Segment[],
  fields: readonly Field[],
  places: Uint32Array,
): Rows {
  const columns = new Map<number, Column>()
  const first = segments[0]
  // In the first segment, a row's position equals its number.
  if (first !== undefined && segments.length === 1 && places.length > 0)
    for (const field of fields) columns.set(field.id, first.gather(field, places))
  else if (places.length > 0 || segments.length > 0) {
    const parts = partsOf(places)
    for (const field of fields) columns.set(field.id, gatherField(segments, field, parts, places.length))
  } else for (const field of fields) columns.set(field.id, new ColumnBuffer(field).column)
  return { count: places.length, columns }
}

type Part = { readonly segment: number; readonly rows: Uint32Array; readonly order: Uint32Array }

/** Groups positions by segment. `order` holds each row's index in `places`. */
export function partsOf(places: Uint32Array): readonly Part[] {
  const bySegment = new Map<number, number[]>()
  for (let at = 0; at < places.length; at++) {
    const segment = segmentOf(places[at] as number)
    const order = bySegment.get(segment)
    if (order === undefined) bySegment.set(segment, [at])
    else order.push(at)
  }
  return [...bySegment].map(([segment, order]) => ({
    segment,
    rows: new Uint32Array(order.map((at) => rowOf(places[at] as number))),
    order: new Uint32Array(order),
  }))
}

function gatherField(
  segments: readonly Segment[],
  field: Field,
  parts: readonly Part[],
  count: number,
): Column {
  const [first] = parts
  if (first === undefined) return new ColumnBuffer(field).column
  if (parts.length === 1) return (segments[first.segment] as Segment).gather(field, first.rows)
  const joined = new ColumnBuffer(field)
  const positions = new Uint32Array(count)
  for (const { segment, rows, order } of parts) {
    for (let at = 0; at < order.length; at++) positions[order[at] as number] = joined.length + at
    joined.append((segments[segment] as Segment).gather(field, rows))
  }
  return gatherColumn(joined.column, positions)
}
