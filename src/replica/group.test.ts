import assert from 'node:assert/strict'
import { test } from 'node:test'
import { freshStore, HandClock, recordingLogger } from '../../test/support/replica-parts.ts'
import { createTinyMachine, type TinyCommand } from '../../test/support/tiny-machine.ts'
import { makeGroupId, makeReplicaId } from '../base/ids.ts'
import { makeLogIndex, makeTerm } from '../base/log-entry.ts'
import type { Raft } from '../raft/raft.ts'
import type { LogRecord } from '../storage/log/shared-log.ts'
import { createMemoryEngineStore } from '../storage/memory-engine.ts'
import { Group } from './group.ts'
import { DEFAULT_GROUP_OPTIONS } from './group-options.ts'

const SELF = makeReplicaId(1)
const OTHER = makeReplicaId(2)

/** Counts the turns that somebody asked for. */
class CountingClock extends HandClock {
  turns = 0

  override endOfTurn(run: () => void): void {
    this.turns += 1
    super.endOfTurn(run)
  }
}

/** A core that does what the test says: what else than `Ready` a tick brings is the question here. */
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
    /** A snapshot is on its way into the engine: memory does not stand for the log. */
    isInstalling: false,
    written: () =>
      core.isInstalling ? null : { base: {}, membership: core.membershipAt(), entries: [], hardState: {} },
    proposals: 0,
    cuts: 0,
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
      // A compaction that gains nothing asks a second time, without a tail to keep.
      if (keepBytes > 0) core.cuts += 1
      return null
    },
  }
  return core
}

async function makeGroup(isRepairing = false, persist: (() => Promise<void>) | null = null) {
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
      makeStore: (callbacks) => freshStore(engine, {}, callbacks),
    },
    {
      clock,
      random: { u32: () => 1, next: () => 0.5 } as never,
      logger: recordingLogger([]),
      log: { append: (records: LogRecord[]) => logged.push(...records.map(({ kind }) => kind)) } as never,
      transport: {} as never,
      incarnation: 1,
      nextStream: () => 1,
      shortage: () => null,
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

test('a tick that changed nothing asks for no turn', async () => {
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

const ROTTEN = { path: 'log/1', offset: 0, lastSyncedIndex: null, isVoteLost: false, detail: 'rotten' }

test('any damage of a reopened log makes a replica write it again, also amid a repair', async () => {
  const cases = [
    { isRepairing: true, damage: ROTTEN, records: ['whole', 'damaged'] },
    { isRepairing: false, damage: ROTTEN, records: ['whole', 'repaired'] },
    { isRepairing: false, damage: null, records: [] },
  ]
  for (const { isRepairing, damage, records } of cases) {
    const { group, logged } = await makeGroup(isRepairing)
    group.resumeLog(damage)
    assert.deepEqual(logged, records, JSON.stringify({ isRepairing, damage }))
  }
})

test('a replica in doubt of which the reopened log has no record writes its doubt again, though it has no entry yet', async () => {
  const { group, core, logged } = await makeGroup(true)
  core.lastIndex = makeLogIndex(0)
  group.resumeLog(ROTTEN)
  assert.deepEqual(logged, ['whole', 'damaged'])
})

test('a log that waits for a snapshot to be written again is not called repaired meanwhile', async () => {
  const { group, core, clock, logged } = await makeGroup(true)
  core.isInstalling = true
  group.resumeLog(ROTTEN)
  core.isRepairing = false
  clock.endTurn()
  assert.deepEqual([...logged], [])
  core.isInstalling = false
  group.schedule()
  clock.endTurn()
  assert.deepEqual(logged, ['whole', 'damaged', 'repaired'])
})

test('proposals that were refused for the time of a transfer are proposed by the tick that ends it', async () => {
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

test('a tick after which another leads, or nobody, is told', async () => {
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

test('a log that is too long is cut when the pause after the last cut is over, though nothing happens', async () => {
  const { group, core, clock } = await makeGroup()
  const settled = () => new Promise((resolve) => setImmediate(resolve))
  core.logBytes = 2_000
  group.tick()
  clock.endTurn()
  await settled()
  assert.equal(core.cuts, 1)
  group.tick()
  clock.endTurn()
  await settled()
  assert.equal(core.cuts, 1)
  clock.monotonic += 1_000
  group.tick()
  clock.endTurn()
  await settled()
  assert.equal(core.cuts, 2)
})

test('a look at the state as it is costs no turn of the group and no round', async () => {
  const { group, clock } = await makeGroup()
  const answers: unknown[] = []
  group.peek(
    { kind: 'get', key: 'a' },
    { reply: (reply) => answers.push(reply), fail: ({ kind }) => assert.fail(kind) },
  )
  assert.equal(answers.length, 0, 'never inside the call')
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

test('an engine that never persists: writes wait, leadership is offered, and who is deposed tells them', async () => {
  const { group, core, clock } = await makeGroup(false, () => new Promise(() => undefined))
  core.logBytes = 3_000
  group.schedule()
  clock.endTurn()
  const told: string[] = []
  const responder = { reply: () => undefined, fail: ({ kind }: { kind: string }) => told.push(kind) }
  group.propose({ kind: 'count' }, 10, responder)
  clock.endTurn()
  assert.equal(core.proposals, 0)
  for (let count = 0; count < 102; count++) group.tick()
  clock.endTurn()
  assert.deepEqual([core.offeredTo, core.proposals, told], [[2], 0, []])
  core.role = 'follower'
  group.tick()
  clock.endTurn()
  assert.deepEqual(told, ['notLeader'])
})
