import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimDisk } from '../../../sim/disk/disk.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { HandClock, recordingLogger } from '../../../test/replica-parts.ts'
import type { Disk } from '../../env/disk.ts'
import { StorageMonitor } from './storage-monitor.ts'

const MIB = 1024 * 1024

function fixture(availableMib: { now: number }) {
  const disk = createSimDisk({ random: createSimRandom(1), capacityBytes: 100_000 * MIB })
  const clock = new HandClock()
  const told: string[] = []
  const watch = new StorageMonitor(
    { clock, random: createSimRandom(2), disk: disk.disk(), logger: recordingLogger([]) },
    {
      minFreeBytes: 256 * MIB,
      availableMemoryBytes: () => availableMib.now * MIB,
      minFreeMemoryBytes: 64 * MIB,
      onChange: (shortage) => told.push(shortage?.name ?? 'enough'),
    },
  )
  return { disk, watch, told }
}

test('a disk with room and without inodes takes no more either', async () => {
  const disk = createSimDisk({ random: createSimRandom(1) }).disk()
  let freeInodes = 900
  const freeSpace: Disk['freeSpace'] = async () => ({ ...(await disk.freeSpace()), freeInodes })
  const told: string[] = []
  const watch = new StorageMonitor(
    {
      clock: new HandClock(),
      random: createSimRandom(2),
      disk: { ...disk, freeSpace },
      logger: recordingLogger([]),
    },
    {
      minFreeBytes: 0,
      availableMemoryBytes: () => 1,
      minFreeMemoryBytes: 0,
      onChange: (shortage) => told.push(shortage?.message ?? 'enough'),
    },
  )
  await watch.look()
  freeInodes = 1_499
  await watch.look()
  freeInodes = 1_500
  await watch.look()
  assert.equal(told.length, 2)
  assert.match(told[0] ?? '', /^900 more files can be made .* less than the 1000 /)
  assert.equal(told[1], 'enough')
})

test('a disk that is nearly full, then a process that may take no more memory, then enough of both', async () => {
  const availableMib = { now: 1_000 }
  const { disk, watch, told } = fixture(availableMib)
  await watch.look()
  disk.setCapacity(2 * MIB)
  await watch.look()
  // Of a small disk a twentieth is all that must be free.
  assert.deepEqual([told, watch.shortage], [[], null])
  disk.putFile('ballast', new Uint8Array(1.95 * MIB))
  await watch.look()
  availableMib.now = 63
  await watch.look()
  assert.match(
    watch.shortage?.message ?? '',
    /^0\.1 MiB are free where the data directory is, less than the 0\.1 MiB/,
  )
  disk.setCapacity(100_000 * MIB)
  await watch.look()
  availableMib.now = 90
  await watch.look()
  availableMib.now = 100
  await watch.look()
  await watch.look()
  assert.deepEqual(told, ['diskFull', 'memoryExhausted', 'enough'])
})
