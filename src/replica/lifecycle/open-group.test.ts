import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimDisk } from '../../../sim/disk/disk.ts'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { SILENT_LOGGER, STOPPED_CLOCK } from '../../../sim/log/log-workload.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { makeGroupId, makeReplicaId } from '../../base/ids.ts'
import {
  type Entry,
  EntryKind,
  type HardState,
  type LogPosition,
  makeLogIndex,
  makeTerm,
} from '../../base/log-entry.ts'
import type { Engine } from '../../env/engine.ts'
import { createRaft } from '../../raft/create-raft.ts'
import type { Membership } from '../../raft/membership.ts'
import { encodeMembership } from '../../raft/membership-codec.ts'
import { openSharedLog } from '../../storage/log/open-shared-log.ts'
import type { LogCorruption, RecoveredGroup } from '../../storage/log/shared-log.ts'
import { DEFAULT_GROUP_OPTIONS } from '../common/group-options.ts'
import { APPLIED_KEY, type AppliedRecord, encodeApplied, makeEngineKeys } from '../state/engine-records.ts'
import {
  createGroupState,
  createUnverifiedState,
  groupEngineName,
  groupOfEngine,
  type OpenedState,
  recoverGroupState,
} from './open-group.ts'

const GROUP = makeGroupId(3)
const SELF = makeReplicaId(1)
const THREE: Membership = {
  voters: [1, 2, 3].map(makeReplicaId),
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
}
const ALONE: Membership = { ...THREE, voters: [SELF] }
const EPOCHS = { data: 5, meta: 4 }

function at(index: number, term = 1): LogPosition {
  return { index: makeLogIndex(index), term: makeTerm(term) }
}

function entriesOf(from: number, to: number, term = 1): Entry[] {
  const entries: Entry[] = []
  for (let index = from; index <= to; index++) {
    entries.push({ ...at(index, term), kind: EntryKind.empty, payload: new Uint8Array(0) })
  }
  return entries
}

function found(
  base: LogPosition,
  entries: readonly Entry[],
  more: { hardState?: Partial<HardState>; corruption?: Partial<LogCorruption>; membership?: Uint8Array } = {},
): RecoveredGroup {
  const hardState = { term: makeTerm(7), vote: SELF, commit: makeLogIndex(0), ...more.hardState }
  const injectCorruption = {
    path: 'log/1',
    offset: 0,
    lastSyncedIndex: null,
    isVoteLost: true,
    detail: 'rot',
  }
  const corruption = { ...injectCorruption, ...more.corruption }
  return {
    group: GROUP,
    hardState,
    base,
    membership: more.membership ?? encodeMembership(THREE),
    entries,
    corruption: more.corruption === undefined ? null : corruption,
  }
}

function appliedAt(index: number, term = 1): AppliedRecord {
  const position = at(index, term)
  return {
    position,
    commandsAhead: 0,
    timeMs: 9,
    machineVersion: 1,
    epochs: EPOCHS,
    membership: encodeMembership(THREE),
    scope: '',
  }
}

async function engineWith(applied: AppliedRecord | null, isFromSnapshot = false): Promise<Engine> {
  const engine = await createMemoryEngineStore().open('e')
  if (applied === null) return engine
  const put = (epochs: typeof EPOCHS, key: string): { kind: 'put'; key: string; value: string } => ({
    kind: 'put',
    key: makeEngineKeys(epochs).of(key),
    value: key,
  })
  await engine.write([
    { kind: 'put', key: APPLIED_KEY, value: encodeApplied(applied, isFromSnapshot) },
    put(EPOCHS, 'current'),
    put(EPOCHS, '\x00current'),
    put({ data: 4, meta: 3 }, 'cleared'),
    put({ data: 6, meta: 6 }, 'half received'),
    put({ data: 6, meta: 6 }, '\x00half received'),
  ])
  return engine
}

async function recordsOf(engine: Engine): Promise<string[]> {
  const all = await engine.range({ from: '\x00', to: '\xff', limit: 100 })
  return all.filter(({ key }) => key !== APPLIED_KEY).map(({ value }) => value)
}

/** Checks that Raft can start from the opened state. */
function start(state: OpenedState) {
  const raft = createRaft({ id: SELF, ...DEFAULT_GROUP_OPTIONS, random: () => 0.5 }, state.raft)
  raft.checkInvariants()
  assert.equal(
    state.applied.position.index,
    state.raft.applied,
    'engine and consensus agree on what is applied',
  )
  return raft
}

const recover = (engine: Engine, group: RecoveredGroup): Promise<OpenedState> =>
  recoverGroupState(engine, group, SELF, SILENT_LOGGER)

test('a new group starts empty, even if its engine holds old data', async () => {
  const engine = await engineWith(appliedAt(50))
  const state = await createGroupState(engine, GROUP, THREE)
  assert.deepEqual(await engine.range({ from: '\x00', to: '\xff', limit: 10 }), [])
  assert.equal(state.raft.mayVoteFrom, null)
  assert.deepEqual(
    state.logRepair.map((record) => record.kind),
    ['base', 'hardState'],
  )
  assert.equal(start(state).lastIndex, 0)
})

test('a new group does not vote at once if the WAL has lost records of unknown groups', async () => {
  const loss = { path: 'log/3', offset: 0, lastSyncedIndex: null, isVoteLost: true, detail: 'it is gone' }
  const state = await createUnverifiedState(await engineWith(appliedAt(50)), GROUP, loss)
  assert.deepEqual(
    state.logRepair.map((record) => record.kind),
    ['base', 'hardState', 'damaged'],
  )
  const raft = start(state)
  assert.equal(raft.isRepairing, true)
  raft.campaign()
  assert.equal(raft.role, 'follower')
})

test('log ahead of the engine: the missing entries are reapplied and garbage is removed', async () => {
  const engine = await engineWith(appliedAt(12))
  const state = await recover(
    engine,
    found(at(10), entriesOf(11, 20), { hardState: { commit: makeLogIndex(15) } }),
  )
  assert.deepEqual(state.logRepair, [])
  assert.equal(state.raft.mayVoteFrom, null)
  const raft = start(state)
  assert.equal(raft.lastIndex, 20)
  assert.deepEqual(
    raft.takeReady().committed.map((entry) => entry.index as number),
    [13, 14, 15],
  )
  assert.deepEqual(await recordsOf(engine), ['current', '\x00current'])
})

test("engine at the log's base, or empty under an uncompacted log: all entries are kept", async () => {
  const atBase = await recover(await engineWith(appliedAt(10)), found(at(10), entriesOf(11, 12)))
  assert.equal(start(atBase).lastIndex, 12)
  const fresh = await recover(await engineWith(null), found(at(0, 0), entriesOf(1, 12)))
  assert.equal(start(fresh).lastIndex, 12)
  assert.equal(fresh.applied.position.index, 0)
  assert.equal(fresh.raft.mayVoteFrom, null)
})

test('engine ahead of the log after an interrupted snapshot install: the log restarts at the applied index', async () => {
  const state = await recover(await engineWith(appliedAt(30, 6), true), found(at(10), entriesOf(11, 20)))
  const [base] = state.logRepair
  assert(base?.kind === 'base' && base.discardsTail)
  assert.deepEqual(base.position, at(30, 6))
  const raft = start(state)
  assert.equal(raft.lastIndex, 30)
  assert.equal(state.raft.mayVoteFrom, null)
  assert.deepEqual(state.raft.membership, THREE)
  assert.equal(state.raft.hardState.term, 7, 'term and vote are kept')
})

test('engine ahead of the log: the state is made durable before the log restarts', async () => {
  // A crash loses everything that was not persisted.
  const store = createMemoryEngineStore({ random: { u32: () => 0, next: () => 0 } })
  const engine = await store.open('group-1')
  await engine.write([{ kind: 'put', key: APPLIED_KEY, value: encodeApplied(appliedAt(30, 6)) }])
  const state = await recover(engine, found(at(10), entriesOf(11, 20)))
  assert.deepEqual(state.raft.base, at(30, 6))
  store.crash()
  const [applied] = await (await store.open('group-1')).getMany([APPLIED_KEY])
  assert(
    applied !== null && applied !== undefined,
    'the state must be durable, because the log no longer has the entries before 31',
  )
})

test('the log is discarded if its entry at the applied index has a different term', async () => {
  const state = await recover(await engineWith(appliedAt(15, 6), true), found(at(10), entriesOf(11, 20)))
  assert.deepEqual(state.raft.base, at(15, 6))
  assert.deepEqual(state.raft.entries, [])
  start(state)
})

for (const [what, applied] of [
  ['ends before the applied index', appliedAt(30, 6)],
  ['has an entry that differs from the applied one', appliedAt(15, 6)],
] as const) {
  test(`an uncorrupted log that ${what} is treated as having lost its tail, and perhaps a vote`, async () => {
    const state = await recover(await engineWith(applied), found(at(10), entriesOf(11, 20)))
    assert.equal(state.raft.mayVoteFrom, Math.max(20, applied.position.index))
    assert.equal(state.raft.isVoteLost, true)
    assert.equal(start(state).isRepairing, true)
    const [base, corrupt, ...rest] = state.logRepair
    assert(base?.kind === 'base' && base.position.index === applied.position.index)
    assert(
      corrupt?.kind === 'damaged' && corrupt.corruption.isVoteLost,
      'the loss is still reported at later starts',
    )
    assert.deepEqual(rest, [])
  })
}

test("once the log has a snapshot's base record, a shorter log counts as a lost tail", async () => {
  const engine = await engineWith(appliedAt(30, 7), true)
  const state = await recover(engine, found(at(30), []))
  assert.deepEqual(state.logRepair, [])
  const shorter = await recover(engine, found(at(10), entriesOf(11, 20)))
  assert.equal(shorter.raft.isVoteLost, true)
})

for (const [what, applied] of [
  ['missing', null],
  ['behind the start of the log', appliedAt(5)],
] as const) {
  test(`engine ${what}: the replica starts empty and is durably marked as under repair`, async () => {
    const engine = await engineWith(applied)
    const state = await recover(
      engine,
      found(at(10), entriesOf(11, 20), { hardState: { commit: makeLogIndex(18) } }),
    )
    assert.deepEqual(await engine.range({ from: '\x00', to: '\xff', limit: 10 }), [], 'nothing stale is left')
    assert.equal(state.raft.mayVoteFrom, 20)
    const raft = start(state)
    assert.equal(raft.isRepairing, true)
    assert.equal(raft.lastIndex, 0)
    assert.deepEqual(
      state.logRepair.map((record) => record.kind),
      ['dropGroup', 'base', 'hardState', 'damaged'],
    )
    const [, , hardState] = state.logRepair
    assert(hardState?.kind === 'hardState' && hardState.hardState.vote === SELF, 'a vote is never forgotten')
  })
}

test('a sole voter whose engine is behind its log fails to open and deletes nothing', async () => {
  const engine = await engineWith(appliedAt(5))
  const alone = found(at(10), entriesOf(11, 20), { membership: encodeMembership(ALONE) })
  await assert.rejects(recover(engine, alone), /only one|engine/)
  assert.deepEqual((await recordsOf(engine)).includes('current'), true)
})

test('the last membership in the log determines whether a replica has peers, and a new learner counts', async () => {
  const endingWith = (membership: Membership): RecoveredGroup =>
    found(at(10), [{ ...at(11), kind: EntryKind.membership, payload: encodeMembership(membership) }])
  await assert.rejects(recover(await engineWith(appliedAt(5)), endingWith(ALONE)), /only one/)
  await recover(await engineWith(appliedAt(5)), endingWith({ ...ALONE, learners: [makeReplicaId(2)] }))
})

test('a partly applied entry is abandoned only if neither the log nor the applied state lists a peer', async () => {
  const aheadWith = async (membership: Membership): Promise<number> => {
    const applied = { ...appliedAt(30), commandsAhead: 2, membership: encodeMembership(membership) }
    const early = found(at(10), entriesOf(11, 20), { corruption: {}, membership: encodeMembership(ALONE) })
    return (await recover(await engineWith(applied), early)).applied.commandsAhead
  }
  assert.deepEqual([await aheadWith(ALONE), await aheadWith(THREE)], [0, 2])
})

test('a corrupt log puts the replica under repair and keeps its remaining data', async () => {
  const corruption = { lastSyncedIndex: makeLogIndex(25) }
  const covered = await recover(
    await engineWith(appliedAt(12)),
    found(at(10), entriesOf(11, 20), { corruption }),
  )
  assert.equal(covered.raft.mayVoteFrom, 25)
  assert.equal(start(covered).isRepairing, true)
  const beyond = await recover(
    await engineWith(appliedAt(30)),
    found(at(10), entriesOf(11, 20), { corruption }),
  )
  assert.equal(beyond.raft.mayVoteFrom, 30)
  assert.deepEqual(beyond.raft.base, at(30))
  assert.equal(start(beyond).isRepairing, true)
  const unknown = await recover(
    await engineWith(appliedAt(12)),
    found(at(10), entriesOf(11, 20), { corruption: {} }),
  )
  assert.equal(unknown.raft.mayVoteFrom, 21, 'the replica may vote only after the last remaining term')
})

test('a log without a base restarts at the applied index, or empty if there is no state', async () => {
  const lost = found(at(0, 0), [], { corruption: {}, membership: new Uint8Array(0) })
  const withState = await recover(await engineWith(appliedAt(12)), lost)
  assert.deepEqual(withState.raft.base, at(12))
  assert.equal(start(withState).isRepairing, true)
  const without = await recover(await engineWith(null), lost)
  assert.equal(start(without).isRepairing, true)
})

test('an intact log must contain a membership', async () => {
  const nameless = found(at(0, 0), [], { membership: new Uint8Array(0) })
  await assert.rejects(recover(await engineWith(null), nameless), /must contain a membership/)
})

test("an engine's group is parsed from its directory name", () => {
  assert.equal(groupOfEngine(groupEngineName(GROUP)), GROUP)
  assert.equal(groupOfEngine('group-'), null)
  assert.equal(groupOfEngine('group-1x'), null)
  assert.equal(groupOfEngine('lost+found'), null)
})

test('earlier WAL corruption does not affect a group bootstrapped after it (seed 546294)', async () => {
  const random = createSimRandom('founded after damage')
  const sim = createSimDisk({ random })
  const open = () =>
    openSharedLog({
      disk: sim.disk(),
      clock: STOPPED_CLOCK,
      logger: SILENT_LOGGER,
      random,
      segmentBytes: 8192,
    })
  for (let life = 0; life < 3; life++) await (await open()).close()
  sim.zeroSector('log/0000000002.segment', 1)
  const log = await open()
  const [loss] = log.losses
  assert(loss !== undefined)
  const founded = await createGroupState(await engineWith(null), GROUP, ALONE)
  const unverified = await createUnverifiedState(await engineWith(null), makeGroupId(4), loss)
  log.append([...founded.logRepair, ...unverified.logRepair], assert.ifError)
  await log.close()
  const [whole, corrupt] = (await open()).takeRecovered()
  assert.deepEqual([whole?.corruption, corrupt?.corruption?.isVoteLost], [null, true])
})
