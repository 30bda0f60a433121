/**
 * Slot ranges move between two groups while clients use both. Together the groups must answer as a single
 * group would.
 */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import fc from 'fast-check'
import {
  createKvClient,
  type KvClient,
  showReply,
  TEST_START_MS,
} from '../../../../test/support/kv-client.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { makeGroupId, SLOT_COUNT } from '../../../base/ids.ts'
import type { Found } from '../../../base/machine.ts'
import type { DedupTag } from '../command.ts'
import { databasesAt } from '../keyspace/databases.ts'
import { companionRangesOfSlots, dataRangesOfSlots } from '../record-keys.ts'
import { isError, type Reply } from '../reply.ts'
import { slotOf } from '../slot.ts'
import { isOutOfScope, OF_SLOTS, peerOfRefusal } from './out-of-scope.ts'
import type { RecoverGroup } from './recover-group.ts'
import { scopeOf, servedSlots } from './scope.ts'
import { Refusal, type SlotCommand } from './slot-command.ts'

const [SOURCE, TARGET] = [1, 2].map(makeGroupId) as [never, never]
const HALF = SLOT_COUNT / 2
const LAST = SLOT_COUNT - 1
/** Each group's initial slots. */
const INITIAL_SLOTS = { source: [[0, HALF - 1]], target: [[HALF, LAST]] } as const

type Groups = { readonly source: KvClient; readonly target: KvClient }

function makeGroups(isCold = false): Groups {
  return { source: createKvClient({ isCold }), target: createKvClient({ isCold }) }
}

function take({ host, timeMs }: KvClient, command: SlotCommand | RecoverGroup): Reply {
  const context = { timeMs: Math.max(timeMs, host.timeMs), seed: 1, machineVersion: 1, scope: host.scope }
  return host.execute(command, context).reply
}

function hashesOf({ host }: KvClient, first: number, last: number): ByteString {
  return host.hashes(first, last + 1)
}

/** The steps of one move, as the source's leader drives them. `epoch` increases with each leader. */
class Move {
  readonly #groups: Groups
  readonly number: number
  readonly first: number
  readonly last: number
  #sequence = 0

  constructor(groups: Groups, number: number, first: number, last: number) {
    this.#groups = groups
    this.number = number
    this.first = first
    this.last = last
  }

  begin(): readonly Reply[] {
    const { number: move, first, last } = this
    const { source, target } = this.#groups
    const received = take(target, {
      kind: 'receiveSlots',
      move,
      first,
      last,
      peer: SOURCE,
      founded: INITIAL_SLOTS.target,
    })
    if (received !== 'ok') return [received]
    const sent = take(source, {
      kind: 'sendSlots',
      move,
      first,
      last,
      peer: TARGET,
      founded: INITIAL_SLOTS.source,
    })
    return [received, sent]
  }

  compare(epoch: number): Reply {
    this.#sequence = 0
    const hashes = hashesOf(this.#groups.source, this.first, this.last)
    return take(this.#groups.target, { kind: 'compareSlots', move: this.number, epoch, hashes })
  }

  /** Copies all the source's records, in pages of `pageRecords`. */
  copy(epoch: number, pageRecords = 3): void {
    const [first, last] = [this.first, this.last]
    for (const { from, to } of [
      ...dataRangesOfSlots(first, last, 1, databasesAt(3)),
      ...companionRangesOfSlots(first, last, 1),
    ]) {
      const records = this.#groups.source.host.records().filter(({ key }) => key >= from && key < to)
      let begin = from
      do {
        const page = records.splice(0, pageRecords)
        const end = records.length === 0 ? to : `${page.at(-1)?.key}\x00`
        this.import(epoch, { from: begin, to: end }, page)
        begin = end
      } while (records.length > 0)
    }
  }

  import(
    epoch: number,
    bounds: { from: ByteString; to: ByteString } | null,
    records: readonly Found[],
  ): void {
    this.#sequence += 1
    const command = {
      kind: 'importRecords',
      move: this.number,
      epoch,
      sequence: this.#sequence,
      bounds,
      records,
    } as const
    let reply = take(this.#groups.target, command)
    while (reply === Refusal.again) reply = take(this.#groups.target, command)
    assert.equal(reply, 'ok')
  }

  freeze(): Reply {
    return take(this.#groups.source, { kind: 'freezeSlots', move: this.number })
  }

  takeOver(epoch: number): Reply {
    const { source, target } = this.#groups
    const hashes = hashesOf(source, this.first, this.last)
    const revision = 1_000_000
    const { timeMs } = source.host
    return take(target, { kind: 'takeOverSlots', move: this.number, epoch, hashes, timeMs, revision })
  }

  release(...counts: number[]): Reply {
    return take(this.#groups.source, { kind: 'releaseSlots', move: this.number, counts })
  }

  /** Runs once the control group knows that this move and all earlier ones are over. */
  forget(): void {
    const { source, target } = this.#groups
    for (const group of [source, target])
      assert.equal(take(group, { kind: 'forgetMoves', move: this.number + 1 }), 'ok')
  }

  finish(epoch: number): void {
    assert.deepEqual(this.freeze(), 'frozen')
    this.copy(epoch)
    const taken = this.takeOver(epoch) as readonly [string, ...number[]]
    const [outcome, ...counts] = taken
    assert.equal(outcome, 'taken')
    assert.equal(this.release(...counts), 'leaving')
    this.forget()
  }
}

function clear(client: KvClient): void {
  while (client.maintain({ kind: 'clearSlots', limit: 5 }) !== 0);
}

function run(groups: Groups, number: number, first: number, last: number): void {
  const move = new Move(groups, number, first, last)
  assert.deepEqual(move.begin(), ['ok', 'sending'])
  move.compare(1)
  move.copy(1)
  move.finish(1)
  clear(groups.source)
}

const KEY = 'foo'
const SLOT = slotOf(KEY)
const OTHER = 'bar'
assert(slotOf(OTHER) < HALF && SLOT >= HALF)

describe('a moving slot range', () => {
  for (const isCold of [false, true]) {
    test(`moves all its records to the target, records ${isCold ? 'fetched on demand' : 'in memory'}`, () => {
      const groups = makeGroups(isCold)
      const { source, target } = groups
      const untouched = createKvClient({ isCold })
      const fill = (client: KvClient): void => {
        client.call('set', OTHER, 'v')
        client.call('set', `{${OTHER}}:expires`, 'v', 'px', '5000')
        client.call('hset', `{${OTHER}}:hash`, 'f', '1', 'g', '2')
        client.call('hset', `{${OTHER}}:replaced`, 'f', '1'.repeat(5_000))
        client.call('set', `{${OTHER}}:replaced`, 'now a string')
        client.call('holdfast.watch', `{${OTHER}}:watched`)
      }
      fill(source)
      fill(untouched)
      const slot = slotOf(OTHER)
      run(groups, 1, slot, slot)
      assert.deepEqual(hashesOf(target, slot, slot), hashesOf(untouched, slot, slot))
      assert.equal(source.host.records().filter(({ key }) => !key.startsWith('\x00')).length, 0)
      assert.equal(source.maintain({ kind: 'clearSlots', limit: 5 }), 0)
      assert.equal(servedSlots(scopeOf(source.host.scope) ?? assert.fail()), formatWithout(slot))
      assert.equal(target.call('get', OTHER), 'v')
      assert.equal(target.call('hlen', `{${OTHER}}:hash`), 2)
      const all = servedSlots(scopeOf(target.host.scope) ?? assert.fail())
      assert.equal(target.call(OF_SLOTS, all, 'dbsize'), 4)
      target.timeMs += 6000
      assert.equal(target.maintain({ kind: 'expireDue', limit: 10 }), 1)
      assert.ok(Number(target.maintain({ kind: 'collectGarbage', limit: 10 })) > 0)
    })
  }

  test('is served by at most one group at a time, and the other group redirects to it', () => {
    const groups = makeGroups()
    const { source, target } = groups
    const slot = slotOf(OTHER)
    const answers = (): readonly [Reply, Reply] => [source.call('incr', OTHER), target.call('incr', OTHER)]
    const expect = (first: number | 'refused', second: number | 'refused'): void => {
      const shown = answers().map((reply) => {
        if (typeof reply === 'number') return reply
        assert(isOutOfScope(reply))
        return 'refused'
      })
      assert.deepEqual(shown, [first, second])
    }
    const move = new Move(groups, 1, slot, slot)
    move.begin()
    expect(1, 'refused')
    move.compare(1)
    move.copy(1)
    expect(2, 'refused')
    move.freeze()
    expect('refused', 'refused')
    assert.deepEqual(move.takeOver(1), ['differs', `${slot}-${slot}`], 'the last change has not been copied')
    move.copy(1)
    assert.deepEqual(move.takeOver(1), ['taken', 1])
    expect('refused', 3)
    const refusal = source.call('get', OTHER)
    assert(isOutOfScope(refusal))
    assert.equal(peerOfRefusal(refusal), TARGET)
    move.release(1)
    expect('refused', 4)
  })

  test('keeps its deduplication sessions, so the target does not repeat a command', () => {
    const groups = makeGroups()
    const tag: DedupTag = {
      id: 's'.repeat(16),
      startedMs: TEST_START_MS,
      sequence: 1,
      lowestUnacknowledged: 1,
    }
    assert.equal(groups.source.log(['incr', OTHER], tag), 1)
    const slot = slotOf(OTHER)
    run(groups, 1, slot, slot)
    assert.equal(groups.target.log(['incr', OTHER], tag), 1)
    assert.equal(groups.target.call('get', OTHER), '1')
    assert.equal(groups.target.log(['incr', OTHER], { ...tag, sequence: 2 }), 2)
    const records = groups.source.host.records().filter(({ key }) => /^\x00[srt]/.test(key))
    assert.deepEqual(records, [])
  })

  test('keeps its logical time and revisions, so expiry and watches stay correct', () => {
    const groups = makeGroups()
    const { source, target } = groups
    source.timeMs += 100_000
    source.call('set', OTHER, 'v', 'px', '10')
    source.timeMs += 10
    assert.equal(source.call('get', OTHER), null)
    source.log(['ping-nobody-knows'])
    const slot = slotOf(OTHER)
    run(groups, 1, slot, slot)
    assert.equal(target.timeMs, TEST_START_MS, 'the clock of the target leader is behind')
    assert.equal(target.log(['get', OTHER]), null)
    const [revision] = target.call('holdfast.revisions', OTHER) as readonly [number]
    target.call('set', OTHER, 'again')
    assert.ok(
      (target.call('holdfast.revisions', OTHER) as readonly [number])[0] > Math.max(revision, 1_000_000),
    )
  })
})

describe('the leader that coordinates a move', () => {
  test('can restart after many deletes, leaving no stale records and correct key counts', () => {
    const groups = makeGroups()
    const { source, target } = groups
    const slot = slotOf(OTHER)
    const key = (at: number): string => `{${OTHER}}${at}`
    const move = new Move(groups, 1, slot, slot)
    for (let at = 0; at < 2_000; at++) source.call('set', key(at), 'v', 'px', '100000')
    move.begin()
    move.compare(1)
    move.copy(1, 512)
    for (let at = 0; at < 2_000; at += 2) source.call('del', key(at))
    for (let at = 1; at < 2_000; at += 2) source.call('pexpire', key(at), '200000')
    move.compare(2)
    move.copy(2, 512)
    move.freeze()
    assert.deepEqual((move.takeOver(2) as Reply[]).slice(0, 3), ['taken', 1_000, 1_000], 'keys and expiries')
    assert.equal(move.release(1_000), 'leaving')
    target.timeMs += 300_000
    while (target.maintain({ kind: 'expireDue', limit: 100 }) !== 0);
    assert.deepEqual(
      target.host.records().filter(({ key: record }) => /^[dx]/.test(record)),
      [],
      'no expiry index record is orphaned',
    )
  })

  test('can repeat every step and gets the same replies', () => {
    const groups = makeGroups()
    groups.source.call('set', OTHER, 'v')
    const slot = slotOf(OTHER)
    const move = new Move(groups, 7, slot, slot)
    for (let time = 0; time < 2; time++) assert.deepEqual(move.begin(), ['ok', 'sending'])
    for (let time = 0; time < 2; time++) assert.deepEqual(move.compare(1), ['differs', `${slot}-${slot}`])
    move.copy(1)
    for (let time = 0; time < 2; time++) assert.equal(move.freeze(), 'frozen')
    for (let time = 0; time < 2; time++) assert.deepEqual(move.takeOver(1), ['taken', 1])
    for (let time = 0; time < 2; time++) assert.equal(move.release(1), 'leaving')
    while (groups.source.maintain({ kind: 'clearSlots', limit: 100 }) !== 0);
    assert.deepEqual(move.begin(), ['ok', 'gone'])
  })

  test('is rejected once another leader has begun a later epoch', () => {
    const groups = makeGroups()
    groups.source.call('set', OTHER, 'old')
    const slot = slotOf(OTHER)
    const move = new Move(groups, 1, slot, slot)
    move.begin()
    move.compare(5)
    move.copy(5)
    assert.deepEqual(move.compare(6), ['differs', ''], 'the records already imported are kept')
    assert.equal(move.compare(5), Refusal.wrongEpoch)
    const late = { kind: 'importRecords', move: 1, epoch: 5, sequence: 1, bounds: null, records: [] } as const
    assert.equal(take(groups.target, late), Refusal.wrongEpoch)
    assert.equal(
      take(groups.target, { ...late, epoch: 6, sequence: 2 }),
      Refusal.wrongEpoch,
      'a sequence number was skipped',
    )
  })

  test('can abort only before the takeover, and the abort is permanent', () => {
    const groups = makeGroups()
    const { source, target } = groups
    source.call('set', OTHER, 'v')
    const slot = slotOf(OTHER)
    const given = new Move(groups, 1, slot, slot)
    given.begin()
    given.compare(1)
    given.copy(1)
    given.freeze()
    for (const group of [target, source]) assert.equal(take(group, { kind: 'abandonSlots', move: 1 }), 'ok')
    assert.equal(source.call('get', OTHER), 'v')
    assert.equal(given.takeOver(1), Refusal.wrongState)
    assert.deepEqual(given.begin(), [Refusal.wrongState], 'a stalled driver cannot restart it')
    clear(target)
    run(groups, 2, slot, slot)
    assert.equal(
      take(target, { kind: 'abandonSlots', move: 2 }),
      'ok',
      'a forgotten move has nothing to abort',
    )
    assert.deepEqual(new Move(groups, 1, slot, slot).begin(), [Refusal.wrongState])
  })

  test('cannot restart a finished move with a delayed request', () => {
    const groups = makeGroups()
    const { source, target } = groups
    const slot = slotOf(OTHER)
    const late = { move: 5, first: slot, last: slot }
    const send = (): Reply =>
      take(source, { kind: 'sendSlots', ...late, peer: TARGET, founded: INITIAL_SLOTS.source })
    const receive = (): Reply =>
      take(target, { kind: 'receiveSlots', ...late, peer: SOURCE, founded: INITIAL_SLOTS.target })
    for (const group of [target, source]) assert.equal(take(group, { kind: 'abandonSlots', move: 5 }), 'ok')
    for (const floor of [3, 6]) {
      for (const group of [target, source])
        assert.equal(take(group, { kind: 'forgetMoves', move: floor }), 'ok')
      assert.deepEqual([receive(), send()], [Refusal.wrongState, Refusal.wrongState])
    }
    run(groups, 7, slot, slot)
  })
})

describe('a group that is recovered from quorum loss', () => {
  const recover = (client: KvClient, change: Partial<RecoverGroup> = {}): Reply =>
    take(client, { kind: 'recoverGroup', revision: 0, disowned: [], founded: [], ...change })

  test('takes over no slots until the source has compared them again', () => {
    const groups = makeGroups(true)
    groups.source.call('set', OTHER, 'v')
    const move = new Move(groups, 1, slotOf(OTHER), slotOf(OTHER))
    move.begin()
    move.compare(5)
    move.copy(5)
    move.freeze()
    assert.equal(recover(groups.target), 'ok')
    assert.equal(move.takeOver(5), Refusal.wrongEpoch)
    move.compare(5)
    move.finish(5)
    assert.equal(groups.target.call('get', OTHER), 'v')
  })

  test('redirects the slots that it disowns, and counts their keys until it has deleted them', () => {
    const { source } = makeGroups(true)
    for (let at = 0; at < 12; at++) source.call('set', `{${OTHER}}${at}`, 'v')
    source.call('set', 'b', 'kept')
    const [first, last] = [slotOf(OTHER), slotOf(OTHER)]
    recover(source, { disowned: [{ first, last, peer: TARGET }], founded: INITIAL_SLOTS.source })
    assert(isOutOfScope(source.call('get', `{${OTHER}}0`)))
    clear(source)
    assert.equal(source.call(OF_SLOTS, formatWithout(first), 'dbsize'), 1)
  })
})

describe('FLUSHALL', () => {
  test('on the target restarts the copy, without resurrecting or losing keys', () => {
    const groups = makeGroups()
    const { source, target } = groups
    source.call('set', OTHER, 'v')
    target.call('set', KEY, 'v')
    const slot = slotOf(OTHER)
    const move = new Move(groups, 1, slot, slot)
    move.begin()
    move.compare(1)
    move.copy(1)
    const served = servedSlots(scopeOf(target.host.scope) ?? assert.fail())
    assert.equal(showReply(target.call(OF_SLOTS, served, 'flushall')), 'OK')
    assert.equal(target.call(OF_SLOTS, served, 'dbsize'), 0)
    assert.equal(move.freeze(), 'frozen')
    assert.equal(move.takeOver(1), Refusal.wrongEpoch)
    move.compare(2)
    move.copy(2)
    assert.deepEqual(move.takeOver(2), ['taken', 1])
  })

  test('is refused while any slot is frozen, even if it covers only other slots', () => {
    const groups = makeGroups()
    const { source } = groups
    source.call('set', OTHER, 'v')
    const slot = slotOf(OTHER)
    const move = new Move(groups, 1, slot, slot)
    move.begin()
    move.compare(1)
    move.copy(1)
    move.freeze()
    assert(isOutOfScope(source.call(OF_SLOTS, formatWithout(slot), 'flushall')))
    assert.deepEqual(move.takeOver(1), ['taken', 1])
    assert.equal(move.release(1), 'leaving')
    assert.equal(showReply(source.call(OF_SLOTS, formatWithout(slot), 'flushall')), 'OK')
  })

  test('and other whole-keyspace commands are refused unless they specify exactly the served slots', () => {
    const { source, target } = makeGroups()
    const slot = slotOf(OTHER)
    new Move({ source, target }, 1, slot, slot).begin()
    for (const name of ['flushall', 'dbsize', 'randomkey']) assert(isOutOfScope(target.call(name)), name)
    assert(isOutOfScope(target.call('keys', '*')))
    assert(isOutOfScope(target.call(OF_SLOTS, `0-${LAST}`, 'dbsize')))
    assert(!isError(target.call(OF_SLOTS, `${HALF}-${LAST}`, 'dbsize')))
    assert(isOutOfScope(target.call('holdfast.scan', '0', '5')))
    assert(!isError(target.call('holdfast.scan', String(HALF * 2 ** 32), String(SLOT_COUNT))))
  })
})

test('two groups match a single group under random commands while slots move back and forth', () => {
  const slots = [slotOf('{a}'), slotOf('{b}'), slotOf(OTHER)].map(Number)
  const keys = ['{a}1', '{a}2', '{b}1', '{b}2', OTHER]
  const call = fc.oneof(
    fc.record({
      kind: fc.constant('set' as const),
      key: fc.constantFrom(...keys),
      ttl: fc.constantFrom(0, 5),
    }),
    fc.record({ kind: fc.constant('hash' as const), key: fc.constantFrom(...keys), field: fc.nat(5) }),
    fc.record({ kind: fc.constant('del' as const), key: fc.constantFrom(...keys) }),
    fc.record({ kind: fc.constant('move' as const), slot: fc.constantFrom(...slots), during: fc.nat(3) }),
    fc.record({ kind: fc.constant('maintain' as const) }),
    fc.record({ kind: fc.constant('wait' as const) }),
  )
  const property = fc.property(fc.array(call, { maxLength: 40 }), (calls) => {
    const groups = [createKvClient(), createKvClient()] as const
    const truth = createKvClient()
    const owners = new Map(slots.map((slot) => [slot, slot < HALF ? 0 : 1]))
    let moves = 0
    for (const step of calls) {
      for (const client of [...groups, truth]) if (step.kind === 'wait') client.timeMs += 4
      if (step.kind === 'maintain') {
        for (const client of [...groups, truth]) client.maintain({ kind: 'expireDue', limit: 10 })
        for (const client of [...groups, truth]) client.maintain({ kind: 'collectGarbage', limit: 10 })
      }
      if (step.kind === 'move') {
        const from = owners.get(step.slot) as 0 | 1
        moves += 1
        runBetween(groups[from], groups[1 - from] as KvClient, from, moves, step.slot)
        owners.set(step.slot, 1 - from)
      }
      if (!('key' in step)) continue
      const args =
        step.kind === 'set'
          ? ['set', step.key, 'v', ...(step.ttl > 0 ? ['px', String(step.ttl)] : [])]
          : step.kind === 'hash'
            ? ['hset', step.key, `f${step.field}`, 'v']
            : ['del', step.key]
      const owner = groups[owners.get(Number(slotOf(step.key))) as 0 | 1]
      assert.equal(showReply(owner.log(args)), showReply(truth.log(args)), args.join(' '))
    }
    for (const key of keys) {
      const owner = groups[owners.get(Number(slotOf(key))) as 0 | 1]
      for (const name of ['get', 'hgetall', 'pttl'])
        assert.equal(showReply(owner.log([name, key])), showReply(truth.log([name, key])), `${name} ${key}`)
    }
    const count = (client: KvClient): number => {
      const scope = scopeOf(client.host.scope)
      const args = scope === null ? ['dbsize'] : [OF_SLOTS, servedSlots(scope), 'dbsize']
      return client.log(args) as number
    }
    assert.equal(count(groups[0]) + count(groups[1]), count(truth))
  })
  fc.assert(property, { seed: 20261217, numRuns: 300 })
})

function runBetween(source: KvClient, target: KvClient, from: 0 | 1, number: number, slot: number): void {
  const founded = [INITIAL_SLOTS.source, INITIAL_SLOTS.target]
  const move = new Move({ source, target }, number, slot, slot)
  const range = { move: number, first: slot, last: slot }
  const peers = from === 0 ? ([SOURCE, TARGET] as const) : ([TARGET, SOURCE] as const)
  clear(target)
  assert.equal(
    take(target, { kind: 'receiveSlots', ...range, peer: peers[0], founded: founded[1 - from] as never }),
    'ok',
  )
  assert.equal(
    take(source, { kind: 'sendSlots', ...range, peer: peers[1], founded: founded[from] as never }),
    'sending',
  )
  move.compare(1)
  move.copy(1, 2)
  move.finish(1)
}

/** The source's slots, except one. */
function formatWithout(slot: number): string {
  return `0-${slot - 1},${slot + 1}-${HALF - 1}`
}

test('the source keeps the records of frozen slots until it releases them', () => {
  const groups = makeGroups()
  groups.source.call('set', 'bar', 'value')
  const slot = slotOf('bar')
  const before = hashesOf(groups.source, slot, slot)
  const move = new Move(groups, 1, slot, slot)
  move.begin()
  move.freeze()
  clear(groups.source)
  assert.equal(hashesOf(groups.source, slot, slot), before, 'records were deleted before the takeover')
})

test('the target deletes hash fields that expire after the move', () => {
  const groups = makeGroups()
  const { source, target } = groups
  const pairs = Array.from({ length: 200 }, (_, at) => [`f${at}`, 'v']).flat()
  source.call('hset', 'b', 'kept', 'v')
  source.call('hsetex', 'b', 'PX', '10', 'FIELDS', '200', ...pairs)
  const move = new Move(groups, 1, slotOf('b'), slotOf('b'))
  move.begin()
  move.compare(1)
  move.finish(1)
  clear(source)
  const dataRecords = ({ host }: KvClient) => host.records().filter(({ key }) => !key.startsWith('\0'))
  assert.deepEqual([dataRecords(source), target.call('hlen', 'b')], [[], 201])
  target.timeMs += 10
  target.maintain({ kind: 'expireDue', limit: 200 })
  assert.equal(dataRecords(target).length, 2, 'the key record and one member')
})
