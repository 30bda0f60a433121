/**
 * A loss that cannot be attributed to specific groups may include an entire group, so every open reports it until
 * `settleLosses` clears it.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimDisk, type SimDisk } from '../../../sim/disk/disk.ts'
import { append, openLogOn } from '../../../sim/log/log-corruption.ts'
import { lastUsedSegment, segmentsOf } from '../../../sim/log/segment-files.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { type GroupId, makeGroupId } from '../../base/ids.ts'
import { INDEX_ZERO, type Term } from '../../base/log-entry.ts'
import type { LogRecord, SharedLog } from './shared-log.ts'

const KEPT = makeGroupId(1)
const LOST = makeGroupId(2)

function begin(log: SharedLog, group: GroupId): Promise<void> {
  const position = { index: INDEX_ZERO, term: 0 as Term }
  const records: LogRecord[] = [
    { kind: 'base', group, position, membership: Buffer.from('m'), discardsTail: true },
    { kind: 'hardState', group, hardState: { term: 1 as Term, vote: null, commit: INDEX_ZERO } },
  ]
  return append(log, records)
}

/**
 * The first open after losing the segment with all records of `LOST`. Only a gap in the segment numbers
 * reveals the loss.
 */
async function afterLoss(seed: number = 0): Promise<{ sim: SimDisk; log: SharedLog }> {
  const sim = createSimDisk({ random: createSimRandom(`losses ${seed}`) })
  for (const group of [KEPT, LOST]) {
    await begin(await openLogOn(sim), group)
    for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate)
    sim.kill()
  }
  sim.loseFile(lastUsedSegment(sim))
  const log = await openLogOn(sim)
  assert.match(log.losses[0]?.detail ?? '', /is missing/)
  await append(log, [{ kind: 'repaired', group: KEPT }])
  return { sim, log }
}

test('every open reports a lost segment, without marking repaired groups as corrupt again (seed 602846)', async () => {
  const { sim } = await afterLoss()
  for (let open = 2; open <= 4; open++) {
    sim.crash()
    const log = await openLogOn(sim)
    assert.match(log.losses[0]?.detail ?? '', /is missing/, `open ${open}`)
    const found = log.takeRecovered().map(({ group, corruption }) => [group, corruption])
    assert.deepEqual(found, [[KEPT, null]])
  }
})

test('a loss is still reported after a reopen, and after all segments from that time are garbage collected', async () => {
  const { sim, log } = await afterLoss()
  const then = segmentsOf(sim)
  sim.setFaults(({ operation }) => (operation === 'datasync' ? { kind: 'error', errno: 'EIO' } : null))
  await assert.rejects(begin(log, KEPT))
  sim.setFaults(null)
  await log.reopen()
  assert.equal(log.losses.length, 1)
  for (let round = 0; round < 40; round++) await begin(log, KEPT)
  await log.collectGarbage()
  assert(!segmentsOf(sim).some((path) => then.includes(path)))
  sim.crash()
  assert.equal((await openLogOn(sim)).losses.length, 1)
})

test('a loss that only a seal record reveals is still reported after a crash during the open that found it', async () => {
  for (let calls = 0, isOpened = false; !isOpened; calls++) {
    const sim = createSimDisk({ random: createSimRandom(`seal ${calls}`) })
    const log = await openLogOn(sim)
    const first = lastUsedSegment(sim)
    while (lastUsedSegment(sim) === first) await begin(log, KEPT)
    await begin(log, LOST)
    sim.kill()
    for (const path of segmentsOf(sim).slice(1)) sim.loseFile(path)
    let left = calls
    sim.setFaults(() => (left-- > 0 ? null : { kind: 'error', errno: 'EIO' }))
    isOpened = (await Promise.allSettled([openLogOn(sim)]))[0].status === 'fulfilled'
    sim.crash()
    sim.setFaults(null)
    assert.notDeepEqual((await openLogOn(sim)).losses, [], `after ${calls} calls`)
  }
})

test('a loss is cleared permanently, and only when the WAL holds every group that may have been on this node', async () => {
  const { sim, log } = await afterLoss()
  assert.equal(await log.settleLosses([KEPT, LOST]), false)
  assert.equal(log.losses.length, 1)
  await begin(log, LOST)
  assert.equal(await log.settleLosses([KEPT, LOST]), true)
  assert.deepEqual(log.losses, [])
  sim.crash()
  assert.deepEqual((await openLogOn(sim)).losses, [])
})

test('after a failure while clearing a loss, the loss is still reported or the lost group is recovered', async () => {
  const outcomes = new Set<string>()
  for (let calls = 0; calls < 60; calls++) {
    const { sim, log } = await afterLoss(calls)
    // Pad the segment, so that in some rounds the group's first record starts a new one.
    for (let round = 0; round < calls % 6; round++) await begin(log, KEPT)
    let left = Math.floor(calls / 6)
    sim.setFaults(() => (left-- > 0 ? null : { kind: 'error', errno: 'EIO' }))
    await Promise.allSettled([begin(log, LOST), log.settleLosses([KEPT, LOST])])
    sim.crash()
    sim.setFaults(null)
    const again = await openLogOn(sim)
    const isHere = again.takeRecovered().some(({ group }) => group === LOST)
    assert(isHere || again.losses.length > 0, `round ${calls}`)
    outcomes.add(`${isHere} ${again.losses.length}`)
  }
  assert.deepEqual([...outcomes].sort(), ['false 1', 'true 0', 'true 1'])
})
