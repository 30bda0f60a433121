/** Concatenates columns, so that the rows of many small writes become contiguous in memory. */

import assert from 'node:assert/strict'
import { allocateLike } from '../common/allocate-like.ts'
import { setBits } from '../common/bitmap.ts'
import { type Column, hasValue, type Rows } from './column.ts'

type Of<Kind extends Column['kind']> = Extract<Column, { readonly kind: Kind }>
type Values = { readonly length: number; set(from: never, at: number): void }

/** All parts must have the same fields. */
export function joinRows(parts: readonly Rows[]): Rows {
  const [first] = parts
  assert(first !== undefined, 'no rows to join')
  if (parts.length === 1) return first
  const columns = new Map<number, Column>()
  for (const field of first.columns.keys()) {
    const own = parts.map((part) => part.columns.get(field) ?? assert.fail(`the rows lack field ${field}`))
    columns.set(field, joinColumns(own))
  }
  return { count: parts.reduce((sum, { count }) => sum + count, 0), columns }
}

export function joinColumns(parts: readonly Column[]): Column {
  const first = parts[0] ?? assert.fail('no columns to join')
  let length = 0
  let hasNulls = false
  for (const part of parts) {
    if (part.kind !== first.kind) assert.fail('joined columns must be of the same kind')
    length += part.length
    hasNulls ||= part.validity !== null
  }
  const validity = hasNulls ? joinValidity(parts, length) : null
  switch (first.kind) {
    case 'texts': {
      const texts = parts as readonly Of<'texts'>[]
      const values = joinValues(texts.map((part) => part.values.subarray(0, part.offsets[part.length])))
      return { kind: 'texts', length, validity, offsets: joinOffsets(texts, length), values }
    }
    case 'lists': {
      const lists = parts as readonly Of<'lists'>[]
      const items = joinColumns(lists.map((part) => part.items))
      return { kind: 'lists', length, validity, offsets: joinOffsets(lists, length), items }
    }
    case 'vectors': {
      const { width } = first
      const vectors = parts as readonly Of<'vectors'>[]
      assert(
        vectors.every((part) => part.width === width),
        'joined vectors must have the same dimension',
      )
      return {
        kind: 'vectors',
        length,
        validity,
        width,
        values: joinValues(vectors.map((part) => part.values)),
      }
    }
    default: {
      const plain = parts as readonly Of<'booleans' | 'numbers' | 'longs'>[]
      return { ...first, length, validity, values: joinValues(plain.map((part) => part.values)) } as Column
    }
  }
}

function joinValues<Type extends Values>(parts: readonly Type[]): Type {
  let length = 0
  for (const part of parts) length += part.length
  const joined = allocateLike(parts[0] as Type, length)
  let at = 0
  for (const part of parts) {
    // The columns are of the same kind, so the arrays have the same type.
    joined.set(part as never, at)
    at += part.length
  }
  return joined
}

function joinOffsets(parts: readonly Of<'texts' | 'lists'>[], length: number): Int32Array {
  const joined = new Int32Array(length + 1)
  let next = 1
  let base = 0
  for (const { offsets, length: rows } of parts) {
    assert(offsets[0] === 0, 'the first offset must be 0')
    for (let row = 1; row <= rows; row++) joined[next++] = base + (offsets[row] as number)
    base = joined[next - 1] as number
  }
  return joined
}

function joinValidity(parts: readonly Column[], length: number): Uint8Array {
  const joined = new Uint8Array(Math.ceil(length / 8))
  let at = 0
  for (const { validity, length: rows } of parts) {
    if (validity === null) setBits(joined, at, at + rows)
    else
      for (let row = 0; row < rows; row++)
        if (hasValue(validity, row)) setBits(joined, at + row, at + row + 1)
    at += rows
  }
  return joined
}
