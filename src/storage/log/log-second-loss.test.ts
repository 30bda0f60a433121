/** What a replica writes while it is repaired proves nothing of what it lost: its damage outlives any second loss. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimDisk, type SimDisk } from '../../../sim/disk/disk.ts'
import { append, openLogOn, segmentsOf, usedBytes } from '../../../sim/log/log-damage.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { makeGroupId } from '../../base/ids.ts'
import { INDEX_ZERO, type LogIndex, type Term } from '../../base/log-entry.ts'
import { SECTOR_BYTES } from './log-format.ts'
import type { LogDamage, LogRecord } from './shared-log.ts'

const group = makeGroupId(1)
/** Enough frames for three segments. */
const TERMS = 16

function damageOf(detail: string): LogDamage {
  return { path: '', offset: 0, lastSyncedIndex: 900 as LogIndex, isVoteLost: true, detail }
}

function hardState(term: number): LogRecord {
  return { kind: 'hardState', group, hardState: { term: term as Term, vote: null, commit: INDEX_ZERO } }
}

/** All that makes a group look whole: a snapshot, and a hard state behind it. */
function snapshot(term: number): LogRecord[] {
  const position = { index: term as LogIndex, term: term as Term }
  return [
    { kind: 'base', group, position, membership: Buffer.from('m'), discardsTail: true },
    hardState(term),
  ]
}

/** The first segment tells of the damage, and so does the start of the second; later ones were begun by rotation. */
async function underRepair(): Promise<SimDisk> {
  const sim = createSimDisk({ random: createSimRandom('second loss') })
  const first = await openLogOn(sim)
  await append(first, [...snapshot(1), { kind: 'damaged', group, damage: damageOf('the first loss') }])
  await first.close()
  const log = await openLogOn(sim)
  for (let term = 2; term <= TERMS; term++) await append(log, snapshot(term))
  await log.close()
  return sim
}

test('the vote stays lost whichever sector or segment goes too', async () => {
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
    const damage = (await openLogOn(copy)).takeRecovered()[0]?.damage
    assert.equal(damage?.isVoteLost, true, what)
    assert.equal(damage.lastSyncedIndex, 900, what)
  }
})

test('there is room for it in each frame, however long its story is', async () => {
  for (let length = 0; length < 3_000; length += 97) {
    const sim = createSimDisk({ random: createSimRandom(`room ${length}`) })
    const log = await openLogOn(sim)
    const damage = damageOf('…'.repeat(length))
    await append(log, [...snapshot(1), { kind: 'damaged', group, damage }, hardState(2), hardState(3)])
    for (let term = 4; term <= TERMS; term++) await append(log, [hardState(term)])
    sim.crash()
    assert.deepEqual((await openLogOn(sim)).takeRecovered()[0]?.damage, damage)
  }
})
