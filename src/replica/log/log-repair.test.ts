/**
 * A second WAL loss during a repair can expose older records that had been overwritten. The log then has the expected
 * length, but differs from what the replica wrote.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimDisk } from '../../../sim/disk/disk.ts'
import { append, openLogOn } from '../../../sim/log/log-corruption.ts'
import { SILENT_LOGGER, STOPPED_CLOCK } from '../../../sim/log/log-workload.ts'
import { segmentsOf, usedBytes } from '../../../sim/log/segment-files.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { makeGroupId, makeReplicaId } from '../../base/ids.ts'
import { type Entry, EntryKind, INDEX_ZERO, makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import { encodeMembership } from '../../raft/membership-codec.ts'
import type { Raft, WrittenState } from '../../raft/raft.ts'
import { SECTOR_BYTES } from '../../storage/log/log-format.ts'
import { type LogRecord, type RecoveredGroup, UNKNOWN_PLACE } from '../../storage/log/shared-log.ts'
import { LogRepair } from './log-repair.ts'
import { Persister } from './persister.ts'

const group = makeGroupId(1)
const VOTERS = { voters: [1, 2, 3].map(makeReplicaId), votersOutgoing: [], learners: [], learnersNext: [] }
const membership = encodeMembership(VOTERS)
const hardState = { term: makeTerm(2), vote: null, commit: INDEX_ZERO }
const START = { index: INDEX_ZERO, term: makeTerm(0) }
const CORRUPT: LogRecord = {
  kind: 'damaged',
  group,
  corruption: { ...UNKNOWN_PLACE, lastSyncedIndex: null, isVoteLost: true, detail: 'the first loss' },
}

function entriesOf(terms: readonly number[]): Entry[] {
  return terms.map((term, at) => ({
    index: makeLogIndex(at + 1),
    term: makeTerm(term),
    kind: EntryKind.empty,
    payload: new Uint8Array(0),
  }))
}

function begin(position: WrittenState['base']): LogRecord[] {
  return [
    { kind: 'base', group, position, membership, discardsTail: true },
    { kind: 'hardState', group, hardState },
    CORRUPT,
  ]
}

/**
 * Creates a replica under repair that holds `entries` in memory. The WAL frame with the records `lost` is corrupt, so
 * reading the WAL returns only the records `older`.
 */
async function afterSecondLoss(older: LogRecord[], lost: LogRecord[], entries: readonly Entry[]) {
  const sim = createSimDisk({ random: createSimRandom('uncovered') })
  const before = await openLogOn(sim)
  await append(before, older)
  await append(before, lost)
  const [path = ''] = segmentsOf(sim)
  const sector = Math.ceil(usedBytes(sim, path) / SECTOR_BYTES) - 1
  await before.close()
  sim.breakSector(path, sector)

  const log = await openLogOn(sim)
  const [shown] = log.takeRecovered()
  assert(shown !== undefined && shown.base.index + shown.entries.length >= entries.length)
  const raft = {
    isRepairing: true,
    appliedIndex: INDEX_ZERO,
    status: () => ({ persistedIndex: entries.length }),
    termAt: (index: number) => entries[index - 1]?.term ?? null,
    written: (): WrittenState => ({ base: START, membership: VOTERS, entries, hardState }),
  }
  const world = { clock: STOPPED_CLOCK, logger: SILENT_LOGGER, log }
  const persister = new Persister(group, log, (error) => assert.fail(error))
  const repair = new LogRepair(group, raft as unknown as Raft, persister, world)
  /** Lets the replica finish its repair, and returns what the next start recovers. */
  const finish = async (): Promise<RecoveredGroup> => {
    repair.resume(shown.corruption)
    raft.isRepairing = false
    repair.afterRun()
    await append(log, [])
    await log.close()
    return (await openLogOn(sim)).takeRecovered()[0] as RecoveredGroup
  }
  return { loss: repair.lossIn(shown), finish }
}

/** The lost frame had replaced three entries of term 1 with entries of these terms. */
function afterLostReplacement(terms: readonly number[]) {
  const entries = entriesOf(terms)
  return afterSecondLoss(
    [...begin(START), { kind: 'entries', group, entries: entriesOf([1, 1, 1]) }],
    [{ kind: 'entries', group, entries }],
    entries,
  )
}

test('overwritten entries do not reappear in a repaired log', async () => {
  const found = await (await afterLostReplacement([1, 2, 2])).finish()
  assert.deepEqual([found.entries.map(({ term }) => term), found.corruption], [[1, 2, 2], null])
})

test('the base from before a replica was reset does not reappear in a repaired log', async () => {
  const entries = entriesOf([1, 1, 2])
  const { finish } = await afterSecondLoss(
    begin({ index: makeLogIndex(400), term: makeTerm(2) }),
    [{ kind: 'dropGroup', group }, ...begin(START), { kind: 'entries', group, entries }],
    entries,
  )
  const found = await finish()
  assert.deepEqual([found.base, found.entries.length, found.corruption], [START, 3, null])
})

test('recovery is refused if the WAL holds different entries from those that the replica acknowledged', async () => {
  assert.match(String((await afterLostReplacement([1, 2, 2])).loss), /the WAL lost records of this replica/)
  assert.equal(
    (await afterLostReplacement([1, 1, 1])).loss,
    null,
    'corruption alone does not prevent recovery',
  )
})

test('recovery is refused if the WAL exposes a log base from before the replica was reset (seed 615984)', async () => {
  const earlier = begin({ index: makeLogIndex(400), term: makeTerm(2) })
  const { loss } = await afterSecondLoss(earlier, [{ kind: 'dropGroup', group }, ...begin(START)], [])
  assert.match(String(loss), /the WAL lost records of this replica/)
})
