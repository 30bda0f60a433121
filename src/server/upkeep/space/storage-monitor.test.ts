import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimDisk } from '../../../../sim/disk/disk.ts'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { recordingLogger } from '../../../../test/support/replica-helpers.ts'
import type { Clock } from '../../../env/clock.ts'
import type { EngineUsage } from '../../../env/engine-space.ts'
import { RESERVE_FILE } from '../../../storage/space/reserve-file.ts'
import { countingLogger, createMeasurements } from '../../common/measurements.ts'
import { StorageMonitor } from './storage-monitor.ts'

const MIB = 1024 * 1024
/** Timers fire at once. */
const clock: Clock = {
  wallMs: () => 0,
  monotonicMs: () => 0,
  endOfTurn: queueMicrotask,
  setTimer: (_delayMs, run) => {
    queueMicrotask(run)
    return { cancel: () => {} }
  },
}

/** On 60 MiB the slack is 3 MiB, the WAL's share 5 MiB, the reserve 3.75 MiB and the resume margin 1.5 MiB. */
async function fixture(totalMib = 60) {
  const now = {
    freeMib: totalMib,
    inodes: 1e6,
    memoryMib: 1_000,
    dataMib: 0,
    temporaryMib: 0,
    walMib: 0,
    appliedMib: 0,
  }
  const sim = createSimDisk({ random: createSimRandom(1) })
  const disk = sim.disk()
  disk.freeSpace = async () => ({
    freeBytes: now.freeMib * MIB,
    totalBytes: totalMib * MIB,
    freeInodes: now.inodes,
    totalInodes: 1e6,
  })
  const usage = (): EngineUsage => ({
    dataBytes: now.dataMib * MIB,
    compactionBytes: now.dataMib * MIB,
    temporaryBytes: now.temporaryMib * MIB,
    flushBytes: 0,
    rangeDeletedBytes: 0,
  })
  const engineSpace = { usage: async () => new Map([['group-1', usage()]]), compact: () => assert.fail() }
  const { errors } = createMeasurements(clock)
  const monitor = new StorageMonitor(
    {
      clock,
      random: createSimRandom(2),
      disk,
      engineSpace,
      logger: countingLogger(recordingLogger([]), errors),
    },
    {
      minFreeBytes: 256 * MIB,
      walBytes: () => now.walMib * MIB,
      appliedBytes: () => now.appliedMib * MIB,
      backlogBytes: () => 0,
      memory: () => ({ limitBytes: 2_048 * MIB, availableBytes: now.memoryMib * MIB, isCgroup: true }),
      onChecked: () => {},
    },
  )
  const check = async (change: Partial<typeof now>): Promise<string> => {
    Object.assign(now, change)
    await monitor.check()
    return monitor.shortage?.message ?? 'enough'
  }
  assert.equal(await check({}), 'enough')
  return { sim, disk, errors, monitor, check }
}

test('a disk with free space but no inodes rejects writes too', async () => {
  const { check } = await fixture()
  assert.match(await check({ inodes: 900 }), /^900 inodes are free .* need 1500$/)
  assert.match(await check({ inodes: 1_499 }), /^1499 inodes/)
  assert.equal(await check({ inodes: 1_500 }), 'enough')
})

test('low disk space and low memory are reported in turn, and clear when both recover', async () => {
  const { check } = await fixture()
  assert.equal(await check({ freeMib: 8 }), 'enough')
  assert.match(await check({ freeMib: 7.9 }), /^7\.9 MiB are free .* need 9\.5 MiB/)
  assert.match(await check({ freeMib: 4, memoryMib: 63 }), /^4\.0 MiB are free/)
  assert.match(await check({ freeMib: 9.4 }), /^9\.4 MiB are free/)
  assert.match(await check({ freeMib: 9.5, memoryMib: 90 }), /^90 MiB of memory/)
  assert.equal(await check({ memoryMib: 100 }), 'enough')
})

test('the budget keeps headroom for a compaction, and a running compaction does not count twice', async () => {
  const { check } = await fixture()
  assert.equal(await check({ dataMib: 20, freeMib: 28 }), 'enough')
  assert.equal(await check({ temporaryMib: 19, freeMib: 9 }), 'enough')
  assert.match(await check({ temporaryMib: 0, dataMib: 21, freeMib: 27 }), /^27 MiB are free/)
})

test('writes between two measurements cannot overdraw the budget', async () => {
  const { check, monitor } = await fixture()
  await check({ freeMib: 15 })
  const outcomes = [3, 1, 1, 1, 1, 1].map((mib) => monitor.budget.admit(mib * MIB)?.name ?? 'admitted')
  assert.deepEqual(outcomes, ['diskFull', 'admitted', 'admitted', 'admitted', 'admitted', 'diskFull'])
})

test('a running node releases half of the reserve, and restores it when space returns', async () => {
  const { sim, check } = await fixture()
  const sizes: number[] = []
  for (const freeMib of [30, 0, 0, 30]) {
    await check({ freeMib })
    sizes.push(sim.bytes(RESERVE_FILE).length / MIB)
  }
  assert.deepEqual(sizes, [3.75, 1.875, 1.875, 3.75])
})

test('a start on a large disk does not write the reserve', async () => {
  assert.deepEqual((await fixture(100_000)).sim.paths(), [])
})

test('a failed statfs is logged as error 2001, and the last measurement stays in force', async () => {
  const { disk, errors, check } = await fixture()
  const shortage = await check({ inodes: 900 })
  disk.freeSpace = () => Promise.reject(Object.assign(new Error('statfs failed'), { code: 'EIO' }))
  assert.equal(await check({ inodes: 1e6 }), shortage)
  assert.equal(errors.all().find(({ code }) => code === 2001)?.count, 1)
})

test('on a large disk, a new node writes its reserve once its writes outgrow the WAL', async () => {
  const { monitor, check } = await fixture(100_000)
  for (const [appliedMib, reserveMib] of [
    [1, 0],
    [3, 64],
  ] as const) {
    await check({ walMib: 7.5, appliedMib })
    await check({})
    assert.equal(monitor.budget.latest?.reserveBytes, reserveMib * MIB)
  }
})
