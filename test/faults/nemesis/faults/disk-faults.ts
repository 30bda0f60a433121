/** Disk faults on one node at a time: I/O errors, a full disk and delays. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { SimRandom } from '../../../../sim/world/random.ts'
import type { DiskFaultSpec } from '../disk/node-disk-faults.ts'
import { type Fault, onOneNode } from './fault.ts'

function ioFault(name: string, draw: (random: SimRandom) => DiskFaultSpec): Fault {
  return {
    name,
    family: 'disk',
    needsNamespaces: false,
    run: async (world, random, durationMs) => {
      const drawn = draw(random)
      let calls = 0
      const targets = await onOneNode(world, random, async (node) => {
        const disk = world.disk(node)
        const before = disk.affectedCalls
        disk.fail(drawn)
        await sleep(durationMs)
        disk.fail({})
        calls = disk.affectedCalls - before
      })
      return `${targets}: ${calls} calls`
    },
  }
}

const full: Fault = {
  name: 'full',
  family: 'disk',
  needsNamespaces: true,
  run: (world, random, durationMs) =>
    onOneNode(world, random, async (node) => {
      const disk = world.disk(node)
      await disk.fill()
      await sleep(durationMs)
      disk.free()
    }),
}

const share = (random: SimRandom): number => (random.chance(0.5) ? 1 : random.between(5, 80) / 100)

export const DISK_FAULTS: readonly Fault[] = [
  full,
  ioFault('no-space', (random) => ({ write: 'ENOSPC', name: 'ENOSPC', share: share(random) })),
  ioFault('bad-write', (random) => ({ write: 'EIO', share: share(random) })),
  ioFault('bad-sync', (random) => ({ sync: 'EIO', share: share(random) })),
  // The WAL abandons its segment and cannot create another.
  ioFault('no-files', () => ({ write: 'EIO', name: 'EMFILE' })),
  ioFault('slow-disk', (random) => ({
    syncDelayMs: random.between(20, 300),
    writeDelayMs: random.between(0, 5),
  })),
  ioFault('stuck-disk', (random) => ({ syncDelayMs: random.between(1_000, 3_000) })),
]
