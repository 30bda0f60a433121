/** The state of a rolling upgrade as plain data, and the rule that decides how far the cluster version may rise. */
import { CLUSTER_VERSION_MIN, type VersionRange } from '../../../base/format-versions.ts'
import type { NodeId } from '../../../base/ids.ts'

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

/** The versions that a new member learns from its join reply. */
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

/** Whether the member runs a release that serves clients below `CLUSTER_VERSION_MIN`. */
export function servesOldVersions({ supported }: MemberVersions): boolean {
  return supported !== null && supported.min < CLUSTER_VERSION_MIN
}

/**
 * The highest version that every member supports and that no member's hold forbids. From below `CLUSTER_VERSION_MIN`, the
 * version rises only if it reaches that version and no member serves meanwhile.
 */
export function agreedVersion({ clusterVersion, members }: ClusterVersions): number {
  if (clusterVersion < CLUSTER_VERSION_MIN && members.some(servesOldVersions)) return clusterVersion
  const limits = members.map(({ supported, hold }) =>
    supported === null ? clusterVersion : Math.min(supported.max, hold ?? supported.max),
  )
  const agreed = Math.min(...limits)
  return agreed < CLUSTER_VERSION_MIN ? clusterVersion : Math.max(clusterVersion, agreed)
}

/** Lists the reasons that the cluster version cannot rise. */
export function upgradeBlockers({ clusterVersion, members }: ClusterVersions): readonly string[] {
  return members.flatMap((member) => {
    const { nodeId, supported, hold } = member
    if (supported === null) return [`${nodeId} is unreachable`]
    if (
      supported.max <= clusterVersion ||
      (clusterVersion < CLUSTER_VERSION_MIN && servesOldVersions(member))
    )
      return [`${nodeId} runs an older release`]
    return hold !== null && hold <= clusterVersion ? [`${nodeId} has a hold`] : []
  })
}
