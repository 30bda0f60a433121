/** The size limit of one row. A larger row would not fit into a Milvus request, so its export could not be imported. */

import type { Rows } from '../columns/column.ts'
import { DataType, type Schema } from '../columns/schema.ts'
import { RequestError } from '../refusals/request-error.ts'

const MIB = 1024 * 1024
const ROW_BYTES_MAX = 60 * MIB
const BASE64_FACTOR = 4 / 3
/** Milvus' Text has no limit besides that of its request. */
const LIMITED_TYPES: readonly DataType[] = [DataType.varChar, DataType.json, DataType.bytes]

/** `totalBytes` is at least the size of all texts and byte strings of the rows. */
export function checkRowSizes({ fields }: Schema, rows: Rows, totalBytes: number): void {
  if (totalBytes * BASE64_FACTOR <= ROW_BYTES_MAX) return
  for (let row = 0; row < rows.count; row++) {
    let bytes = 0
    for (const { id, type } of fields) {
      const column = rows.columns.get(id)
      if (column?.kind !== 'texts' || !LIMITED_TYPES.includes(type)) continue
      const length = (column.offsets[row + 1] as number) - (column.offsets[row] as number)
      bytes += type === DataType.bytes ? length * BASE64_FACTOR : length
    }
    if (bytes > ROW_BYTES_MAX)
      throw new RequestError(
        'parameterTooLarge',
        `a row takes ${Math.ceil(bytes / MIB)} MiB, counting bytes as base64; the limit is ${ROW_BYTES_MAX / MIB} MiB, so split it into several rows`,
      )
  }
}
