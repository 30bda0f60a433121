/** Merges the reports that several replicas give of their groups. */
import type { GroupStatus } from '../node-status.ts'

/** For each group, the report of the highest term; within a term, the leader's, or else one that knows the leader. */
export function newestOfGroups(reports: readonly GroupStatus[]): readonly GroupStatus[] {
  const newest = new Map<number, GroupStatus>()
  for (const group of reports) {
    const known = newest.get(group.gid)
    if (known === undefined || (group.term - known.term || rank(group) - rank(known)) > 0)
      newest.set(group.gid, group)
  }
  return [...newest.values()].sort((left, right) => left.gid - right.gid)
}

function rank({ leader, local }: GroupStatus): number {
  if (leader === null) return 0
  return local?.role === 'leader' ? 2 : 1
}
