/** How a read found its rows, for `explain` and the slow-scan log. Plain data, because it is sent between nodes. */

export type ReadPlan = {
  /** `scan` if the read tested every row of at least one segment. */
  readonly access: 'index' | 'scan'
  /** The indexes that were used: a field or JSON path as a filter writes it, or several in parentheses. */
  readonly indexes: readonly string[]
  /** The rows that the read tested, sorted or scored, including deleted rows that it skipped. */
  readonly rowsExamined: number
  /** The rows that one-bit and 8-bit scans scored exactly. Absent if none ran. */
  readonly rowsRescored?: number
  /** The fields and JSON paths of the filter and order that an index could serve, but that have none. */
  readonly unindexed: readonly string[]
  /** Set for the slow-scan log: the fields of the filter and order, in the order that suits a compound index. */
  readonly fields?: readonly string[]
}

export type ColumnUse = 'equality' | 'order' | 'range'

/** A read is slow if it examines this many rows, and `SLOW_RATIO` times as many as it needs. */
const SLOW_ROWS_MIN = 10_000
const SLOW_RATIO = 50
/** A scan of this many rows for lack of an index is slow whatever its result. */
const SLOW_SCAN_ROWS = 100_000

/** Combines the plans of several shards. */
export function mergePlans(plans: readonly ReadPlan[]): ReadPlan {
  const rowsRescored = plans.reduce((sum, plan) => sum + (plan.rowsRescored ?? 0), 0)
  return {
    access: plans.some(({ access }) => access === 'scan') ? 'scan' : 'index',
    indexes: [...new Set(plans.flatMap(({ indexes }) => indexes))],
    rowsExamined: plans.reduce((sum, { rowsExamined }) => sum + rowsExamined, 0),
    unindexed: [...new Set(plans.flatMap(({ unindexed }) => unindexed))],
    ...(rowsRescored > 0 && { rowsRescored }),
  }
}

/** Collects the plan of one read while it runs. */
export class ReadTrace {
  rowsExamined = 0
  rowsRescored = 0
  hasScanned = false
  /** The rows that were listed or scanned without a cached result, and those of them that passed the filter. */
  rowsTested = 0
  rowsMatched = 0
  readonly columns: Readonly<Record<ColumnUse, string[]>> = { equality: [], order: [], range: [] }
  readonly indexes: string[] = []
  readonly unindexed: string[] = []

  get plan(): ReadPlan {
    const { hasScanned, indexes, rowsExamined, rowsRescored, unindexed } = this
    return mergePlans([
      { access: hasScanned ? 'scan' : 'index', indexes, rowsExamined, rowsRescored, unindexed },
    ])
  }

  /** Null unless the read was slow. Counts and searches need every match, so they pass no `rowsReturned`. */
  slowPlan(rowsReturned?: number): ReadPlan | null {
    const examined = rowsReturned === undefined ? this.rowsTested : this.rowsExamined
    const isWasteful = examined >= Math.max(SLOW_ROWS_MIN, SLOW_RATIO * (rowsReturned ?? this.rowsMatched))
    if (!isWasteful && !(examined >= SLOW_SCAN_ROWS && this.hasScanned && this.unindexed.length > 0))
      return null
    const { equality, order, range } = this.columns
    return { ...this.plan, fields: [...new Set([...equality, ...order, ...range])] }
  }
}
