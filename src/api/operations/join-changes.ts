/**
 * Joins the inserts and upserts that follow each other in a collection, so that a group of commits converts and plans them once.
 * This reorders changes to different names, so the planner refuses a group in which two names have one target.
 */

import type { CommitResult } from '../../server/collections/commits/atomic-commit.ts'
import type { Id, Row } from '../api.ts'
import { invalidArgument } from '../arguments.ts'
import { hasCommitResult, partsOf } from '../write-arguments.ts'
import type { RowChange } from './write-operations.ts'

type JoinedChanges = {
  readonly changes: readonly RowChange[]
  /** Gives each of the original inserts and updates its own result. */
  readonly divide: (result: CommitResult) => CommitResult
}

/** `output`: the position of the change's result, if it has one. */
type Run = { readonly first: RowChange; readonly rows: Row[]; readonly output: number }

export function joinChanges(given: readonly RowChange[]): JoinedChanges {
  const changes: RowChange[] = []
  const lastRuns = new Map<string, Run>()
  const outputs: ((results: readonly unknown[]) => unknown)[] = []
  let outputCount = 0
  for (const change of given) {
    if (!Array.isArray(change as unknown) || !Array.isArray(partsOf(change).rows))
      throw invalidArgument('each change of a group has an array of rows or IDs')
    const [method, name, rows, required, options] = change
    let run = lastRuns.get(name)
    if (run === undefined || !canJoin(run.first, change)) {
      run = { first: change, rows: [], output: outputCount }
      if (hasCommitResult(change)) outputCount += 1
      lastRuns.set(name, run)
      changes.push([method, name, run.rows, required, options] as RowChange)
    }
    const [output, from] = [run.output, run.rows.length]
    for (const row of rows as readonly Row[]) run.rows.push(row)
    const to = run.rows.length
    if (method === 'Insert') outputs.push((results) => (results[output] as Id[]).slice(from, to))
    if (method === 'Update') outputs.push((results) => results[output])
  }
  return {
    changes,
    divide({ results, ...result }) {
      return results === undefined ? result : { results: outputs.map((pick) => pick(results)), ...result }
    },
  }
}

function canJoin(earlier: RowChange, later: RowChange): boolean {
  const [first, next] = [partsOf(earlier), partsOf(later)]
  return (
    first.method === next.method &&
    (first.method === 'Insert' || first.method === 'Upsert') &&
    String(first.required) === String(next.required) &&
    String(first.options?.strictFields) === String(next.options?.strictFields) &&
    first.options?.onConflict === next.options?.onConflict &&
    (first.options?.by ?? next.options?.by) === undefined &&
    // The result of such an insert does not show which rows it has skipped.
    first.options?.onConflict !== 'ignore'
  )
}
