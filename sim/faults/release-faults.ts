/**
 * A host that an upgrade missed, or that was downgraded: its binary does not know the version to which its
 * groups advance. It meets that version in its engine, WAL or a snapshot, and must exit without serving from
 * that state.
 */
import { encodePayload } from '../../src/replica/entry-payload.ts'
import { NEWEST_RELEASE } from '../cluster/releases.ts'
import type { Harm, Performers } from './harm.ts'

/** The share of these faults that downgrade the binary, which may then not know the version in its own engines. */
const SET_BACK_SHARE = 0.3
const RAISED_SHARE = 0.6

export const RELEASE_FAULTS: Performers = {
  oldProgram: (harm) => {
    const { random } = harm
    const node = random.pick(harm.cluster.nodes)
    if (!node.isUp || node.release !== NEWEST_RELEASE) return false
    node.release = random.chance(SET_BACK_SHARE) ? random.between(1, versionOfNow(harm)) : versionOfNow(harm)
    harm.note(node, 'gets an old program', { release: node.release })
    const downMs = harm.downMs()
    harm.crash(node, false, downMs)
    harm.whileItLasts(2 * random.next() * downMs, () => raiseVersions(harm))
    harm.whileItLasts(downMs + harm.durationMs(), () => {
      node.release = NEWEST_RELEASE
    })
    return true
  },
}

/** The log entry that raises a group to `machineVersion`. */
export function versionEntry(machineVersion: number): Uint8Array {
  return encodePayload({ encode: () => {} }, { kind: 'version', timeMs: 0, machineVersion })
}

function versionOfNow(harm: Harm): number {
  return Math.floor(harm.cluster.scheduler.nowMs) + 1
}

/** Raises the versions without checking that every replica supports them, which is the mistake under test. */
function raiseVersions(harm: Harm): void {
  const machineVersion = versionOfNow(harm)
  for (const node of harm.cluster.nodes) {
    if (node.clock === null || node.isOutdated || harm.factsOf(node).isFrozen) continue
    for (const { group, raft } of node.replicas) {
      if (raft.role !== 'leader' || !harm.random.chance(RAISED_SHARE)) continue
      harm.note(node, 'raises the version of a group', { group, machineVersion })
      raft.propose(versionEntry(machineVersion))
    }
  }
}
