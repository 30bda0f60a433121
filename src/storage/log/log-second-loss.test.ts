/**
 * Records that a replica writes during its repair say nothing about the data it lost, so its corruption record
 * must survive any second loss.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimDisk, type SimDisk } from '../../../sim/disk/disk.ts'
import { append, openLogOn } from '../../../sim/log/log-corruption.ts'
import { applyToModel, entryText, type LogModel, randomRecords } from '../../../sim/log/log-workload.ts'
import { segmentsOf, usedBytes } from '../../../sim/log/segment-files.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { type GroupId, makeGroupId } from '../../base/ids.ts'
import { EntryKind, INDEX_ZERO, type LogIndex, type Term } from '../../base/log-entry.ts'
import { SECTOR_BYTES } from './log-format.ts'
import { type LogCorruption, type LogRecord, UNKNOWN_PLACE } from './shared-log.ts'

const group = makeGroupId(1)
/** Enough frames for several rotations. */
const TERMS = 16

function corruptionOf(detail: string): LogCorruption {
  return { ...UNKNOWN_PLACE, lastSyncedIndex: 900 as LogIndex, isVoteLost: true, detail }
}

function hardState(term: number): LogRecord {
  return { kind: 'hardState', group, hardState: { term: term as Term, vote: null, commit: INDEX_ZERO } }
}

/** The records that make a group look intact: a snapshot followed by a hard state. */
function snapshot(term: number): LogRecord[] {
  const position = { index: term as LogIndex, term: term as Term }
  return [
    { kind: 'base', group, position, membership: Buffer.from('m'), discardsTail: true },
    hardState(term),
  ]
}

/**
 * Builds a WAL whose group is marked as corrupt in the first segment and in the start frame of the second. Later segments
 * come from rotation.
 */
async function underRepair(): Promise<SimDisk> {
  const sim = createSimDisk({ random: createSimRandom('second loss') })
  const first = await openLogOn(sim)
  await append(first, [
    ...snapshot(1),
    { kind: 'damaged', group, corruption: corruptionOf('the first loss') },
  ])
  await first.close()
  const log = await openLogOn(sim)
  for (let term = 2; term <= TERMS; term++) await append(log, snapshot(term))
  await log.close()
  return sim
}

test('the vote is still reported as lost after a second loss of any sector or segment', async () => {
  const sim = await underRepair()
  const used = segmentsOf(sim).filter((path) => usedBytes(sim, path) > SECTOR_BYTES)
  assert(used.length > 3)
  const losses = new Map<string, (copy: SimDisk) => void>()
  for (const path of used.slice(1)) {
    losses.set(`${path} is lost`, (copy) => copy.loseFile(path))
    for (let sector = 0; sector * SECTOR_BYTES < usedBytes(sim, path); sector++)
      losses.set(`sector ${sector} of ${path} is broken`, (copy) => copy.breakSector(path, sector))
  }
  for (const [what, lose] of losses) {
    const copy = sim.fork(createSimRandom(what))
    copy.loseFile(used[0] as string)
    lose(copy)
    const corruption = (await openLogOn(copy)).takeRecovered()[0]?.corruption
    assert.equal(corruption?.isVoteLost, true, what)
    assert.equal(corruption.lastSyncedIndex, 900, what)
  }
})

test('frames reserve enough space for the corruption record, however long its detail is', async () => {
  for (let length = 0; length < 3_000; length += 97) {
    const sim = createSimDisk({ random: createSimRandom(`room ${length}`) })
    const log = await openLogOn(sim)
    const corruption = corruptionOf('…'.repeat(length))
    await append(log, [...snapshot(1), { kind: 'damaged', group, corruption }, hardState(2), hardState(3)])
    for (let term = 4; term <= TERMS; term++) await append(log, [hardState(term)])
    sim.crash()
    assert.deepEqual((await openLogOn(sim)).takeRecovered()[0]?.corruption, corruption)
  }
})

test('without further faults, exactly the unrepaired groups are reported as corrupt after garbage collection', async () => {
  for (let seed = 1; seed <= 80; seed++) {
    const random = createSimRandom(`repairs ${seed}`)
    const sim = createSimDisk({ random })
    let log = await openLogOn(sim)
    let model: LogModel = new Map()
    const corrupt = new Set<number>()
    for (let step = 0; step < 60; step++) {
      const records = randomRecords(random, model, 500)
      if (records.some(({ kind }) => kind === 'dropGroup')) continue
      model = applyToModel(model, records)
      const group = records[0]?.group as GroupId
      if (corrupt.has(group) && random.chance(0.6)) {
        corrupt.delete(group)
        records.push({ kind: 'repaired', group })
      } else if (random.chance(0.1)) {
        corrupt.add(group)
        records.push({ kind: 'damaged', group, corruption: corruptionOf('a loss') })
      }
      await append(log, records)
      await log.collectGarbage()
      if (!random.chance(0.2)) continue
      sim.crash()
      log = await openLogOn(sim)
      const found = log.takeRecovered()
      const reported = found.filter(({ corruption }) => corruption !== null).map((one) => one.group)
      assert.deepEqual(new Set(reported), corrupt, `seed ${seed}, step ${step}`)
      for (const one of found)
        assert.deepEqual(one.entries.map(entryText), model.get(one.group)?.entries.map(entryText))
    }
  }
})

test('a corrupt group can be rewritten from below its recorded base (seed 611663)', async () => {
  const sim = await underRepair()
  const log = await openLogOn(sim)
  const term = TERMS as Term
  const whole = {
    base: { index: INDEX_ZERO, term: 0 as Term },
    membership: Buffer.from('m'),
    entries: [{ index: 1 as LogIndex, term, kind: EntryKind.command, payload: Buffer.from('first') }],
    hardState: { term, vote: null, commit: INDEX_ZERO },
  }
  await append(log, [
    { kind: 'whole', group, ...whole },
    { kind: 'repaired', group },
  ])
  await log.close()
  const [found] = (await openLogOn(sim)).takeRecovered()
  assert.deepEqual(found?.base, whole.base)
  assert.deepEqual(found.entries.map(entryText), whole.entries.map(entryText))
  assert.equal(found.corruption, null)
})
