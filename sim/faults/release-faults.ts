/**
 * A machine that was forgotten in an upgrade, or set back: its program does not know the version that its groups go on
 * to. It meets that in its engine, in the log or in a snapshot, and has to end without an answer from it.
 */
import { encodePayload } from '../../src/replica/entry-payload.ts'
import { NEWEST_RELEASE } from '../cluster/releases.ts'
import type { Harm, Performers } from './harm.ts'

/** Of the times: a program from before, which may not know what the machine's own engines hold. */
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

/** What a leader proposes to let its group go on to that version. */
export function versionEntry(machineVersion: number): Uint8Array {
  return encodePayload({ encode: () => {} }, { kind: 'version', timeMs: 0, machineVersion })
}

function versionOfNow(harm: Harm): number {
  return Math.floor(harm.cluster.scheduler.nowMs) + 1
}

/** Without asking whether every replica can follow: that is the mistake to be survived. */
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
