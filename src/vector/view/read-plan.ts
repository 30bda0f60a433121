/** How a read found its rows, for `explain` and the slow-scan log. Plain data, because it is sent between nodes. */

export type ReadPlan = {
  /** `scan` if the read tested every row of at least one segment. */
  readonly access: 'index' | 'scan'
  /** The fields and JSON paths whose indexes were used, written as in a filter. */
  readonly indexes: readonly string[]
  /** The rows that the read tested, sorted or scored, including deleted rows that it skipped. */
  readonly rowsExamined: number
  /** The fields and JSON paths of the filter and order that an index could serve, but that have none. */
  readonly unindexed: readonly string[]
}

/** Combines the plans of several shards. */
export function mergePlans(plans: readonly ReadPlan[]): ReadPlan {
  return {
    access: plans.some(({ access }) => access === 'scan') ? 'scan' : 'index',
    indexes: [...new Set(plans.flatMap(({ indexes }) => indexes))],
    rowsExamined: plans.reduce((sum, { rowsExamined }) => sum + rowsExamined, 0),
    unindexed: [...new Set(plans.flatMap(({ unindexed }) => unindexed))],
  }
}

/** Collects the plan of one read while it runs. */
export class ReadTrace {
  rowsExamined = 0
  hasScanned = false
  /** The rows that were filtered or sorted without an index or a cached result. */
  unindexedRows = 0
  readonly indexes: string[] = []
  readonly unindexed: string[] = []

  get plan(): ReadPlan {
    const { hasScanned, indexes, rowsExamined, unindexed } = this
    return mergePlans([{ access: hasScanned ? 'scan' : 'index', indexes, rowsExamined, unindexed }])
  }
}
