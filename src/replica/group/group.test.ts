import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { emptyStore, ManualClock, recordingLogger } from '../../../test/support/replica-helpers.ts'
import { createTinyMachine, type TinyCommand } from '../../../test/support/tiny-machine.ts'
import { makeGroupId, makeReplicaId } from '../../base/ids.ts'
import { makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import type { Raft } from '../../raft/raft.ts'
import type { LogRecord } from '../../storage/log/shared-log.ts'
import { DEFAULT_GROUP_OPTIONS } from '../common/group-options.ts'
import { Group, UNAPPLIED_ENTRIES_MAX } from './group.ts'

const SELF = makeReplicaId(1)
const OTHER = makeReplicaId(2)

/** Counts the `endOfTurn` callbacks that were scheduled. */
class CountingClock extends ManualClock {
  turns = 0

  override endOfTurn(run: () => void): void {
    this.turns += 1
    super.endOfTurn(run)
  }
}

/** A scripted Raft core. These tests cover the effects of a tick other than a `Ready`. */
function makeCore(isRepairing: boolean) {
  const core = {
    id: SELF,
    role: 'leader',
    term: makeTerm(1),
    leader: SELF,
    logBytes: 0,
    isRepairing,
    status: () => ({
      persistedIndex: core.lastIndex,
      membership: { voters: [SELF, OTHER], votersOutgoing: [] },
      progress: new Map([[OTHER, { match: 7, recentlyActive: true }]]),
      commit: 7,
    }),
    offeredTo: [] as number[],
    transferLeadership: (to: number) => core.offeredTo.push(to) > 0,
    lastIndex: makeLogIndex(7),
    ticks: 0,
    isReady: false,
    takesProposals: true,
    /** During a snapshot install, the state in memory does not represent the log. */
    isInstalling: false,
    written: () =>
      core.isInstalling ? null : { base: {}, membership: core.membershipAt(), entries: [], hardState: {} },
    proposals: 0,
    compactions: 0,
    tick: () => {
      core.ticks += 1
    },
    hasReady: () => core.isReady,
    membershipAt: () => ({ voters: [SELF, OTHER], votersOutgoing: [], learners: [], learnersNext: [] }),
    takeReady: () => {
      core.isReady = false
      return {
        number: 1,
        hardState: null,
        entries: [],
        snapshot: null,
        messages: [],
        messagesAfterPersist: [],
        committed: [],
        reads: [],
        historyToRead: [],
        snapshotsToSend: [],
        droppedReads: [],
      }
    },
    persisted: () => undefined,
    propose: () => {
      if (core.role !== 'leader') return { kind: 'notLeader', leader: OTHER }
      if (!core.takesProposals) return { kind: 'refused', reason: 'transferring' }
      core.proposals += 1
      return { kind: 'accepted', position: { term: core.term, index: makeLogIndex(8) } }
    },
    compactionPoint: (_upTo: number, keepBytes: number) => {
      // Count each compaction once: one that frees nothing calls this a second time, with `keepBytes` set to 0.
      if (keepBytes > 0) core.compactions += 1
      return null
    },
  }
  return core
}

async function makeGroup(isRepairing = false, persist: (() => Promise<void>) | null = null, world = {}) {
  const core = makeCore(isRepairing)
  const clock = new CountingClock()
  const opened = await createMemoryEngineStore().open('e')
  const engine = persist === null ? opened : { ...opened, persist }
  const changes: string[] = []
  const logged: string[] = []
  const group = new Group<TinyCommand, string>(
    {
      id: makeGroupId(1),
      raft: core as unknown as Raft,
      machine: createTinyMachine(),
      advanceTime: null,
      makesStateGrow: () => true,
      engine,
      makeStore: (callbacks) => emptyStore(engine, {}, callbacks),
    },
    {
      clock,
      random: { u32: () => 1, next: () => 0.5 } as never,
      logger: recordingLogger([]),
      log: { append: (records: LogRecord[]) => logged.push(...records.map(({ kind }) => kind)) } as never,
      transport: {} as never,
      engines: createMemoryEngineStore(),
      incarnation: 1,
      nextStream: () => 1,
      shortage: () => null,
      ...world,
    },
    { ...DEFAULT_GROUP_OPTIONS, logBytesMax: 1_000 },
    {
      onHealth: () => undefined,
      onChange: () => changes.push(`${core.role} ${core.term}`),
      onApplied: () => undefined,
      onDigest: () => undefined,
      onLogFailure: () => undefined,
      requireVersion: () => undefined,
    },
  )
  group.schedule()
  clock.endTurn()
  clock.turns = 0
  return { group, core, clock, changes, logged }
}

test('a tick that changes nothing schedules no work', async () => {
  const { group, core, clock } = await makeGroup()
  for (let count = 0; count < 50; count++) group.tick()
  assert.equal(core.ticks, 50)
  assert.equal(clock.turns, 0)
  core.isReady = true
  group.tick()
  group.tick()
  assert.equal(clock.turns, 1)
  clock.endTurn()
  assert.equal(core.isReady, false)
})

test('a leader appends no commands while its unapplied backlog is at the limit', async () => {
  const { group, core, clock } = await makeGroup()
  const proposals = [0, 0, 1].map((appliedIndex) => {
    Object.assign(core, { commit: UNAPPLIED_ENTRIES_MAX, appliedIndex })
    group.propose({ kind: 'set', key: 'k', value: '' }, 10, { reply: () => {}, fail: () => assert.fail() })
    clock.endTurn()
    return core.proposals
  })
  assert.deepEqual(proposals, [0, 0, 1])
})

const CORRUPTION = { path: 'log/1', offset: 0, lastSyncedIndex: null, isVoteLost: false, detail: 'rotten' }

test('any corruption in a reopened WAL makes a replica rewrite its log, even during a repair', async () => {
  const cases = [
    { isRepairing: true, corruption: CORRUPTION, records: ['whole', 'damaged'] },
    { isRepairing: false, corruption: CORRUPTION, records: ['whole', 'repaired'] },
    { isRepairing: false, corruption: null, records: [] },
  ]
  for (const { isRepairing, corruption, records } of cases) {
    const { group, logged } = await makeGroup(isRepairing)
    group.resumeLog(corruption)
    assert.deepEqual(logged, records, JSON.stringify({ isRepairing, damage: corruption }))
  }
})

test('an empty replica under repair rewrites its corruption record if the reopened WAL lost it', async () => {
  const { group, core, logged } = await makeGroup(true)
  core.lastIndex = makeLogIndex(0)
  group.resumeLog(CORRUPTION)
  assert.deepEqual(logged, ['whole', 'damaged'])
})

test('a log whose rewrite waits for a snapshot install is not marked repaired meanwhile', async () => {
  const { group, core, clock, logged } = await makeGroup(true)
  core.isInstalling = true
  group.resumeLog(CORRUPTION)
  core.isRepairing = false
  clock.endTurn()
  assert.deepEqual([...logged], [])
  core.isInstalling = false
  group.schedule()
  clock.endTurn()
  assert.deepEqual(logged, ['whole', 'damaged', 'repaired'])
})

test('proposals refused during a leadership transfer are retried when a tick ends the transfer', async () => {
  const { group, core, clock } = await makeGroup()
  core.takesProposals = false
  group.propose({ kind: 'set', key: 'a', value: '1' }, 10, {
    reply: () => {},
    fail: ({ kind }) => assert.fail(kind),
  })
  clock.endTurn()
  group.tick()
  clock.endTurn()
  assert.equal(core.proposals, 0)
  core.takesProposals = true
  group.tick()
  clock.endTurn()
  assert.equal(core.proposals, 1)
  clock.turns = 0
  group.tick()
  assert.equal(clock.turns, 0)
})

test('a tick that changes the role, term or leader is reported once', async () => {
  const { group, core, clock, changes } = await makeGroup()
  core.role = 'follower'
  core.leader = null as never
  group.tick()
  clock.endTurn()
  core.term = makeTerm(2)
  group.tick()
  clock.endTurn()
  group.tick()
  clock.endTurn()
  assert.deepEqual(changes, ['leader 1', 'follower 1', 'follower 2'])
})

test('an oversized log is compacted after the compaction pause, even if the group is idle', async () => {
  const { group, core, clock } = await makeGroup()
  const settled = () => new Promise((resolve) => setImmediate(resolve))
  core.logBytes = 2_000
  group.tick()
  clock.endTurn()
  await settled()
  assert.equal(core.compactions, 1)
  group.tick()
  clock.endTurn()
  await settled()
  assert.equal(core.compactions, 1)
  clock.monotonic += 1_000
  group.tick()
  clock.endTurn()
  await settled()
  assert.equal(core.compactions, 2)
})

test('a stale read needs neither a Raft step nor a quorum round', async () => {
  const { group, clock } = await makeGroup()
  const answers: unknown[] = []
  group.peek(
    { kind: 'get', key: 'a' },
    { reply: (reply) => answers.push(reply), fail: ({ kind }) => assert.fail(kind) },
  )
  assert.equal(answers.length, 0, 'the callback must not run synchronously')
  clock.endTurn()
  await new Promise((resolve) => setImmediate(resolve))
  assert.equal(answers.length, 1)
  await group.stop()
  group.peek(
    { kind: 'get', key: 'a' },
    { reply: () => assert.fail('stopped'), fail: ({ kind }) => answers.push(kind) },
  )
  clock.endTurn()
  assert.deepEqual(answers.at(-1), 'unhealthy')
})

test('a follower drops new entries while a slow compaction lets its log fill half of the spare memory', async () => {
  let spareBytes = 10_000
  const space = { isPaused: () => false, workingMemory: { entryBytesMax: () => spareBytes } }
  const compaction = Promise.withResolvers<void>()
  const { group, core, clock } = await makeGroup(false, () => compaction.promise, { space })
  let appends = 0
  Object.assign(core, { role: 'follower', leader: OTHER, logBytes: 3_000, step: () => appends++ })
  const append = { kind: 'append', from: OTHER, previous: { index: 7 }, entries: [{}], commit: 7 } as never
  group.schedule()
  clock.endTurn()
  group.step(append)
  assert.equal(appends, 1)
  spareBytes = 5_000
  group.step(append)
  assert.equal(appends, 1)
  compaction.resolve()
  await new Promise((resolve) => setImmediate(resolve))
  group.step(append)
  assert.equal(appends, 2)
})

test('a stalled engine blocks writes and starts a leadership transfer; stepping down fails the writes', async () => {
  const { group, core, clock } = await makeGroup(false, () => new Promise(() => undefined))
  core.logBytes = 3_000
  group.schedule()
  clock.endTurn()
  const reported: string[] = []
  const responder = { reply: () => undefined, fail: ({ kind }: { kind: string }) => reported.push(kind) }
  group.propose({ kind: 'count' }, 10, responder)
  clock.endTurn()
  assert.equal(core.proposals, 0)
  for (let count = 0; count < 102; count++) group.tick()
  clock.endTurn()
  assert.deepEqual([core.offeredTo, core.proposals, reported], [[2], 0, []])
  core.role = 'follower'
  group.tick()
  clock.endTurn()
  assert.deepEqual(reported, ['notLeader'])
})
