/** Faults that lose durable data. Each needs permission from the fault atlas (atlas.ts), and is recorded there. */
import type { SimNode } from '../cluster/sim-node.ts'
import type { SimDiskCall, SimDiskFault } from '../disk/disk.ts'
import type { SimRandom } from '../world/random.ts'
import { corruptLog } from './corrupt-log.ts'
import type { FaultContext, Injector, Injectors } from './fault-context.ts'

const IDENTITY = 'identity'
const SECTOR_BYTES = 512
/** The maximum distance of a misdirected read or write. */
const MISDIRECTED_SECTORS_MAX = 64

export const CORRUPTION_FAULTS: Injectors = {
  corruptLog: (context) => {
    // If the process is running, the next scrub or the next start finds the corruption.
    const isQuiescent = context.random.chance(0.5)
    return corrupt(isQuiescent, (node) => {
      context.atlas.recordLoss(node, true)
      context.note(node, 'has a corrupt WAL', { corruption: corruptLog(node.disk, context.random) })
    })(context)
  },
  corruptIdentity: atRest((context, node) => {
    if (!node.disk.paths().includes(IDENTITY)) return
    context.atlas.recordLoss(node, true)
    if (context.random.chance(0.5)) {
      const offset = context.random.below(node.disk.bytes(IDENTITY).length)
      context.note(node, 'has a corrupt identity file', { offset })
      node.disk.flipBit(IDENTITY, offset, context.random.below(8))
    } else {
      context.note(node, 'loses the directory entry of its identity file')
      node.disk.undoRename(`${IDENTITY}.tmp`, IDENTITY)
    }
  }),
  loseEngine: atRest((context, node) => {
    context.atlas.recordLoss(node, false)
    context.note(node, 'loses its engines')
    node.loseEngines()
  }),
  corruptEngine: (context) => {
    const node = context.random.pick(context.cluster.nodes)
    if (!context.atlas.permits(node) || node.running === null) return false
    context.atlas.recordLoss(node, true)
    context.stateOf(node).mayFail = true
    context.note(node, 'has corrupt records in its engines')
    // If no read hits the corruption, the scrub finds it.
    node.corruptEngines(context.random.pick([0.05, 0.5, 1]))
    return true
  },
  wipe: atRest((context, node) => {
    context.atlas.recordLoss(node, false)
    context.rejoin(node)
  }),
  lostWrite: misdirected('loses writes', (random, call) => {
    if (call.operation !== 'write' || !random.chance(0.1)) return null
    return { kind: 'lose', elsewhere: random.chance(0.5) ? elsewhere(random, call) : null }
  }),
  misread: misdirected('has misdirected reads', (random, call) => {
    if (call.operation !== 'read' || call.length === 0 || !random.chance(0.2)) return null
    return { kind: 'misread', elsewhere: elsewhere(random, call) }
  }),
}

/**
 * Loses more data than the store promises to survive. It never replaces the disk, because the node would know
 * of that loss.
 */
export function destroyHost(context: FaultContext, node: SimNode): void {
  const { random, atlas } = context
  if (node.isUp) context.crash(node, random.chance(0.5), context.downMs())
  atlas.recordLoss(node, true)
  switch (random.pick(['log', 'log', 'entire WAL', 'engines', 'identity'] as const)) {
    case 'log':
      context.note(node, 'is destroyed', { corruption: corruptLog(node.disk, random) })
      return
    case 'entire WAL':
      context.note(node, 'is destroyed: its WAL is lost')
      // Crash the disk first, or a later power loss could bring back unsynced directory entries.
      node.disk.crash()
      for (const path of node.disk.paths()) if (path.startsWith('log/')) node.disk.loseFile(path)
      return
    case 'engines':
      context.note(node, 'is destroyed: its engines are lost')
      node.loseEngines()
      return
    case 'identity':
      context.note(node, 'is destroyed: its identity is lost')
      if (node.disk.paths().includes(IDENTITY)) node.disk.loseFile(IDENTITY)
  }
}

/** Corruption at rest, which is applied while the process is down. */
function atRest(applyFault: (context: FaultContext, node: SimNode) => void): Injector {
  return (context) => corrupt(true, (node) => applyFault(context, node))(context)
}

function corrupt(isQuiescent: boolean, applyFault: (node: SimNode) => void): Injector {
  return (context) => {
    const node = context.random.pick(context.cluster.nodes)
    if (!context.atlas.permits(node)) return false
    if (isQuiescent && node.isUp) context.crash(node, context.random.chance(0.5), context.downMs())
    applyFault(node)
    return true
  }
}

/**
 * Makes the disk silently misdirect WAL I/O for a while. The process may also be killed during that time, because the WAL is
 * read at startup.
 */
function misdirected(
  what: string,
  faultOf: (random: SimRandom, call: SimDiskCall) => SimDiskFault | null,
): Injector {
  return (context) => {
    const node = context.random.pick(context.cluster.nodes)
    if (!context.atlas.permits(node)) return false
    const forMs = context.durationMs()
    context.atlas.recordLoss(node, true, forMs)
    context.note(node, `disk ${what}`)
    const { disk } = node
    const random = context.random.fork(`${what}-${context.cluster.scheduler.nowMs}`)
    disk.setFaults((call) => {
      const fault = call.path.endsWith('.segment') ? faultOf(random, call) : null
      // Skip the fault if a majority now depends on this host. Since the atlas gave permission, the host may have become the only
      // voter of a new group.
      return fault === null || context.atlas.isNeeded(node) ? null : fault
    })
    context.undoAfter(forMs, () => {
      context.note(node, 'disk is healthy again', { silentLosses: disk.silentLosses })
      disk.setFaults(null)
    })
    if (node.isUp && context.random.chance(0.5))
      context.crash(node, context.random.chance(0.5), context.downMs())
    return true
  }
}

function elsewhere(random: SimRandom, call: SimDiskCall): number {
  const sectors = random.between(1, MISDIRECTED_SECTORS_MAX) * (random.chance(0.5) ? 1 : -1)
  return Math.max(0, call.offset + sectors * SECTOR_BYTES)
}
