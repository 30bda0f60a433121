/** Wall clocks that jump, flicker, stand still, or leap by years. Drift and skew are drawn at each start (seed-plan.ts). */

import type { SimNode } from '../cluster/sim-node.ts'
import type { SimClock } from '../world/clock.ts'
import type { Harm, Performers } from './harm.ts'

const STROBE_MS = 40
const STAND_STILL_MS = 10
/** Ahead, which could not be undone. */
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
  // One wrong clock is promised for, so it is always the founder's: who hears nobody remembers a leap long after its end.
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

/** It has heard another clock, and decides nothing alone (docs/internals/design/0020-the-time-of-a-cluster.md). */
function isOutvoted({ host, running, replicas }: SimNode): boolean {
  const hasHeard = running?.status().nodes.some(({ id, state }) => id !== host && state !== 'unreachable')
  return (
    hasHeard === true && replicas.every(({ raft }) => raft.membershipAt(raft.lastIndex).voters.length > 1)
  )
}

function drawJumpMs(harm: Harm): number {
  return harm.random.between(-harm.plan.clockJumpMsMax, harm.plan.clockJumpMsMax)
}

/** For a while, as long as the process lives. */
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
