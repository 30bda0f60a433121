/**
 * Simulates a host that an upgrade missed, or that was downgraded: its binary does not support the version to which its
 * groups advance. When it finds that version in its engine, its WAL or a snapshot, it must exit without serving from that
 * state.
 */
import { encodePayload } from '../../src/replica/log/entry-payload.ts'
import { NEWEST_RELEASE, PREVIOUS_RELEASE } from '../cluster/releases.ts'
import type { FaultContext, Injectors } from './fault-context.ts'

/** The share of these faults that downgrade the binary, which may then not know the version in its own engines. */
const SET_BACK_SHARE = 0.3
const RAISED_SHARE = 0.6

export const RELEASE_FAULTS: Injectors = {
  oldRelease: (context) => {
    const { random } = context
    const node = random.pick(context.cluster.nodes)
    if (!node.isUp || node.release !== NEWEST_RELEASE) return false
    node.release = random.chance(SET_BACK_SHARE)
      ? random.between(PREVIOUS_RELEASE, currentVersion(context))
      : currentVersion(context)
    context.note(node, 'is downgraded to an old release', { release: node.release })
    const downMs = context.downMs()
    context.crash(node, false, downMs)
    context.undoAfter(2 * random.next() * downMs, () => raiseVersions(context))
    context.undoAfter(downMs + context.durationMs(), () => {
      node.release = NEWEST_RELEASE
    })
    return true
  },
}

/** The log entry that raises a group to `machineVersion`. */
export function versionEntry(machineVersion: number): Uint8Array {
  return encodePayload({ encode: () => {} }, { kind: 'version', timeMs: 0, machineVersion })
}

function currentVersion(context: FaultContext): number {
  return Math.floor(context.cluster.scheduler.nowMs) + PREVIOUS_RELEASE
}

/** Raises the versions without checking that every replica supports them, which is the mistake under test. */
function raiseVersions(context: FaultContext): void {
  const machineVersion = currentVersion(context)
  for (const node of context.cluster.nodes) {
    if (node.clock === null || node.isOutdated || context.stateOf(node).isFrozen) continue
    for (const { group, raft } of node.replicas) {
      if (raft.role !== 'leader' || !context.random.chance(RAISED_SHARE)) continue
      context.note(node, 'raises the version of a group', { group, machineVersion })
      raft.propose(versionEntry(machineVersion))
    }
  }
}
