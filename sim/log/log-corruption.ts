/**
 * Corrupts bytes, sectors or files of a small WAL. Every group must be recovered exactly or reported as
 * corrupt, a corrupt group must contain only records that were written, and a second startup must find the
 * same.
 */
import assert from 'node:assert/strict'
import { SECTOR_BYTES } from '../../src/storage/log/log-format.ts'
import { openSharedLog } from '../../src/storage/log/open-shared-log.ts'
import type { LogRecord, RecoveredGroup, SharedLog } from '../../src/storage/log/shared-log.ts'
import type { SimDisk } from '../disk/disk.ts'
import { createSimDisk } from '../disk/disk.ts'
import { createSimRandom } from '../world/random.ts'
import type { LogModel } from './log-workload.ts'
import {
  entryText,
  LogRun,
  modelText,
  randomRecords,
  recoveredModel,
  SILENT_LOGGER,
  STOPPED_CLOCK,
} from './log-workload.ts'
import { segmentsOf, usedBytes } from './segment-files.ts'

export const CORRUPTION_SEGMENT_BYTES = 4096
const APPENDS_MAX = 20
/** The corruptions per seed, each applied to its own copy of the WAL. */
const CORRUPTIONS = 20

export type Built = {
  readonly sim: SimDisk
  readonly model: LogModel
  /** Every entry ever appended, by group. */
  readonly written: ReadonlySet<string>
}

/** Writes a few segments of acknowledged records, then kills the process or closes the WAL cleanly. */
export async function buildLog(seed: number, appends: number, isClosed: boolean): Promise<Built> {
  const random = createSimRandom(`damage ${seed}`)
  const sim = createSimDisk({ random: random.fork('disk') })
  const run = new LogRun({ random, sim, segmentBytes: CORRUPTION_SEGMENT_BYTES, largestPayload: 3000 })
  const written = new Set<string>()
  await run.open()
  for (let at = 0; at < appends; at++) {
    const records = randomRecords(random, run.model, 3000)
    if (records.some((record) => record.kind === 'dropGroup')) continue
    for (const record of records) {
      if (record.kind === 'entries')
        for (const entry of record.entries) written.add(`${record.group} ${entryText(entry)}`)
    }
    assert(await run.append(records))
  }
  const model = run.model
  if (isClosed) await run.log?.close()
  for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate)
  sim.kill()
  return { sim, model, written }
}

export async function openLogOn(
  sim: SimDisk,
  segmentBytes: number = CORRUPTION_SEGMENT_BYTES,
): Promise<SharedLog> {
  return openSharedLog({
    disk: sim.disk(),
    clock: STOPPED_CLOCK,
    logger: SILENT_LOGGER,
    random: createSimRandom(`open ${sim.calls}`),
    segmentBytes,
  })
}

/** Resolves when the records are durable. */
export function append(log: SharedLog, records: readonly LogRecord[]): Promise<void> {
  return new Promise((resolve, reject) => log.append(records, (error) => (error ? reject(error) : resolve())))
}

/**
 * Asserts that a group was recovered as expected. If its log compaction record was lost, entries that were already compacted
 * may reappear.
 */
export function assertSame(
  recovered: RecoveredGroup,
  group: number,
  expected: LogModel extends ReadonlyMap<number, infer Group> ? Group : never,
): void {
  const extra = expected.base.index - recovered.base.index
  assert(extra >= 0)
  const isTruncated = extra > 0
  const found = isTruncated
    ? {
        ...recovered,
        base: expected.base,
        entries: recovered.entries.slice(extra),
        membership: Buffer.from(expected.membership),
      }
    : recovered
  if (isTruncated && extra <= recovered.entries.length)
    assert.equal(recovered.entries[extra - 1]?.term, expected.base.term)
  assert.equal(modelText(recoveredModel([found])), modelText(new Map([[group, expected]])))
}

/** Asserts that each group is intact or reported as corrupt, and returns the number reported. */
export function checkRecovery(built: Built, log: SharedLog, found: readonly RecoveredGroup[]): number {
  let corruptGroups = 0
  for (const [group, expected] of built.model) {
    const recovered = found.find((one) => one.group === group)
    if (recovered === undefined) {
      assert(log.losses.length > 0, `group ${group} is missing and no loss was reported`)
      corruptGroups++
      continue
    }
    if (recovered.corruption === null) {
      assertSame(recovered, group, expected)
      continue
    }
    corruptGroups++
    assert(recovered.corruption.detail.length > 0 && recovered.corruption.path.startsWith('log/'))
    assert(recovered.hardState.commit <= recovered.base.index + recovered.entries.length)
    for (const [at, entry] of recovered.entries.entries()) {
      assert.equal(entry.index, recovered.base.index + 1 + at)
      assert(
        built.written.has(`${group} ${entryText(entry)}`),
        `group ${group}: entry ${entry.index} was never written`,
      )
    }
  }
  for (const one of found) assert(built.model.has(one.group), `group ${one.group} never existed`)
  return corruptGroups
}

/** Corrupts a copy of the WAL, opens it and checks the recovered state, then checks that a restart recovers the same state. */
export async function corruptAndCheck(
  built: Built,
  what: string,
  act: (copy: SimDisk) => void,
): Promise<{ corruptGroups: number; losses: number }> {
  const copy = built.sim.fork(createSimRandom(what))
  act(copy)
  try {
    const log = await openLogOn(copy)
    const found = log.takeRecovered()
    const corruptGroups = checkRecovery(built, log, found)
    copy.kill()
    const again = await openLogOn(copy)
    const text = (groups: readonly RecoveredGroup[]): string =>
      groups
        .map((one) => `${one.corruption !== null} ${modelText(recoveredModel([one]))}`)
        .sort()
        .join('\n')
    assert.equal(text(again.takeRecovered()), text(found), 'the same after a restart')
    copy.kill()
    return { corruptGroups, losses: log.losses.length }
  } catch (error) {
    throw new Error(what, { cause: error })
  }
}

/**
 * Builds a WAL from the seed and corrupts it in every way at random places. Throws on undetected corruption.
 */
export async function runLogCorruption(seed: number): Promise<void> {
  const random = createSimRandom(`rot ${seed}`)
  const isClosed = random.chance(0.5)
  const built = await buildLog(seed, random.between(3, APPENDS_MAX), isClosed)
  const paths = segmentsOf(built.sim)
  for (let at = 0; at < CORRUPTIONS; at++) {
    const path = random.pick(paths)
    const used = usedBytes(built.sim, path)
    const offset = random.below(used)
    const sector = Math.floor(offset / SECTOR_BYTES)
    // Zero a sector or lose a file only after a clean close. Zeros in the last frame look like a torn write unless a later frame
    // proves that it was synced; this is the only known corruption that the format cannot detect.
    const kind = random.pick(
      isClosed ? (['flip', 'break', 'zero', 'lose'] as const) : (['flip', 'break'] as const),
    )
    const isUnused = path === paths.at(-1)
    if (kind === 'lose' && isUnused) continue
    const { corruptGroups, losses } = await corruptAndCheck(
      built,
      `seed ${seed}: ${kind} at ${offset} of ${path}`,
      (copy) => {
        if (kind === 'flip') copy.flipBit(path, offset, random.below(8))
        else if (kind === 'break') copy.breakSector(path, sector)
        else if (kind === 'zero') copy.zeroSector(path, sector)
        else copy.loseFile(path)
      },
    )
    assert(
      kind !== 'lose' || corruptGroups + losses > 0,
      `seed ${seed}: the loss of ${path} was not reported`,
    )
  }
}
