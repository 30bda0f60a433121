/** `holdfast drill recovery` on little data: its measurements, its kept directory and its refusals. */
import assert from 'node:assert/strict'
import { readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import type { RecoveryDrillResult } from '../../../src/drills/run-recovery-drills.ts'
import { runHoldfast, startHoldfast, temporaryDirectory } from '../../integration/holdfast-process.ts'

const DATA_BYTES = 30e6
// The length of a pause depends on the host's load.
const COMMAND = ['drill', 'recovery', '--data=30MB', '--writes=50', '--max-pause=10m']

async function runDrills(
  t: TestContext,
  ...words: string[]
): Promise<{ results: RecoveryDrillResult[]; err: string }> {
  const { code, out, err } = await runHoldfast(t, [...COMMAND, '--json', ...words])
  assert.equal(code, 0, err)
  const { results } = JSON.parse(out) as { results: RecoveryDrillResult[] }
  for (const { failedCalls, lostWrites, doubledWrites } of results)
    assert.deepEqual([failedCalls, lostWrites, doubledWrites], [0, 0, 0])
  return { results, err }
}

test('drills share a kept directory, also after Ctrl-C in the middle of a replacement', async (t) => {
  const dir = `--dir=${await temporaryDirectory(t)}`
  const interrupted = startHoldfast(t, [...COMMAND, dir, '--value-size=500', 'replacement'])
  for (const line of [/loaded 30 MB of/, /replacement: three nodes/, /n4 starts with --join/])
    await interrupted.waitForOutput(line)
  interrupted.kill('SIGINT')
  assert.equal((await interrupted.exited).code, 130)

  const { results, err } = await runDrills(t, dir, 'outage-new-leader:2s', 'lost-sender', 'corrupt-block')
  assert.match(err, /using the 30 MB that are loaded already/)
  assert.deepEqual(
    results.map(({ drill }) => drill),
    ['outage-new-leader', 'lost-sender', 'corrupt-block'],
  )
  assert.equal(results[0]?.valueBytes, 500)
  const [outage, replacement, repair] = results.map(({ recoveries }) => recoveries[0])
  assert(outage !== undefined && replacement !== undefined && repair !== undefined)
  assert(
    outage.missedBytes > 0 && outage.sentBytes >= outage.missedBytes && outage.sentBytes < DATA_BYTES,
    err,
  )
  assert.equal(outage.copies, 0)
  assert(outage.p99Ms.write !== undefined && results[0]?.usualP99Ms?.write !== undefined)
  assert.deepEqual([replacement.node, replacement.missedBytes], ['n5', 0])
  assert(replacement.dataBytes > DATA_BYTES && replacement.sentBytes >= replacement.dataBytes, err)
  assert(replacement.peakDiskBytes >= DATA_BYTES && replacement.copies >= 1, err)
  assert.equal(Object.values(replacement.cpuMs).filter((ms) => ms > 0).length, 3)
  assert(repair.copies >= 1, err)
})

test('bad input is refused before a node starts', async (t) => {
  const directory = await temporaryDirectory(t)
  await writeFile(join(directory, 'notes'), '')
  const refusals = [
    [['outages'], /must be one of outage, /],
    [['outage:5'], /outage must be a duration with a unit/],
    [['replacement:5s'], /Only an outage takes a duration/],
    [['--data=much'], /must be a size/],
    [['--value-size=1'], /must be a size/],
    [[`--dir=${directory}`], /is not empty/],
    [['--data=16TiB', `--dir=${join(directory, 'new')}`], /of free disk space/],
  ] as const
  for (const [words, message] of refusals) {
    const { code, err } = await runHoldfast(t, ['drill', 'recovery', ...words])
    assert.notEqual(code, 0)
    assert.match(err, message)
  }
  assert.deepEqual((await readdir(directory, { recursive: true })).sort(), ['new', 'notes'])
})
