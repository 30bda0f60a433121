/** Decides whether some serial order of a few concurrent writes to one row produces the row's final value. */

export type Side = 'left' | 'right'
/** Null: there is no row. A partial upsert that creates a row leaves 0 in the other field. */
export type RacedRow = Readonly<Record<Side, number>> | null

export type RaceWrite =
  | { readonly kind: 'upsert'; readonly value: number }
  | { readonly kind: 'partialUpsert' | 'deleteIf'; readonly side: Side; readonly value: number }

export type RaceOutcome = {
  readonly write: RaceWrite
  /** The number of affected rows in the reply. Null if the outcome is unknown, so the write may not have been applied. */
  readonly count: number | null
}

export function isSerializable(before: RacedRow, outcomes: readonly RaceOutcome[], after: RacedRow): boolean {
  const isEqual = before?.left === after?.left && before?.right === after?.right
  if (isEqual && outcomes.every(({ count }) => count === null)) return true
  return outcomes.some(({ write, count }, at) => {
    const next = apply(before, write)
    if (count !== null && count !== Number(next !== before)) return false
    return isSerializable(next, outcomes.toSpliced(at, 1), after)
  })
}

/** Returns `row` itself if the write changes nothing. */
function apply(row: RacedRow, write: RaceWrite): RacedRow {
  if (write.kind === 'upsert') return { left: write.value, right: write.value }
  if (write.kind === 'partialUpsert') return { left: 0, right: 0, ...row, [write.side]: write.value }
  return row?.[write.side] === write.value ? null : row
}
