/** A node knows of the groups that it has a replica of; of the others their own nodes tell. */
import type { GroupStatus, NodeStatus } from '../../server/monitoring/node-status.ts'
import { askStatus } from './fetch-status.ts'

/** With the groups that the answering node has nothing of, as far as others answer. */
export async function withAllGroups(status: NodeStatus): Promise<NodeStatus> {
  const missing = new Set(status.groupsElsewhere)
  if (missing.size === 0) return status
  const answers = await Promise.allSettled(
    status.nodes.flatMap(({ id, http }) =>
      http === null || id === status.nodeId ? [] : [askStatus({ address: http, who: `node ${id}` })],
    ),
  )
  const told = answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value.status.groups : []))
  const others = newestOfGroups(told.filter(({ gid }) => missing.has(gid)))
  const groups = [...status.groups, ...others.map((group) => ({ ...group, local: null }))]
  const silent = status.groupsElsewhere.filter((gid) => !others.some((group) => group.gid === gid))
  return { ...status, groups: groups.sort((left, right) => left.gid - right.gid), groupsElsewhere: silent }
}

/** Of each group what the replica says that knows the newest term. */
export function newestOfGroups(told: readonly GroupStatus[]): readonly GroupStatus[] {
  const newest = new Map<number, GroupStatus>()
  for (const group of told) {
    const known = newest.get(group.gid)
    const isNews = known === undefined || group.term > known.term
    const saysMore = group.term === known?.term && group.leader !== null && known.leader === null
    if (isNews || saysMore) newest.set(group.gid, group)
  }
  return [...newest.values()].sort((left, right) => left.gid - right.gid)
}
