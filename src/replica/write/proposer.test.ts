import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fakeRaft } from '../../../test/support/fake-raft.ts'
import { createTinyMachine, type TinyCommand } from '../../../test/support/tiny-machine.ts'
import { makeReplicaId } from '../../base/ids.ts'
import { type LogPosition, makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import type { ProposeResult } from '../../raft/raft.ts'
import { type ProposerLimits } from '../common/group-options.ts'
import type { Responder } from '../common/outcome.ts'
import { decodePayload } from '../log/entry-payload.ts'
import { Proposer } from './proposer.ts'

const LIMITS: ProposerLimits = {
  entryCommandsMax: 3,
  entryBytesMax: 100,
  pendingCommandsMax: 10,
  pendingBytesMax: 1_000,
}
const machine = {
  ...createTinyMachine(),
  version: 2,
  minimumVersion: (command: TinyCommand): number =>
    command.kind === 'set' && command.key === 'newer' ? 2 : 1,
}

const NOOP_RESPONDER: Responder<string> = { reply: () => {}, fail: () => {} }

/** A proposer over a fake Raft log that accepts every proposal unless `refusal` is set. */
function makeWorld(limits = LIMITS) {
  const outcomes: string[] = []
  const world = {
    term: 1,
    lastIndex: 0,
    refusal: null as ProposeResult | null,
    wallMs: 1000,
    appliedTimeMs: 0,
    payloads: [] as Uint8Array[],
    outcomes,
    proposer: null as unknown as Proposer<TinyCommand, string>,
    add(name: string, bytes = 10): boolean {
      return world.proposer.add({ kind: 'set', key: name, value: '' }, bytes, responder(name))
    },
    /** Applies the entry at this position, and replies to its commands if it was proposed here. */
    apply(index: number, term: number): void {
      const local = world.proposer.takeLocal(at(index, term))
      if (local === null || local.payload.kind !== 'commands') return
      local.payload.commands.forEach((command, ordinal) => {
        local.onReply(ordinal, `did ${command.kind === 'set' ? command.key : '?'}`)
      })
    },
  }
  const responder = (name: string): Responder<string> => ({
    reply: (reply) => outcomes.push(`${name}: ${reply}`),
    fail: (failure) => outcomes.push(`${name}: ${failure.kind}`),
  })
  const raft = fakeRaft({
    get term() {
      return makeTerm(world.term)
    },
    propose(payload) {
      if (world.refusal !== null) return world.refusal
      world.payloads.push(payload)
      world.lastIndex += 1
      return { kind: 'accepted', position: at(world.lastIndex, world.term) }
    },
  })
  const clock = { wallMs: () => world.wallMs, monotonicMs: () => 0, setTimer: fail, endOfTurn: fail }
  let seed = 0
  world.proposer = new Proposer(
    raft,
    machine,
    { clock, random: { next: () => 0.5, u32: () => ++seed } },
    limits,
    () => ({ timeMs: world.appliedTimeMs, machineVersion: 1 }),
  )
  return world
}

function fail(): never {
  throw new Error('not expected')
}

function at(index: number, term: number): LogPosition {
  return { index: makeLogIndex(index), term: makeTerm(term) }
}

test('commands proposed together share one entry, and each gets its own reply', () => {
  const world = makeWorld()
  for (const name of ['a', 'b', 'c']) world.add(name)
  world.proposer.proposePending()
  assert.equal(world.payloads.length, 1)
  assert.equal(world.proposer.pendingCommands, 0)
  world.apply(1, 1)
  assert.deepEqual(world.outcomes, ['a: did a', 'b: did b', 'c: did c'])
  assert.equal(world.proposer.inflightEntries, 0)
})

test('entries are split by count and size, and an oversized command gets its own entry', () => {
  const world = makeWorld()
  const sizes: [string, number][] = [
    ['a', 10],
    ['b', 10],
    ['c', 10],
    ['d', 10],
    ['big', 500],
    ['e', 60],
    ['f', 60],
  ]
  for (const [name, bytes] of sizes) world.add(name, bytes)
  world.proposer.proposePending()
  const keys = world.payloads.map((payload) => {
    const decoded = decodePayload(machine, payload)
    return decoded.kind === 'commands'
      ? decoded.commands.map((command) => (command as { key: string }).key)
      : []
  })
  assert.deepEqual(keys, [['a', 'b', 'c'], ['d'], ['big'], ['e'], ['f']])
})

test('commands beyond the pending limit are rejected', () => {
  const world = makeWorld()
  world.refusal = { kind: 'refused', reason: 'uncommittedLimit' }
  for (let count = 0; count < 10; count++) assert.equal(world.add(`k${count}`), true)
  assert.equal(world.add('one too many'), false)
})

test('refused commands stay pending and are proposed later, in order', () => {
  const world = makeWorld()
  for (const name of ['a', 'b', 'c', 'd']) world.add(name)
  world.refusal = { kind: 'refused', reason: 'transferring' }
  world.proposer.proposePending()
  assert.equal(world.proposer.pendingCommands, 4)
  world.add('e')
  world.refusal = null
  world.proposer.proposePending()
  world.apply(1, 1)
  world.apply(2, 1)
  assert.deepEqual(
    world.outcomes,
    ['a', 'b', 'c', 'd', 'e'].map((name) => `${name}: did ${name}`),
  )
})

test('a proposal on a non-leader fails as notLeader', () => {
  const world = makeWorld()
  world.add('a')
  world.refusal = { kind: 'notLeader', leader: makeReplicaId(2) }
  world.proposer.proposePending()
  assert.deepEqual(world.outcomes, ['a: notLeader'])
})

test("a proposal replaced by another leader's entry fails as notCommitted", () => {
  const world = makeWorld()
  world.add('a')
  world.proposer.proposePending()
  world.apply(1, 2)
  assert.deepEqual(world.outcomes, ['a: notCommitted'])
})

test('an entry of a later term fails all proposals of earlier terms, even at higher indexes', () => {
  const world = makeWorld()
  for (const name of ['a', 'b', 'c']) {
    world.add(name)
    world.proposer.proposePending()
  }
  world.apply(1, 1)
  // The new leader's log ends at index 2 and is idle, so index 3 will not be applied for a long time.
  world.apply(2, 2)
  assert.deepEqual(world.outcomes, ['a: did a', 'b: notCommitted', 'c: notCommitted'])
})

test('after re-election with a shorter log, old proposals wait until their outcome is known', () => {
  const world = makeWorld()
  for (const name of ['old 1', 'old 2', 'old 3']) {
    world.add(name)
    world.proposer.proposePending()
  }
  world.term = 4
  world.lastIndex = 0
  for (const name of ['new 1', 'new 2']) {
    world.add(name)
    world.proposer.proposePending()
  }
  assert.deepEqual(world.outcomes, [])
  assert.equal(world.proposer.inflightEntries, 5)
  world.apply(1, 4)
  world.apply(2, 4)
  assert.deepEqual(world.outcomes, [
    'old 3: notCommitted',
    'old 2: notCommitted',
    'old 1: notCommitted',
    'new 1: did new 1',
    'new 2: did new 2',
  ])
  assert.equal(world.proposer.inflightEntries, 0)
})

test('a locally overwritten entry that another leader commits gets its replies (Raft, figure 8)', () => {
  const world = makeWorld()
  for (const name of ['old 1', 'old 2']) {
    world.add(name)
    world.proposer.proposePending()
  }
  world.term = 3
  world.lastIndex = 0
  world.add('new 1')
  world.proposer.proposePending()
  // A leader of term 5 still had the entries of term 1.
  world.apply(1, 1)
  world.apply(2, 1)
  world.apply(3, 5)
  assert.deepEqual(world.outcomes, ['new 1: notCommitted', 'old 1: did old 1', 'old 2: did old 2'])
})

test('entries from other proposers do not affect local proposals', () => {
  const world = makeWorld()
  world.lastIndex = 4
  world.add('a')
  world.proposer.proposePending()
  for (let index = 1; index <= 4; index++) world.apply(index, 1)
  assert.deepEqual(world.outcomes, [])
  world.apply(5, 1)
  assert.deepEqual(world.outcomes, ['a: did a'])
})

test('proposals covered by a snapshot fail as unknown, and later ones complete', () => {
  const world = makeWorld()
  for (const name of ['a', 'b', 'c']) {
    world.add(name)
    world.proposer.proposePending()
  }
  world.proposer.skipTo(makeLogIndex(2))
  assert.deepEqual(world.outcomes, ['a: unknown', 'b: unknown'])
  world.apply(3, 1)
  assert.deepEqual(world.outcomes.slice(2), ['c: did c'])
})

test('the remaining commands of an abandoned entry fail as unknown', () => {
  const world = makeWorld()
  for (const name of ['a', 'b', 'c']) world.add(name)
  world.proposer.proposePending()
  const local = world.proposer.takeLocal(at(1, 1))
  local?.onReply(0, 'done')
  local?.onAbandoned(1)
  assert.deepEqual(world.outcomes, ['a: done', 'b: unknown', 'c: unknown'])
})

test('stopping fails both pending and in-flight proposals', () => {
  const world = makeWorld({ ...LIMITS, entryCommandsMax: 1 })
  for (const name of ['a', 'b']) world.add(name)
  world.proposer.proposePending()
  world.term = 2
  world.lastIndex = 0
  world.add('c')
  world.proposer.proposePending()
  world.add('d')
  world.proposer.failPending({ kind: 'unhealthy', reason: 'stopping' })
  world.proposer.failInflight({ kind: 'unknown' })
  assert.deepEqual(world.outcomes.sort(), ['a: unknown', 'b: unknown', 'c: unknown', 'd: unhealthy'])
  assert.equal(world.proposer.inflightEntries, 0)
})

test('a version entry precedes the first command that needs it, and is proposed again each term until it is applied', () => {
  const world = makeWorld()
  const logged = (key: string): readonly string[] => {
    world.add(key)
    world.proposer.proposePending()
    return world.payloads.splice(0).map((payload) => decodePayload(machine, payload).kind)
  }
  assert.deepEqual(logged('older'), ['commands'])
  assert.deepEqual(logged('newer'), ['version', 'commands'])
  assert.deepEqual(logged('newer'), ['commands'])
  world.term += 2
  assert.deepEqual(logged('newer'), ['version', 'commands'])
})

test('timestamps never decrease, nor fall behind the applied time', () => {
  const world = makeWorld()
  const stamps = (): number[] => world.payloads.map((payload) => decodePayload(machine, payload).timeMs)
  world.proposer.proposeCheck()
  world.wallMs = 500
  world.proposer.proposeVersion(2)
  world.appliedTimeMs = 2000
  world.add('a')
  world.proposer.proposePending()
  world.wallMs = 3000
  world.proposer.proposeCheck()
  assert.deepEqual(stamps(), [1000, 1000, 2000, 3000])
})

test('a forwarded proposal is appended with a proposal mark, and only in the term that it was sent for', () => {
  const world = makeWorld()
  const add = (key: string, term: number, place: number) => {
    const from = { gateway: makeReplicaId(2), incarnation: 5, term, stream: term }
    assert.ok(world.proposer.addForeign({ kind: 'set', key, value: '' }, 10, from, place))
  }
  const refused: ProposeResult = { kind: 'refused', reason: 'transferring' }
  const appended = () => {
    world.proposer.proposePending()
    return world.payloads.splice(0).map((bytes) => {
      const payload = decodePayload(machine, bytes)
      assert.ok(payload.kind === 'commands')
      const keys = payload.commands.map((command) => (command.kind === 'set' ? command.key : null))
      return { keys, marks: payload.marks }
    })
  }
  const mark = { gateway: 2, incarnation: 5 }
  world.refusal = refused
  add('a', 1, 1)
  world.add('own')
  assert.deepEqual(appended(), [])
  world.refusal = null
  world.term = 2
  assert.deepEqual(appended(), [{ keys: ['own'], marks: [] }])
  world.refusal = refused
  add('b', 2, 7)
  add('c', 2, 8)
  assert.deepEqual(appended(), [])
  world.term = 3
  world.add('other')
  add('d', 3, 1)
  add('e', 3, 2)
  world.refusal = null
  assert.deepEqual(appended(), [
    {
      keys: ['other', 'd', 'e'],
      marks: [
        { ...mark, stream: 3, first: 1, ordinal: 1, count: 1 },
        { ...mark, stream: 3, first: 2, ordinal: 2, count: 1 },
      ],
    },
  ])
})

test('pending commands can be withdrawn, which frees their share of the byte limit', () => {
  const world = makeWorld({ ...LIMITS, pendingBytesMax: 30 })
  const { proposer } = world
  const [first, second]: readonly Responder<string>[] = [NOOP_RESPONDER, { ...NOOP_RESPONDER }]
  assert(first !== undefined && second !== undefined)
  proposer.add({ kind: 'set', key: 'a', value: '' }, 10, first)
  proposer.proposePending()
  proposer.add({ kind: 'set', key: 'b', value: '' }, 30, second)
  assert.equal(world.add('c'), false)
  assert.deepEqual(
    [proposer.withdraw(new Set([first, second])), proposer.withdraw(new Set([second]))],
    [new Set([second]), new Set()],
  )
  assert.equal(world.add('c', 30), true)
  proposer.proposePending()
  assert.equal(world.payloads.length, 2)
})

test('pending commands are limited in bytes, but a single command always fits', () => {
  const world = makeWorld({ ...LIMITS, pendingBytesMax: 100 })
  assert.ok(world.add('huge', 1_000))
  assert.ok(!world.add('more', 1))
  world.proposer.proposePending()
  assert.ok(world.add('a', 60))
  assert.ok(world.add('b', 40))
  assert.ok(!world.add('c', 1))
  world.proposer.failPending({ kind: 'overloaded' })
  assert.ok(world.add('d', 100))
})
