/** Counts the chosen rows of a shard for each value of a field or JSON path. Its memory is proportional to the groups. */

import { rowsOfBits } from '../../state/tables/bitmap.ts'
import { compilePath } from '../../state/tables/filter/compile-operands.ts'
import { consecutiveRows } from '../../state/tables/gather-rows.ts'
import type { Field, ScalarValue } from '../../state/tables/schema.ts'
import type { Task } from '../../state/tables/task.ts'
import { GROUP_BYTES, GROUPS_MAX, VALUE_CHARS_MAX, valuesOf } from '../../state/tables/view/group-table.ts'
import type { ShardRead } from '../../state/tables/view/shard-read.ts'
import type { ViewReply } from './view-messages.ts'

/** A Timestamptz is returned as microseconds. */
export function* countGroups(
  read: ShardRead,
  field: Field,
  keys: readonly (string | number)[],
): Task<ViewReply> {
  const path = compilePath(keys)
  const counts = new Map<ScalarValue | null, number>()
  const lookup = yield* read.selectiveLookup()
  let chars = 0
  for (const [number, { segment, count }] of read.snapshots.entries()) {
    const rows =
      lookup === null ? rowsIn(yield* read.scan(number), count) : yield* read.listRows(lookup, number)
    for (const batch of segment.batchesOf([field.id], rows)) {
      const stored = valuesOf(field, path, segment.gather(field, batch))
      for (const value of stored.some(Array.isArray) ? stored.flatMap(distinctItems) : stored) {
        if (typeof value === 'object' && value !== null)
          return refusal('cannot group by a JSON object or a nested list; name one of its keys')
        const known = counts.get(value as ScalarValue) ?? 0
        if (known === 0 && typeof value === 'string') chars += value.length
        counts.set(value as ScalarValue, known + 1)
      }
      if (counts.size > GROUPS_MAX || chars > VALUE_CHARS_MAX)
        return refusal(
          `is limited to ${GROUPS_MAX} distinct values with ${VALUE_CHARS_MAX} characters in total; count one range of values at a time`,
        )
      // The size is unknown until the end, so ask for more than the groups take by now.
      const bytes = chars + counts.size * GROUP_BYTES
      if (bytes > (read.choice.resultBytesMax ?? bytes)) return { kind: 'needsMemory', bytes: 2 * bytes }
      yield
    }
  }
  return { kind: 'groups', groups: [...counts] }
}

function distinctItems(value: unknown): unknown {
  return Array.isArray(value) ? [...new Set<unknown>(value)] : value
}

function rowsIn(bits: Uint8Array | null, count: number): Uint32Array {
  return bits === null ? consecutiveRows(0, count) : rowsOfBits(bits, count)
}

function refusal(reason: string): ViewReply {
  return { kind: 'refused', message: `countBy() ${reason}` }
}
