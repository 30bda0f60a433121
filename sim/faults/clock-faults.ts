/** Wall clocks that jump, flicker, stall, or leap by years. Drift and skew are drawn at each start (seed-plan.ts). */

import type { SimNode } from '../cluster/sim-node.ts'
import type { SimClock } from '../world/clock.ts'
import type { FaultContext, Injectors } from './fault-context.ts'

const STROBE_MS = 40
const STALL_MS = 10
/**
 * The sizes of a clock leap, in days. Leaps go forward only, because logical time never goes back and so could not recover
 * from one.
 */
const LEAP_DAYS = [2, 400, 10_000]
const DAY_MS = 86_400_000

export const CLOCK_FAULTS: Injectors = {
  clockJump: (context) => {
    const node = context.random.pick(context.cluster.nodes)
    if (node.clock === null) return false
    const byMs = drawJumpMs(context)
    context.note(node, 'clock jumps', { byMs })
    node.clock.jump(byMs)
    return true
  },
  clockStrobe: (context) => {
    const node = context.random.pick(context.cluster.nodes)
    if (node.clock === null) return false
    const byMs = drawJumpMs(context)
    context.note(node, 'clock oscillates', { byMs })
    let isAway = false
    repeat(context, node, node.clock, STROBE_MS, (clock) => {
      clock.jump(isAway ? -byMs : byMs)
      isAway = !isAway
    })
    return true
  },
  clockStall: (context) => {
    const node = context.random.pick(context.cluster.nodes)
    if (node.clock === null) return false
    context.note(node, 'clock stalls')
    repeat(context, node, node.clock, STALL_MS, (clock) => clock.jump(-STALL_MS))
    return true
  },
  // The store tolerates only one wrong clock, so only the first node's clock ever leaps. Alternating nodes would not be safe: an
  // isolated peer remembers a leap long after it has ended.
  clockLeap: (context) => {
    const [node] = context.cluster.nodes
    if (node === undefined || node.clock === null || !isOutvoted(node)) return false
    const { clock } = node
    const byMs = context.random.pick(LEAP_DAYS) * DAY_MS
    context.note(node, 'clock leaps', { byMs })
    clock.jump(byMs)
    context.undoAfter(context.durationMs(), () => clock.jump(-byMs))
    return true
  },
}

/**
 * Whether other clocks can outvote this node's: it can reach a peer, and is not the only voter of any group
 * (docs/internals/design/cluster-time.md).
 */
function isOutvoted({ host, running, replicas }: SimNode): boolean {
  const hasHeard = running?.status().nodes.some(({ id, state }) => id !== host && state !== 'unreachable')
  return (
    hasHeard === true && replicas.every(({ raft }) => raft.membershipAt(raft.lastIndex).voters.length > 1)
  )
}

function drawJumpMs(context: FaultContext): number {
  return context.random.between(-context.plan.clockJumpMsMax, context.plan.clockJumpMsMax)
}

/** Repeats a clock fault for a while, or until the process dies. */
function repeat(
  context: FaultContext,
  node: SimNode,
  clock: SimClock,
  everyMs: number,
  run: (clock: SimClock) => void,
): void {
  const endMs = context.cluster.scheduler.nowMs + context.durationMs()
  const again = (): void => {
    if (node.clock !== clock || context.isHealing || context.cluster.scheduler.nowMs > endMs) return
    run(clock)
    context.after(everyMs, again)
  }
  again()
}
