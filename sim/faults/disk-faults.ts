/** Disks and engines that are slow, stall, fill up or report errors. No synced data is lost. */
import type { SimNode } from '../cluster/sim-node.ts'
import type { SimDiskCall, SimDiskFault } from '../disk/disk.ts'
import type { FaultContext, Injector, Injectors } from './fault-context.ts'
import type { FaultKind } from './fault-plan.ts'

/** The most free space that a full disk has left. */
const FREE_BYTES_MAX = 64 * 1024
const ERRNOS = ['EIO', 'ENOSPC', 'EDQUOT'] as const

type FaultOf = (call: SimDiskCall) => SimDiskFault | null

export const DISK_FAULTS: Injectors = {
  slowDisk: onDisk('slowDisk', (context) => {
    const random = context.random.fork(`slow-${context.cluster.scheduler.nowMs}`)
    const slownessMs = random.pick([5, 50, 400])
    return () => ({ kind: 'delay', delayMs: random.next() * slownessMs })
  }),
  stalledDisk: onDisk('stalledDisk', () => (call) => (isWriting(call) ? { kind: 'stall' } : null)),
  /** Slows one node's engines, as compactions do: the WAL keeps up, and the applied index falls behind. */
  slowEngine: (context) => {
    const node = context.random.pick(context.cluster.nodes)
    slowEngine(context, node, context.random.pick([5, 50, 400]), context.durationMs())
    return true
  },
  diskError: onDisk('diskError', (context) => {
    const random = context.random.fork(`errors-${context.cluster.scheduler.nowMs}`)
    let errorsLeft = random.pick([1, 1, 3, 1_000])
    return (call) => {
      if (!isWriting(call) || errorsLeft === 0 || !random.chance(0.5)) return null
      errorsLeft -= 1
      return { kind: 'error', errno: random.pick(ERRNOS) }
    }
  }),
  diskFull: (context) => {
    const node = context.random.pick(context.cluster.nodes)
    context.stateOf(node).mayFail = true
    context.note(node, 'diskFull')
    node.disk.setCapacity(storedBytes(node) + context.random.below(FREE_BYTES_MAX))
    healDisk(context, node)
    return true
  },
  engineError: (context) => {
    const node = context.random.pick(context.cluster.nodes)
    if (node.running === null) return false
    failEngine(context, node, context.random.pick(ERRNOS))
    context.undoAfter(context.durationMs(), () => node.failEngine(null))
    return true
  },
}

export function slowEngine(context: FaultContext, node: SimNode, delayMsMax: number, forMs: number): void {
  context.note(node, 'slowEngine')
  node.engineDelayMsMax = delayMsMax
  context.undoAfter(forMs, () => {
    node.engineDelayMsMax = 0
  })
}

/** Makes the node's engine writes fail with `errno` until `node.failEngine(null)` is called. */
export function failEngine(context: FaultContext, node: SimNode, errno: (typeof ERRNOS)[number]): void {
  context.stateOf(node).mayFail = true
  context.note(node, 'engine fails')
  node.failEngine(errno)
}

function onDisk(kind: FaultKind, make: (context: FaultContext) => FaultOf): Injector {
  return (context) => {
    const node = context.random.pick(context.cluster.nodes)
    context.stateOf(node).mayFail ||= kind !== 'slowDisk'
    context.note(node, kind)
    node.disk.setFaults(make(context))
    healDisk(context, node)
    return true
  }
}

function healDisk(context: FaultContext, node: SimNode): void {
  const { disk } = node
  context.undoAfter(context.durationMs(), () => {
    context.note(node, 'disk is healthy again')
    disk.setFaults(null)
    disk.setCapacity(Number.POSITIVE_INFINITY)
    disk.releaseStalls()
  })
}

function isWriting(call: SimDiskCall): boolean {
  return call.operation === 'write' || call.operation === 'datasync'
}

function storedBytes(node: SimNode): number {
  return node.disk.paths().reduce((sum, path) => sum + node.disk.bytes(path).length, 0)
}
