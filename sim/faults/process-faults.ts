/** Process faults: crashes, graceful stops, freezes and restarts. */
import type { SimNode } from '../cluster/sim-node.ts'
import type { FaultContext, Injectors } from './fault-context.ts'

const RESTARTS_MAX = 6
const START_POLL_MS = 1
const LOOP_DOWN_MS_MAX = 300

export const PROCESS_FAULTS: Injectors = {
  kill: (context) => crashOne(context, false),
  powerLoss: (context) => crashOne(context, true),
  powerLossOfAll: (context) => {
    for (const node of context.cluster.nodes) if (node.isUp) context.crash(node, true, context.downMs())
    return true
  },
  gracefulStop: (context) => {
    const node = context.random.pick(context.cluster.nodes)
    if (node.running === null || context.stateOf(node).stoppingSinceMs !== null) return false
    context.stop(node)
    return true
  },
  freeze: (context) => {
    const node = context.random.pick(context.cluster.nodes)
    if (!node.isUp || context.stateOf(node).isFrozen) return false
    context.freeze(node, context.durationMs())
    return true
  },
  crashPoint: (context) => {
    const node = context.random.pick(context.cluster.nodes)
    if (!node.isUp) return false
    armCrashPoint(context, node)
    return true
  },
  restartLoop: (context) => {
    const node = context.random.pick(context.cluster.nodes)
    if (!node.isUp) return false
    context.note(node, 'restarts in a loop')
    crashAgain(context, node, context.random.between(2, RESTARTS_MAX))
    return true
  },
}

function crashOne(context: FaultContext, losesPower: boolean): boolean {
  const node = context.random.pick(context.cluster.nodes)
  if (!node.isUp) return false
  context.crash(node, losesPower, context.downMs())
  return true
}

/** The process dies before or after one of its next calls, and sometimes again at the next start. */
function armCrashPoint(context: FaultContext, node: SimNode): void {
  const { random } = context
  node.crashAt({
    family: random.pick(['disk', 'disk', 'engine', 'network'] as const),
    calls: random.between(1, random.pick([10, 100])),
    when: random.pick(['before', 'after'] as const),
    die: (call) => {
      if (context.isHealing) return
      const isRepeated = random.chance(0.4)
      context.note(node, `dies ${call}`)
      context.crash(node, random.chance(0.5), context.downMs())
      if (isRepeated) armAtNextStart(context, node)
    },
  })
}

function armAtNextStart(context: FaultContext, node: SimNode): void {
  context.after(START_POLL_MS, () => {
    if (context.isHealing) return
    if (node.isUp) armCrashPoint(context, node)
    else armAtNextStart(context, node)
  })
}

/** A crash loop: the process is killed soon after every restart. */
function crashAgain(context: FaultContext, node: SimNode, timesLeft: number): void {
  if (context.isHealing || timesLeft === 0) return
  if (node.isUp) context.crash(node, context.random.chance(0.2), context.random.next() * 100)
  context.after(100 + context.random.next() * LOOP_DOWN_MS_MAX, () =>
    crashAgain(context, node, timesLeft - 1),
  )
}
