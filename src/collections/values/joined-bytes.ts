/** Concatenated byte strings with their start offsets, which is how columns store strings. */
import { Buffer } from 'node:buffer'

export type JoinedBytes = { readonly offsets: Int32Array; readonly values: Uint8Array }

export function joinBytes(rows: readonly Uint8Array[]): JoinedBytes {
  const offsets = new Int32Array(rows.length + 1)
  for (const [index, { length }] of rows.entries()) offsets[index + 1] = (offsets[index] as number) + length
  const values = Buffer.allocUnsafeSlow(offsets[rows.length] as number)
  for (const [index, row] of rows.entries()) values.set(row, offsets[index] as number)
  return { offsets, values }
}

/** The results share memory with `values`. */
export function splitBytes({ offsets, values }: JoinedBytes): Uint8Array[] {
  return Array.from({ length: offsets.length - 1 }, (_, index) =>
    values.subarray(offsets[index], offsets[index + 1]),
  )
}
