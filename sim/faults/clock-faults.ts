/** Wall clocks that jump, flicker, stall, or leap by years. Drift and skew are drawn at each start (seed-plan.ts). */

import type { SimNode } from '../cluster/sim-node.ts'
import type { SimClock } from '../world/clock.ts'
import type { Harm, Performers } from './harm.ts'

const STROBE_MS = 40
const STAND_STILL_MS = 10
/** Leaps go forward, the direction in which logical time could not recover. */
const LEAP_DAYS = [2, 400, 10_000]
const DAY_MS = 86_400_000

export const CLOCK_FAULTS: Performers = {
  clockJump: (harm) => {
    const node = harm.random.pick(harm.cluster.nodes)
    if (node.clock === null) return false
    const byMs = drawJumpMs(harm)
    harm.note(node, 'clock jumps', { byMs })
    node.clock.jump(byMs)
    return true
  },
  clockStrobe: (harm) => {
    const node = harm.random.pick(harm.cluster.nodes)
    if (node.clock === null) return false
    const byMs = drawJumpMs(harm)
    harm.note(node, 'clock flickers', { byMs })
    let isAway = false
    repeat(harm, node, node.clock, STROBE_MS, (clock) => {
      clock.jump(isAway ? -byMs : byMs)
      isAway = !isAway
    })
    return true
  },
  clockStandsStill: (harm) => {
    const node = harm.random.pick(harm.cluster.nodes)
    if (node.clock === null) return false
    harm.note(node, 'clock stands still')
    repeat(harm, node, node.clock, STAND_STILL_MS, (clock) => clock.jump(-STAND_STILL_MS))
    return true
  },
  // The store tolerates one wrong clock, so it is always the first node's: an isolated peer remembers a leap
  // long after it has ended.
  clockLeap: (harm) => {
    const [node] = harm.cluster.nodes
    if (node === undefined || node.clock === null || !isOutvoted(node)) return false
    const { clock } = node
    const byMs = harm.random.pick(LEAP_DAYS) * DAY_MS
    harm.note(node, 'clock leaps', { byMs })
    clock.jump(byMs)
    harm.whileItLasts(harm.durationMs(), () => clock.jump(-byMs))
    return true
  },
}

/**
 * The node has seen another clock, and is no group's only voter
 * (docs/internals/design/cluster-time.md).
 */
function isOutvoted({ host, running, replicas }: SimNode): boolean {
  const hasHeard = running?.status().nodes.some(({ id, state }) => id !== host && state !== 'unreachable')
  return (
    hasHeard === true && replicas.every(({ raft }) => raft.membershipAt(raft.lastIndex).voters.length > 1)
  )
}

function drawJumpMs(harm: Harm): number {
  return harm.random.between(-harm.plan.clockJumpMsMax, harm.plan.clockJumpMsMax)
}

/** Repeats a clock fault for a while, or until the process dies. */
function repeat(
  harm: Harm,
  node: SimNode,
  clock: SimClock,
  everyMs: number,
  run: (clock: SimClock) => void,
): void {
  const endMs = harm.cluster.scheduler.nowMs + harm.durationMs()
  const again = (): void => {
    if (node.clock !== clock || harm.isHealing || harm.cluster.scheduler.nowMs > endMs) return
    run(clock)
    harm.after(everyMs, again)
  }
  again()
}
