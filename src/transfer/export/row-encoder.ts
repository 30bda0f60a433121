/** The interface of a file format encoder. */
import type { Rows } from '../../state/tables/column.ts'

/** The file is the concatenation of the results of all calls, in order. */
export type RowEncoder = { encode(rows: Rows): Uint8Array; finish(): Uint8Array }

export type CsvOptions = { readonly spreadsheet: boolean; readonly warn: (message: string) => void }
