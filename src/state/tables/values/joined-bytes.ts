/** Concatenated byte strings with their start offsets, which is how columns store strings. */
import { Buffer } from 'node:buffer'

export type JoinedBytes = { readonly offsets: Int32Array; readonly values: Uint8Array }

export function joinBytes(rows: readonly Uint8Array[]): JoinedBytes {
  const offsets = new Int32Array(rows.length + 1)
  for (let index = 0; index < rows.length; index++)
    offsets[index + 1] = (offsets[index] as number) + (rows[index] as Uint8Array).length
  const values = Buffer.allocUnsafeSlow(offsets[rows.length] as number)
  for (let index = 0; index < rows.length; index++)
    values.set(rows[index] as Uint8Array, offsets[index] as number)
  return { offsets, values }
}

/** The results share memory with `values`. */
export function splitBytes({ offsets, values }: JoinedBytes): Uint8Array[] {
  return Array.from({ length: offsets.length - 1 }, (_, index) =>
    values.subarray(offsets[index], offsets[index + 1]),
  )
}
