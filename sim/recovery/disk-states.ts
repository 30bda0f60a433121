/** The disk faults of the recovery simulation: space that another program takes, and unusable history files. */
import { computeBudget } from '../../src/storage/space/space-budget.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { engineUsage } from '../disk/engine-space.ts'
import { eventTag } from '../world/scheduler.ts'
import { DISK_BYTES, formatKib, type RecoveryWorld } from './recovery-world.ts'

/** The files of another program. They are an entry of `engineBytes`, which takes space without appearing in the data directory. */
const FOREIGN = 'another program'
const REFILL = eventTag('recovery.refill')
const REFILL_MS = 100

export function historyFiles(node: SimNode): readonly string[] {
  return node.disk.paths().filter((path) => path.startsWith('log-history/'))
}

export function corruptHistory(
  world: RecoveryWorld,
  node: SimNode,
  path: string,
  fault: 'corrupt' | 'deleted',
): void {
  const { random } = world
  world.note(`${path} on ${node.host} is ${fault}`)
  if (fault === 'deleted') node.disk.loseFile(path)
  else node.disk.flipBit(path, random.below(node.disk.bytes(path).length), random.below(8))
}

/** Takes all but `freeBytes` of the disk, once. */
export function fillDisk(world: RecoveryWorld, node: SimNode, freeBytes: number): void {
  world.note(`the disk of ${node.host} has only ${formatKib(freeBytes)} free`)
  take(node, node.disk.freeBytes() - freeBytes)
}

export function freeDisk(world: RecoveryWorld, node: SimNode): void {
  world.note(`space is freed on ${node.host}`)
  node.disk.engineBytes.delete(FOREIGN)
}

/**
 * Keeps the disk so full, for the rest of the run, that the node's space budget would have `headroomBytes` available if it
 * had no history. Writes therefore always fit, unless the node keeps more history than that.
 */
export function keepNearlyFull(world: RecoveryWorld, node: SimNode, headroomBytes: number): void {
  world.note(`the disk of ${node.host} has only ${formatKib(headroomBytes)} available for history and writes`)
  const refill = (): void => {
    take(node, availableWithoutHistory(node) - headroomBytes)
    world.cluster.scheduler.after(REFILL_MS, REFILL, refill)
  }
  refill()
}

/** A negative amount returns space. */
function take({ disk: { engineBytes } }: SimNode, bytes: number): void {
  engineBytes.set(FOREIGN, (engineBytes.get(FOREIGN) ?? 0) + bytes)
}

function availableWithoutHistory({ disk }: SimNode): number {
  const bytesUnder = (prefix: string): number =>
    disk.paths().reduce((sum, path) => sum + (path.startsWith(prefix) ? disk.bytes(path).length : 0), 0)
  const freeBytes = disk.freeBytes() + bytesUnder('log-history/')
  const engines = [...disk.engineBytes].filter(([name]) => name !== FOREIGN)
  const usage = {
    space: { freeBytes, totalBytes: DISK_BYTES, freeInodes: 1, totalInodes: 1 },
    engines: engines.map(([, dataBytes]) => engineUsage(dataBytes, 0)),
    walBytes: bytesUnder('log/'),
    reserveBytes: bytesUnder('.reserve'),
    backlogBytes: 0,
  }
  // On a disk this small, the budget's slack follows from the disk's size and not from `minFreeBytes`.
  return computeBudget(usage, Number.POSITIVE_INFINITY).availableBytes
}
