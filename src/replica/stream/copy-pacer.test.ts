import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimClock } from '../../../sim/world/clock.ts'
import { driveUntilSettled } from '../../../sim/world/drive.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import { sleep } from '../../env/clock.ts'
import { CopyPacer } from './copy-pacer.ts'

test('concurrent senders take turns at one rate, and a changed limit applies to those that are waiting', () => {
  const scheduler = createScheduler()
  const clock = createSimClock(scheduler)
  let bytesPerSecond = 100_000
  let sentBytes = 0
  let isStopped = false
  const turns: number[] = []
  const pacer = new CopyPacer(clock, () => bytesPerSecond)
  const send = async (chunkBytes: number): Promise<void> => {
    while (!isStopped) {
      await pacer.take(chunkBytes, () => isStopped)
      sentBytes += chunkBytes
      turns.push(chunkBytes)
    }
  }
  const measure = async (limit: number): Promise<number> => {
    bytesPerSecond = limit
    const before = sentBytes
    await sleep(clock, 100_000)
    return Math.round((sentBytes - before) / limit / 10) / 10
  }
  return driveUntilSettled(scheduler, async () => {
    const senders = [send(1_000), send(40_000)]
    assert.deepEqual([await measure(100_000), await measure(20_000), await measure(500_000)], [1, 1, 1])
    assert(turns.every((chunkBytes, at) => chunkBytes !== turns[at - 1]))
    isStopped = true
    await Promise.all(senders)
  })
})

test('a large value delays another sender, such as that of an index file, by one turn at a time', () => {
  const MIB = 1024 * 1024
  const scheduler = createScheduler()
  const clock = createSimClock(scheduler)
  const pacer = new CopyPacer(clock, () => MIB)
  const secondsToTake = async (bytes: number): Promise<number> => {
    const startMs = clock.monotonicMs()
    await pacer.take(bytes, () => false)
    return Math.round((clock.monotonicMs() - startMs) / 1_000)
  }
  return driveUntilSettled(scheduler, async () => {
    const large = secondsToTake(64 * MIB)
    for (let block = 0; block < 8; block++) assert((await secondsToTake(MIB / 4)) <= 2)
    assert.equal(await large, 65)
  })
})
