/** The scrubber's schedule, rate and reports. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimDisk } from '../../../../sim/disk/disk.ts'
import { createSimClock, type SimClock } from '../../../../sim/world/clock.ts'
import { driveUntilSettled } from '../../../../sim/world/drive.ts'
import { createSimLog } from '../../../../sim/world/logger.ts'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import { sleep } from '../../../env/clock.ts'
import type { FoundCorruption, ScrubPart } from './scrub-parts.ts'
import { SCRUB_FILE, Scrubber } from './scrubber.ts'

const MIB = 1024 * 1024
const HOUR_MS = 3_600_000
const OPTIONS = { intervalMs: 24 * HOUR_MS, bytesPerSecond: 32 * MIB }

/** Runs with parts of the given sizes in MiB. `corruption` sets what the next scrub finds in each. */
async function withNode(
  sizes: Readonly<Record<string, number>>,
  run: (node: {
    readonly clock: SimClock
    readonly disk: ReturnType<typeof createSimDisk>
    readonly read: string[]
    readonly log: ReturnType<typeof createSimLog>
    readonly corruption: Map<string, FoundCorruption | Error>
    readonly start: () => Scrubber
  }) => Promise<void>,
): Promise<void> {
  const scheduler = createScheduler()
  await driveUntilSettled(scheduler, async () => {
    const clock = createSimClock(scheduler)
    const disk = createSimDisk({ random: createSimRandom(1) })
    const read: string[] = []
    const corruption = new Map<string, FoundCorruption | Error>()
    const parts = Object.entries(sizes).map(
      ([name, size]): ScrubPart => ({
        name,
        check: async (pace) => {
          for (let at = 0; at < size; at++) await pace(MIB)
          read.push(name)
          const found = corruption.get(name)
          corruption.delete(name)
          if (found instanceof Error) throw found
          return found === undefined ? [] : [found]
        },
      }),
    )
    const log = createSimLog(scheduler)
    const logger = log.logger('n1')
    const start = (): Scrubber => {
      const scrubber = new Scrubber({ clock, disk: disk.disk(), logger }, OPTIONS, () => parts)
      scrubber.start()
      return scrubber
    }
    await run({ clock, disk, read, log, corruption, start })
  })
}

test('each part is scrubbed a few minutes after the first start, then daily, even across restarts', () =>
  withNode({ log: 64, engine: 320 }, async ({ clock, read, start }) => {
    let scrubber = start()
    await sleep(clock, 299_000)
    assert.deepEqual([read, scrubber.status.lastPassMs], [[], null])
    await sleep(clock, 6_000)
    assert.deepEqual([read, scrubber.status.part], [['log'], 'engine'], '32 MiB a second')
    await sleep(clock, 1_000)
    await scrubber.stop()
    scrubber = start()
    await sleep(clock, 320_000)
    assert.deepEqual(read, ['log', 'engine'], 'a scrubbed part is not read again after the restart')
    assert(scrubber.status.lastPassMs !== null)
    await sleep(clock, 23 * HOUR_MS)
    assert.equal(read.length, 2)
    await sleep(clock, HOUR_MS + 60_000)
    assert.deepEqual(read, ['log', 'engine', 'log', 'engine'])
    await scrubber.stop()
  }))

test('runNow scrubs everything immediately, and reports each finding with its outcome', () =>
  withNode({ identity: 0, log: 3_200 }, async ({ clock, read, corruption, start }) => {
    const scrubber = start()
    assert.equal(await scrubber.runNow(), null)
    assert.deepEqual(read, ['identity', 'log'])
    assert(clock.monotonicMs() < 10_000, 'the rate limit does not apply')
    corruption.set('log', { what: 'log/7 at 512: bad checksum', fate: 'repaired' })
    const error = await scrubber.runNow()
    assert.match(error?.message ?? '', /^corruption in log: log\/7 at 512: bad checksum \(rewritten\)$/)
    assert.equal(error?.healsByItself, true)
    assert.equal(scrubber.status.found, 1)
    assert.deepEqual(scrubber.status.findings[0]?.part, 'log')
    corruption.set('identity', new Error('EMFILE'))
    assert.match((await scrubber.runNow())?.message ?? '', /EMFILE/)
    assert.equal(read.at(-1), 'log', 'the other parts are still scrubbed')
    await scrubber.stop()
  }))

test('runNow speeds up a scrub in progress, then scrubs everything again', () =>
  withNode({ log: 32 * 600, engine: 1 }, async ({ clock, read, start }) => {
    const scrubber = start()
    await sleep(clock, 310_000)
    assert.equal(scrubber.status.part, 'log')
    assert.equal(await scrubber.runNow(), null)
    assert.deepEqual(read, ['log', 'engine', 'log', 'engine'])
    assert(clock.monotonicMs() < 400_000)
    await scrubber.stop()
  }))

test('only a scrub that has read every part is reported as completed', () =>
  withNode({ identity: 0, log: 320, engine: 1 }, async ({ clock, log, corruption, start }) => {
    const lastLine = (): unknown[] => {
      const { message, fields } = log.lines.at(-1) ?? assert.fail()
      return [message, fields['parts'], fields['unread']]
    }
    const interrupted = start()
    await sleep(clock, 305_000)
    await interrupted.stop()
    assert.deepEqual(lastLine(), ['scrub interrupted', ['identity'], ['log', 'engine']])

    const scrubber = start()
    corruption.set('log', new Error('EMFILE'))
    await scrubber.runNow()
    assert.deepEqual(lastLine(), ['scrub incomplete', ['identity', 'engine'], ['log']])
    await scrubber.runNow()
    assert.deepEqual(lastLine(), ['scrub completed', ['identity', 'log', 'engine'], undefined])
    await scrubber.stop()
  }))

test('runNow fails if a shutdown ends it before a part', () =>
  withNode({ identity: 0 }, async ({ read, start }) => {
    const scrubber = start()
    const result = scrubber.runNow()
    await scrubber.stop()
    assert.deepEqual([(await result)?.name, read], ['cancelled', []])
  }))

test('an invalid scrub record makes every part due', () =>
  withNode({ log: 1 }, async ({ clock, disk, read, start }) => {
    for (const text of ['', '{"log":', '[1]', 'null', `{"log":${Number.MAX_SAFE_INTEGER}}`]) {
      const file = await disk.disk().open(SCRUB_FILE, disk.paths().includes(SCRUB_FILE) ? 'write' : 'create')
      await file.truncate(0)
      await file.write([Buffer.from(text)], 0)
      await file.close()
      const scrubber = start()
      const { length } = read
      await sleep(clock, 301_000)
      assert.equal(read.length, length + 1, text)
      await scrubber.stop()
    }
  }))
