/** What a reader of one file format provides. Readers stream: memory does not grow with the file. */
import type { DataType } from '../../../vector/schema.ts'

export const BLOCK_ROWS_MAX = 2_000
export const BLOCK_BYTES = 1024 * 1024

export type FileRow = {
  /** The line where a row of a text file starts; the row number in a binary file. From 1. */
  readonly line: number
  /** Consecutive rows with the same columns share this array. */
  readonly names: readonly string[]
  readonly values: readonly unknown[]
  /** Why the row could not be parsed. */
  readonly problem?: string
}

/** `progress`: of the file, from 0 to 1. */
export type RowBlock = { readonly rows: readonly FileRow[]; readonly progress: number }

export type ColumnType = {
  readonly type: DataType
  readonly elementType?: DataType
  readonly dimension?: number
}

export type DecimalMark = '.' | ','

export type FileReader = {
  /** `cells`: every value is a string (CSV). `json`: values are parsed JSON. `typed`: the file has a schema. */
  readonly values: 'cells' | 'json' | 'typed'
  /** The types that the file declares. */
  readonly types: ReadonlyMap<string, ColumnType>
  /** The decimal mark of a CSV file. Null if it was neither given nor detected. */
  readonly decimalMark: DecimalMark | null
  /** Omits the first `skip` rows, bad ones included. */
  blocks(skip: number): AsyncIterable<RowBlock>
}

export type TextOptions = {
  readonly encoding?: string
  readonly delimiter?: string
  readonly decimalMark?: DecimalMark
}
