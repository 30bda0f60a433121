/** Decides whether every group has three caught-up voters with a sound state. It reads the replicas' Raft state directly. */
import type { GroupId } from '../../src/base/ids.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'

const SAMPLE_MS = 100

/**
 * Lets time pass until `members` are the voters of every group, and returns what is still missing after `limitMs`. A
 * replica has caught up if it has applied what was committed one sample earlier, which is possible under steady writes.
 */
export async function awaitRedundancy(
  cluster: SimCluster,
  members: readonly SimNode[],
  limitMs: number,
): Promise<readonly string[]> {
  for (let waitedMs = SAMPLE_MS; ; waitedMs += SAMPLE_MS) {
    const commits = [...cluster.checkers].map(([group, { commit }]) => ({ group, commit }))
    await cluster.run(SAMPLE_MS)
    const gaps = commits.flatMap(({ group, commit }) =>
      members.flatMap((node) => {
        const gap = findGap(node, members, group, commit)
        return gap === null ? [] : `group ${group} on ${node.host} ${gap}`
      }),
    )
    if (gaps.length === 0 || waitedMs >= limitMs) return gaps
  }
}

function findGap(node: SimNode, members: readonly SimNode[], group: GroupId, commit: number): string | null {
  const replicaOn = ({ replicas }: SimNode) => replicas.find((replica) => replica.group === group)
  const raft = replicaOn(node)?.raft
  if (raft === undefined || node.running === null) return 'is not running'
  if (node.hasCorruptEngines) return 'has a corrupt engine'
  if (raft.appliedIndex < commit) return `has applied ${raft.appliedIndex} of ${commit} entries`
  if (raft.isRepairing) return 'is repairing its log'
  if (raft.leader === null) return 'knows no leader'
  const { voters, votersOutgoing } = raft.membershipAt(raft.commit)
  const hasMembers =
    voters.length === members.length &&
    members.every((member) => voters.some((id) => id === replicaOn(member)?.id))
  if (!hasMembers || votersOutgoing.length > 0)
    return `has the voters ${[...voters, ...votersOutgoing].join()}`
  const local = node.running.status().groups.find(({ gid }) => gid === group)?.local
  return local?.healthy === true ? null : `is unhealthy: ${local?.reason}`
}
