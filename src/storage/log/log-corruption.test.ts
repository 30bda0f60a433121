/**
 * Corrupts each byte, sector or file of a small WAL. Every group must be recovered exactly or reported as
 * corrupt, and a corrupt group must contain only records that were written.
 */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { SimDisk } from '../../../sim/disk/disk.ts'
import { createSimDisk } from '../../../sim/disk/disk.ts'
import {
  append,
  buildLog,
  CORRUPTION_SEGMENT_BYTES,
  corruptAndCheck,
  openLogOn,
} from '../../../sim/log/log-corruption.ts'
import { lastUsedSegment, segmentsOf, usedBytes } from '../../../sim/log/segment-files.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import type { GroupId } from '../../base/ids.ts'
import type { Entry, LogIndex, Term } from '../../base/log-entry.ts'
import { SECTOR_BYTES } from './log-format.ts'
import type { LogRecord, RecoveredGroup, SharedLog } from './shared-log.ts'

/** `LOG_SEEDS=2 node --test …` flips a bit in every byte. */
const IS_FULL_SWEEP = process.env['LOG_SEEDS'] !== undefined

describe('a flipped bit', () => {
  for (const [seed, isClosed] of [
    [1, false],
    [2, true],
  ] as const) {
    test(`anywhere in a log that was ${isClosed ? 'closed' : 'killed'}`, async () => {
      const built = await buildLog(seed, 14, isClosed)
      let harmless = 0
      let reported = 0
      for (const path of segmentsOf(built.sim)) {
        const used = usedBytes(built.sim, path)
        for (let offset = 0; offset < used; offset++) {
          const stride = offset % SECTOR_BYTES < 48 ? 7 : 83
          if (!IS_FULL_SWEEP && (offset + seed) % stride !== 0) continue
          const bit = (offset * 7) % 8
          const { corruptGroups } = await corruptAndCheck(
            built,
            `seed ${seed}: bit ${bit} of ${offset} in ${path}`,
            (copy) => {
              copy.flipBit(path, offset, bit)
            },
          )
          if (corruptGroups === 0) harmless++
          else reported++
        }
      }
      assert(reported > harmless, `${reported} reported, ${harmless} harmless`)
    })
  }
})

describe('a bad sector', () => {
  test('is reported as corruption if zeroed, except in a last frame that is not known to be synced', async () => {
    for (const seed of [3, 4, 5]) {
      const built = await buildLog(seed, 14, true)
      for (const path of segmentsOf(built.sim)) {
        const used = usedBytes(built.sim, path)
        for (let sector = 0; sector * SECTOR_BYTES < used; sector++) {
          const what = `seed ${seed}: sector ${sector} of ${path} zeroed`
          await corruptAndCheck(built, what, (copy) => copy.zeroSector(path, sector))
        }
      }
    }
  })

  test('is reported as corruption if unreadable', async () => {
    const built = await buildLog(6, 12, true)
    for (const path of segmentsOf(built.sim)) {
      const used = usedBytes(built.sim, path)
      for (let sector = 0; sector * SECTOR_BYTES < used; sector++) {
        await corruptAndCheck(built, `sector ${sector} of ${path} unreadable`, (copy) =>
          copy.breakSector(path, sector),
        )
      }
    }
  })

  test('in the last acknowledged frame is corruption if a bit flips, but looks torn if zeroed', async () => {
    const { sim, log, put } = await simpleLog()
    await put(entries(1, 1, 1, 1400))
    await put(entries(1, 2, 1, 1400))
    assert.equal(log.status.kind, 'running')
    sim.kill()
    const path = lastUsedSegment(sim)
    const lastSector = Math.floor((usedBytes(sim, path) - 1) / SECTOR_BYTES)
    const flipped = sim.fork(createSimRandom(1))
    flipped.flipBit(path, lastSector * SECTOR_BYTES + 9, 1)
    const corrupt = (await openLogOn(flipped)).takeRecovered()[0]
    assert(corrupt?.corruption)
    assert.equal(corrupt.entries.length, 1)
    const zeroed = sim.fork(createSimRandom(1))
    zeroed.zeroSector(path, lastSector)
    const truncated = (await openLogOn(zeroed)).takeRecovered()[0]
    // The format's one known blind spot: see docs/internals/formats/log.md.
    assert.equal(truncated?.corruption, null)
    assert.equal(truncated?.entries.length, 1)
  })

  test('in the last frame before a clean shutdown is corruption even if zeroed', async () => {
    const { sim, log, put } = await simpleLog()
    await put(entries(1, 1, 1, 1400))
    await log.close()
    sim.kill()
    const path = lastUsedSegment(sim)
    const frame = Math.floor((usedBytes(sim, path) - 1) / SECTOR_BYTES) - 1
    sim.zeroSector(path, frame)
    assert((await openLogOn(sim)).takeRecovered()[0]?.corruption)
  })
})

describe('a missing file', () => {
  test('is detected for every segment that was used', async () => {
    for (const seed of [7, 8, 9]) {
      const built = await buildLog(seed, 20, false)
      const paths = segmentsOf(built.sim)
      assert(paths.length >= 4)
      for (const path of paths.slice(0, -1)) {
        const noticed = await corruptAndCheck(built, `seed ${seed}: ${path} lost`, (copy) =>
          copy.loseFile(path),
        )
        assert(noticed.losses > 0, `the loss of ${path} was not reported`)
      }
      const unused = await corruptAndCheck(built, 'the prepared segment lost', (copy) =>
        copy.loseFile(paths.at(-1) as string),
      )
      assert.deepEqual(unused, { corruptGroups: 0, losses: 0 })
    }
  })
})

test('a segment that could not be read back receives no more appends (seed 549306)', async () => {
  const sim = createSimDisk({ random: createSimRandom('unreadable') })
  const log = await openLogOn(sim, CORRUPTION_SEGMENT_BYTES)
  await append(log, entries(1 as GroupId, 1, 1, 10))
  const [whole = assert.fail()] = await log.readBack()
  for (const sector of [0, 1]) sim.zeroSector(segmentsOf(sim)[0] as string, sector)
  assert.deepEqual(await log.readBack(), [])
  await append(log, [{ kind: 'whole', ...whole }])
  await log.collectGarbage()
  assert(sim.paths().includes('log/evidence/0000000001.segment'))
  sim.crash()
  const [found] = (await openLogOn(sim, CORRUPTION_SEGMENT_BYTES)).takeRecovered()
  assert.deepEqual([found?.corruption, found?.entries], [null, whole.entries])
})

describe('deleting the active segment of a running WAL', () => {
  const GROUP = 1 as GroupId
  const running = async (): Promise<{ sim: SimDisk; log: SharedLog; whole: RecoveredGroup }> => {
    const sim = createSimDisk({ random: createSimRandom('removed') })
    const log = await openLogOn(sim, CORRUPTION_SEGMENT_BYTES)
    log.takeRecovered()
    for (let index = 1; index <= 20; index++) await append(log, entries(GROUP, index, 1, 1_000))
    const [whole] = await log.readBack()
    const used = segmentsOf(sim).filter((path) =>
      sim.bytes(path).some((byte, at) => at >= SECTOR_BYTES && byte !== 0),
    )
    sim.loseFile(used.at(-1) as string)
    return { sim, log, whole: whole as RecoveredGroup }
  }

  test('is reported by verify, and later appends go to a new segment', async () => {
    const { sim, log, whole } = await running()
    const { corrupt, groups } = await log.verify(async () => {})
    assert.match(corrupt[0]?.detail ?? '', /missing/)
    assert.deepEqual(groups, [GROUP])
    await append(log, [{ kind: 'whole', ...whole }])
    sim.kill()
    const [found] = (await openLogOn(sim, CORRUPTION_SEGMENT_BYTES)).takeRecovered()
    assert.deepEqual([found?.corruption, found?.entries.length], [null, 20])
  })

  test('is reported by readBack', async () => {
    const { log, whole } = await running()
    assert.ok((await log.readBack())[0]?.corruption)
    await append(log, [{ kind: 'whole', ...whole }])
    const [found] = await log.readBack()
    assert.deepEqual([found?.corruption, found?.entries.length], [null, 20])
  })

  test('does not prevent a reopen', async () => {
    const { sim, log, whole } = await running()
    let writes = false
    sim.setFaults(({ operation }) =>
      operation === 'write' && !writes ? { kind: 'error', errno: 'EIO' } : null,
    )
    await assert.rejects(append(log, entries(GROUP, 21, 1, 20)))
    writes = true
    await log.reopen()
    assert.ok(log.takeRecovered()[0]?.corruption)
    await append(log, [
      { kind: 'whole', ...whole },
      { kind: 'repaired', group: GROUP },
    ])
    sim.kill()
    const [found] = (await openLogOn(sim, CORRUPTION_SEGMENT_BYTES)).takeRecovered()
    assert.deepEqual([found?.corruption, found?.entries.length], [null, 20])
  })
})

test('the loss of the segment named by a seal record is detected, even if all later segments are lost too', async () => {
  const { sim, put } = await simpleLog(CORRUPTION_SEGMENT_BYTES)
  for (let index = 1; index <= 3; index++) await put(entries(1, index, 1, 1000))
  for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate)
  sim.kill()
  const later = segmentsOf(sim).slice(1)
  assert(later.length >= 2)
  for (const path of later) sim.loseFile(path)
  const log = await openLogOn(sim)
  assert.match(log.losses[0]?.detail ?? '', /announces/)
  assert(log.takeRecovered()[0]?.corruption)
})

test('every open detects lost segments when only the preallocated one remains', async () => {
  const { sim, put } = await simpleLog()
  await put(entries(1, 1, 1, 100))
  for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate)
  sim.kill()
  const [used, prepared] = segmentsOf(sim)
  assert(used !== undefined && prepared !== undefined)
  sim.loseFile(used)
  for (let open = 1; open <= 3; open++) {
    const log = await openLogOn(sim)
    assert.match(log.losses[0]?.detail ?? '', /missing/)
    assert.deepEqual(log.takeRecovered(), [])
    if (open === 2) await log.close()
    sim.crash()
  }
})

test('every open detects the loss of the newest segment, even if the preallocated one has an unreadable header', async () => {
  for (const fault of ['breakSector', 'zeroSector', 'flipBit'] as const) {
    const { sim, put } = await simpleLog()
    await put(entries(1, 1, 1, 100))
    // Startup continues in a new segment, which no `seal` record refers to.
    sim.crash()
    const log = await openLogOn(sim)
    await append(log, entries(1, 2, 1, 100))
    for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate)
    sim.kill()
    const [newest, prepared] = segmentsOf(sim).slice(-2)
    assert(newest !== undefined && prepared !== undefined && newest === lastUsedSegment(sim))
    sim.loseFile(newest)
    if (fault === 'flipBit') sim.flipBit(prepared, 100, 3)
    else sim[fault](prepared, 0)
    for (let open = 1; open <= 3; open++) {
      const found = await openLogOn(sim)
      const group = found.takeRecovered()[0]
      assert(group?.corruption, `${fault}, open ${open}: ${JSON.stringify({ group, losses: found.losses })}`)
      sim.crash()
    }
  }
})

describe('repair', () => {
  test('corruption is reported until the repair record is durable, even after new entries arrive', async () => {
    const { sim, put } = await simpleLog()
    for (let index = 1; index <= 6; index++) await put(entries(1, index, 1, 100))
    sim.kill()
    const path = segmentsOf(sim)[0] as string
    // Frame 1 is the start, 2 the base and hard state, 3 to 8 hold one entry each.
    sim.flipBit(path, 6 * SECTOR_BYTES + 60, 0)
    let log = await openLogOn(sim)
    let found = log.takeRecovered()[0] as RecoveredGroup
    assert.equal(found.entries.length, 3)
    assert.equal(found.corruption?.lastSyncedIndex, 6)
    await append(log, entries(1, 4, 2, 100))
    await append(log, [
      {
        kind: 'hardState',
        group: 1 as GroupId,
        hardState: { term: 2 as Term, vote: null, commit: 4 as LogIndex },
      },
    ])
    sim.crash()
    log = await openLogOn(sim)
    found = log.takeRecovered()[0] as RecoveredGroup
    assert(found.corruption, 'entries alone must not clear the corruption')
    assert.equal(found.entries.length, 4)
    await append(log, entries(1, 5, 2, 100))
    await append(log, [{ kind: 'repaired', group: 1 as GroupId }])
    await log.collectGarbage()
    sim.crash()
    log = await openLogOn(sim)
    found = log.takeRecovered()[0] as RecoveredGroup
    assert.equal(found.corruption, null)
    assert.deepEqual(
      found.entries.map((entry) => entry.term),
      [1, 1, 1, 2, 2],
    )
  })

  test('a corruption record is rewritten when it becomes corrupt itself', async () => {
    const { sim, put } = await simpleLog()
    for (let index = 1; index <= 6; index++) await put(entries(1, index, 1, 100))
    sim.kill()
    sim.flipBit(segmentsOf(sim)[0] as string, 5 * SECTOR_BYTES + 60, 0)
    const log = await openLogOn(sim)
    const { corruption, ...found } = log.takeRecovered()[0] as RecoveredGroup
    assert(corruption)
    sim.flipBit(lastUsedSegment(sim), SECTOR_BYTES + 60, 0)
    const { groups } = await log.verify(() => undefined)
    assert.deepEqual(groups, [1])
    await append(log, [{ kind: 'whole', ...found }])
    sim.crash()
    const again = (await openLogOn(sim)).takeRecovered()[0] as RecoveredGroup
    assert.equal(again.corruption?.lastSyncedIndex, corruption.lastSyncedIndex)
    assert.deepEqual(again.entries.length, found.entries.length)
  })

  test('garbage collection waits for the repair, then keeps the corrupt segment as evidence', async () => {
    const { sim, put } = await simpleLog(CORRUPTION_SEGMENT_BYTES)
    for (let index = 1; index <= 12; index++) await put(entries(1, index, 1, 600))
    sim.kill()
    const path = segmentsOf(sim)[0] as string
    sim.flipBit(path, 3 * SECTOR_BYTES + 60, 0)
    const log = await openLogOn(sim)
    assert(log.takeRecovered()[0]?.corruption)
    const base = { index: 40 as LogIndex, term: 3 as Term }
    await append(log, [
      { kind: 'base', group: 1 as GroupId, position: base, membership: Buffer.from('m'), discardsTail: true },
    ])
    await log.collectGarbage()
    assert(sim.paths().includes(path), 'the segment is kept until the repair')
    await append(log, [{ kind: 'repaired', group: 1 as GroupId }])
    await log.collectGarbage()
    assert(!sim.paths().includes(path))
    assert(sim.paths().includes(path.replace('log/', 'log/evidence/')))
    assert(log.metrics().segments <= 2)
  })

  test('a repaired unreadable sector blocks neither garbage collection nor a reopen', async () => {
    const { sim, put } = await simpleLog(CORRUPTION_SEGMENT_BYTES)
    for (let index = 1; index <= 12; index++) await put(entries(1, index, 1, 20))
    sim.kill()
    const path = segmentsOf(sim)[0] as string
    sim.breakSector(path, 4)
    const log = await openLogOn(sim)
    const found = log.takeRecovered()[0]
    assert(found?.corruption)
    assert.equal(found.entries.length, 1)
    for (let index = 2; index <= 12; index++) await append(log, entries(1, index, 2, 20))
    await append(log, [{ kind: 'repaired', group: 1 as GroupId }])

    sim.setFaults((call) => (call.operation === 'datasync' ? { kind: 'error', errno: 'ENOSPC' } : null))
    await assert.rejects(append(log, entries(1, 13, 2, 20)))
    sim.setFaults(null)
    await log.reopen()
    const reopened = log.takeRecovered()[0]
    assert.equal(reopened?.corruption, null)
    assert.deepEqual(
      reopened?.entries.map((entry) => entry.term),
      [1, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2],
    )

    await log.collectGarbage()
    assert(!sim.paths().includes(path), 'its one live entry was copied')
    sim.kill()
    const again = (await openLogOn(sim)).takeRecovered()[0]
    assert.deepEqual([again?.corruption, again?.entries.length], [null, 12])
  })

  test('an unreadable segment header loses no data, and blocks neither a reopen nor garbage collection', async () => {
    const { sim, put } = await simpleLog(CORRUPTION_SEGMENT_BYTES)
    for (let index = 1; index <= 12; index++) await put(entries(1, index, 1, 20))
    sim.kill()
    const path = segmentsOf(sim)[0] as string
    sim.breakSector(path, 0)
    const log = await openLogOn(sim)
    assert.equal(log.takeRecovered()[0]?.corruption, null)
    sim.setFaults((call) => (call.operation === 'datasync' ? { kind: 'error', errno: 'ENOSPC' } : null))
    await assert.rejects(append(log, entries(1, 13, 2, 20)))
    sim.setFaults(null)
    await log.reopen()
    assert.equal(log.takeRecovered()[0]?.entries.length, 12)
    const base = { index: 40 as LogIndex, term: 3 as Term }
    await append(log, [
      { kind: 'base', group: 1 as GroupId, position: base, membership: Buffer.from('m'), discardsTail: true },
    ])
    await log.collectGarbage()
    assert(!sim.paths().includes(path))
  })

  test('unreadable sectors without live data need no repair, and block neither a reopen nor garbage collection', async () => {
    const { sim, put } = await simpleLog(CORRUPTION_SEGMENT_BYTES)
    for (let index = 1; index <= 6; index++) await put(entries(1, index, 1, 20))
    sim.kill()
    const path = lastUsedSegment(sim)
    let log = await openLogOn(sim, CORRUPTION_SEGMENT_BYTES)
    assert.equal(log.takeRecovered()[0]?.entries.length, 6)
    sim.kill()
    // The first process's last frame is obsolete: its records were copied to the next segment.
    sim.breakSector(path, Math.floor((usedBytes(sim, path) - 1) / SECTOR_BYTES))
    log = await openLogOn(sim, CORRUPTION_SEGMENT_BYTES)
    assert.deepEqual([log.takeRecovered()[0]?.corruption, log.losses], [null, []])
    for (let index = 7; index <= 12; index++) await append(log, entries(1, index, 1, 20))

    // The sectors after the last synced frame of the failed segment hold no live data, nor do those of the preallocated segment.
    for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate)
    const active = lastUsedSegment(sim)
    const prepared = segmentsOf(sim).at(-1) as string
    assert(prepared > active)
    const end = Math.ceil(usedBytes(sim, active) / SECTOR_BYTES)
    sim.setFaults((call) => (call.operation === 'write' ? { kind: 'error', errno: 'EIO' } : null))
    await assert.rejects(append(log, entries(1, 13, 1, 20)))
    sim.setFaults(null)
    sim.breakSector(active, end)
    sim.breakSector(prepared, 1)
    await log.reopen()
    const reopened = log.takeRecovered()[0]
    assert.deepEqual([reopened?.corruption, reopened?.entries.length], [null, 12])

    await log.collectGarbage()
    assert(!sim.paths().includes(path), 'its live entries were copied')
    sim.kill()
    const again = (await openLogOn(sim)).takeRecovered()[0]
    assert.deepEqual([again?.corruption, again?.entries.length], [null, 12])
  })

  test('a running process retries failed reads, and reports corruption only if they keep failing', async () => {
    for (const heals of [true, false]) {
      const { sim, put } = await simpleLog(CORRUPTION_SEGMENT_BYTES)
      for (let index = 1; index <= 12; index++) await put(entries(1, index, 1, 20))
      sim.kill()
      const log = await openLogOn(sim, CORRUPTION_SEGMENT_BYTES)
      assert.equal(log.takeRecovered()[0]?.entries.length, 12)
      const [path] = segmentsOf(sim)
      let writes = false
      sim.setFaults((call) => {
        const isRead = call.operation === 'read' && call.length > 0
        const fails = isRead ? call.path === path : call.operation === 'write' && !writes
        return fails ? { kind: 'error', errno: 'EIO' } : null
      })
      await assert.rejects(append(log, entries(1, 13, 1, 20)))
      writes = true
      let attempts = 0
      while (log.status.kind === 'failed' && attempts < 20) {
        attempts++
        if (heals && attempts === 4) sim.setFaults(null)
        await log.reopen().catch((error: unknown) => assert.match(String(error), /EIO/))
      }
      assert.equal(attempts, heals ? 4 : 6)
      assert.equal(log.takeRecovered()[0]?.corruption === null, heals)
    }
  })

  test('losing the membership of a group is corruption, even after an earlier repair', async () => {
    const { sim, put } = await simpleLog()
    await put(entries(1, 1, 1, 100))
    await put(entries(1, 2, 1, 100))
    await put(entries(1, 3, 1, 100))
    sim.kill()
    const path = segmentsOf(sim)[0] as string
    sim.flipBit(path, 4 * SECTOR_BYTES + 60, 0)
    const log = await openLogOn(sim)
    assert.equal(log.takeRecovered()[0]?.entries.length, 1)
    await append(log, [...entries(1, 2, 1, 100), ...entries(1, 3, 1, 100)])
    await append(log, [{ kind: 'repaired', group: 1 as GroupId }])
    sim.kill()
    sim.flipBit(path, 2 * SECTOR_BYTES + 44, 0)
    const found = (await openLogOn(sim)).takeRecovered()[0]
    assert(found?.corruption)
    assert.equal(found.membership.length, 0)
  })

  test('corruption in one group does not affect the others, and a dropped group needs no repair', async () => {
    const { sim, put } = await simpleLog()
    await put(entries(1, 1, 1, 100))
    await put([...base(2), ...entries(2, 1, 1, 100)])
    await put(entries(1, 2, 1, 100))
    sim.kill()
    const path = segmentsOf(sim)[0] as string
    sim.flipBit(path, 4 * SECTOR_BYTES + 60, 0)
    let log = await openLogOn(sim)
    const found = log.takeRecovered()
    assert.deepEqual(
      found.map((one) => [one.group, one.entries.length, one.corruption === null]),
      [
        [1, 2, true],
        [2, 0, false],
      ],
    )
    assert.deepEqual(log.losses, [])
    await append(log, [{ kind: 'dropGroup', group: 2 as GroupId }])
    sim.crash()
    log = await openLogOn(sim)
    assert.deepEqual(
      log.takeRecovered().map((one) => [one.group, one.corruption]),
      [[1, null]],
    )
  })

  test('is not needed if later records replaced all the lost ones', async () => {
    const { sim, put } = await simpleLog()
    await put(entries(1, 1, 1, 100))
    await put(entries(1, 2, 1, 100))
    await put(entries(1, 2, 2, 100))
    await put([
      {
        kind: 'hardState',
        group: 1 as GroupId,
        hardState: { term: 2 as Term, vote: null, commit: 0 as LogIndex },
      },
    ])
    sim.kill()
    sim.flipBit(segmentsOf(sim)[0] as string, 4 * SECTOR_BYTES + 60, 0)
    const found = (await openLogOn(sim)).takeRecovered()[0]
    assert.equal(found?.corruption, null)
    assert.deepEqual(
      found?.entries.map((entry) => entry.term),
      [1, 2],
    )
  })
})

function base(group: number): LogRecord[] {
  const position = { index: 0 as LogIndex, term: 0 as Term }
  const hardState = { term: 1 as Term, vote: null, commit: 0 as LogIndex }
  return [
    { kind: 'base', group: group as GroupId, position, membership: Buffer.from('m'), discardsTail: false },
    { kind: 'hardState', group: group as GroupId, hardState },
  ]
}

function entries(group: number, index: number, term: number, length: number): LogRecord[] {
  const entry: Entry = {
    index: index as LogIndex,
    term: term as Term,
    kind: 1,
    payload: Buffer.alloc(length, index),
  }
  return [{ kind: 'entries', group: group as GroupId, entries: [entry] }]
}

async function simpleLog(segmentBytes: number = 16 * CORRUPTION_SEGMENT_BYTES): Promise<{
  sim: SimDisk
  log: SharedLog
  put: (records: LogRecord[]) => Promise<void>
}> {
  const sim = createSimDisk({ random: createSimRandom('simple') })
  const log = await openLogOn(sim, segmentBytes)
  assert.deepEqual(log.takeRecovered(), [])
  await append(log, base(1))
  for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate)
  return { sim, log, put: (records) => append(log, records) }
}
