/** The state of a rolling upgrade as plain data, and the rule that decides how far the cluster version may rise. */
import type { VersionRange } from '../../base/format-versions.ts'
import type { NodeId } from '../../base/ids.ts'

export type MemberVersions = {
  readonly nodeId: NodeId
  /** Null: the node is unreachable. */
  readonly supported: VersionRange | null
  readonly hold: number | null
}

/** The reply of HOLDFAST.UPGRADE. */
export type ClusterVersions = {
  readonly clusterVersion: number
  readonly members: readonly MemberVersions[]
}

/** The versions that a new member learns from its join reply. The first release sends neither field. */
export type InheritedVersions = { readonly clusterVersion: number; readonly v1MaxValueBytes: number }

/** One node's view, in `/status`. */
export type UpgradeStatus = {
  readonly clusterVersion: number
  readonly supported: VersionRange
  readonly hold: number | null
  /** Why the cluster is below this node's newest version, one phrase per member. */
  readonly blockers: readonly string[]
  /** The value size limit in force for writes through this node. */
  readonly maxValueBytes: number
}

/** The highest version that every member supports and that no member's hold forbids. */
export function agreedVersion({ clusterVersion, members }: ClusterVersions): number {
  const limits = members.map(({ supported, hold }) =>
    supported === null ? clusterVersion : Math.min(supported.max, hold ?? supported.max),
  )
  return Math.max(clusterVersion, Math.min(...limits))
}

/** Lists the reasons that the cluster version cannot rise. */
export function upgradeBlockers({ clusterVersion, members }: ClusterVersions): readonly string[] {
  return members.flatMap(({ nodeId, supported, hold }) => {
    if (supported === null) return [`${nodeId} is unreachable`]
    if (supported.max <= clusterVersion) return [`${nodeId} runs an older release`]
    return hold !== null && hold <= clusterVersion ? [`${nodeId} has a hold`] : []
  })
}
