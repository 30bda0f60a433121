/** Allocates the primary keys of autoID collections. */

import { MilvusError } from '../../../milvus/status.ts'
import type { Collection, Properties } from '../../../vector/catalog/collections.ts'
import { type Call, requireVersion3 } from './call.ts'

/** Generated keys start at this collection property or above. An import sets it past the keys that it copied. */
export const AUTO_ID_MIN_PROPERTY = 'holdfast.autoid.min'

/**
 * The maximum value of `holdfast.autoid.min`. Generated keys never get this large, and skipping further ahead would exhaust
 * the safe integer range.
 */
export const AUTO_ID_MIN_LIMIT = 2 ** 48

/**
 * Validates `holdfast.autoid.min`. It requires cluster version 3, because nodes before release 0.3 ignore it and would
 * generate keys that are in use.
 */
export function checkAutoIdMin(call: Call, properties: Properties): void {
  const text = properties[AUTO_ID_MIN_PROPERTY]
  if (text === undefined) return
  requireVersion3(call, `the property ${AUTO_ID_MIN_PROPERTY}`)
  if (!/^\d+$/.test(text) || Number(text) > AUTO_ID_MIN_LIMIT)
    throw new MilvusError(
      'parameterInvalid',
      `${AUTO_ID_MIN_PROPERTY} must be an integer from 0 to ${AUTO_ID_MIN_LIMIT}, not '${text}'`,
    )
}

export function allocateRowIds({ catalog }: Call, collection: Collection, count: number): Promise<number> {
  const wanted = Number(collection.properties[AUTO_ID_MIN_PROPERTY] ?? 0)
  const floor = Number.isInteger(wanted) && wanted <= AUTO_ID_MIN_LIMIT ? wanted : 0
  return catalog.allocateIds(count, Math.max(floor, collection.minRowId ?? 0))
}
