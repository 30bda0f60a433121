import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimClock } from '../../sim/world/clock.ts'
import { driveUntilSettled } from '../../sim/world/drive.ts'
import { createScheduler } from '../../sim/world/scheduler.ts'
import { transferWindowBytes } from '../base/memory-plan.ts'
import { type Clock, sleep } from './clock.ts'
import { readInOrder, transferEach } from './pipelining.ts'
import { TransferWindow } from './transfer-window.ts'

const MIB = 1024 * 1024
const ITEMS = Array.from({ length: 200 }, (_, at) => at)

async function drain(results: AsyncGenerator): Promise<void> {
  while ((await results.next()).done !== true);
}

function withWindow(
  bytesMax: number,
  body: (window: TransferWindow, clock: Clock) => Promise<void>,
): Promise<void> {
  const scheduler = createScheduler()
  const clock = createSimClock(scheduler)
  return driveUntilSettled(scheduler, () =>
    body(new TransferWindow({ clock, bytesMax: () => bytesMax }), clock),
  )
}

for (const [limitMib, availableMib, windowMib] of [
  [4_096, 3_000, 32],
  [256, 120, 8],
  [1_024, 96, 4],
  [1_024, 10, 2],
] as const) {
  test(`with ${availableMib} of ${limitMib} MiB available, three readers together read ${windowMib} MiB ahead`, () =>
    withWindow(
      transferWindowBytes({ limitBytes: limitMib * MIB, availableBytes: availableMib * MIB }),
      async (window, clock) => {
        let [unconsumed, most] = [0, 0]
        const read = async (item: number): Promise<number> => {
          unconsumed += 1
          await sleep(clock, 100 - (item % 7))
          return item
        }
        const consume = async (): Promise<void> => {
          const found: number[] = []
          for await (const item of readInOrder(window, ITEMS, { sizeOf: () => MIB, read })) {
            most = Math.max(most, --unconsumed)
            found.push(item)
            await sleep(clock, 20)
          }
          assert.deepEqual(found, ITEMS)
        }
        await Promise.all([consume(), consume(), consume()])
        // Each reader may exceed the window by the one read that it is entitled to.
        assert(most >= windowMib && most <= windowMib + 3, `${most} MiB`)
      },
    ))
}

test('a reader that fails or stops early releases its part of the window', () =>
  withWindow(32 * MIB, async (window, clock) => {
    const read = async (item: number): Promise<number> => {
      await sleep(clock, 100)
      if (item >= 100) throw new Error(`item ${item}`)
      return item
    }
    const plan = { sizeOf: () => MIB, read }
    await assert.rejects(drain(readInOrder(window, ITEMS, plan)), /item 100$/)
    for await (const item of readInOrder(window, ITEMS, plan)) if (item === 50) break
    assert(window.holds > 0)
    await sleep(clock, 200)
    assert.equal(window.holds, 0)
  }))

test('a window halves once for the slow requests of a round trip, and starts small after a pause', () =>
  withWindow(32 * MIB, async (window, clock) => {
    const read = (delayMs: number): Promise<void> => sleep(clock, delayMs)
    await drain(readInOrder(window, new Array<number>(200).fill(100), { sizeOf: () => MIB, read }))
    assert.equal(window.limitBytes, 32 * MIB)
    await drain(readInOrder(window, [6_000, 6_001, 6_002], { sizeOf: () => MIB, read }))
    assert.equal(window.limitBytes, 16 * MIB)
    await sleep(clock, 10_000)
    assert.equal(window.limitBytes, 2 * MIB)
  }))

test('after a failed transfer none starts, and the error waits for the running ones', () =>
  withWindow(32 * MIB, async (window, clock) => {
    const ended: number[] = []
    const transfer = async (item: number): Promise<void> => {
      await sleep(clock, item === 0 ? 1_000 : 10)
      ended.push(item)
      if (item === 2) throw new Error('failed')
    }
    await assert.rejects(
      transferEach(window, [0, 1, 2, 3], () => 100 * MIB, transfer),
      /failed/,
    )
    assert.deepEqual(ended, [1, 2, 0])
  }))
