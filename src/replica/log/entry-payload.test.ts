import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { createTinyMachine, type TinyCommand } from '../../../test/support/tiny-machine.ts'
import { MalformedBytes } from '../../base/byte-reader.ts'
import { makeReplicaId } from '../../base/ids.ts'
import { commandSeed, decodePayload, type EntryPayload, encodePayload } from './entry-payload.ts'
import type { ProposalMarker } from './proposal-marker.ts'

const SEED = 20260103
const machine = createTinyMachine()
const COUNT: TinyCommand = { kind: 'count' }

const bytes = fc
  .array(fc.integer({ min: 0, max: 255 }), { maxLength: 20 })
  .map((codes) => String.fromCharCode(...codes))
const command: fc.Arbitrary<TinyCommand> = fc.record({
  kind: fc.constant('set' as const),
  key: bytes,
  value: bytes,
})
const timeMs = fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER })
const whole = fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER })
const run = fc.record({
  gap: fc.nat({ max: 2 }),
  count: fc.integer({ min: 1, max: 3 }),
  gateway: whole.map(makeReplicaId),
  incarnation: whole,
  stream: whole,
  first: whole,
})
/** Builds as many proposal markers as fit in an entry with this many commands. */
function markersIn(
  commands: number,
  runs: readonly (typeof run extends fc.Arbitrary<infer Run> ? Run : never)[],
) {
  const marks: ProposalMarker[] = []
  let end = 0
  for (const { gap, count, ...id } of runs) {
    if (end + gap + count > commands) break
    marks.push({ ...id, ordinal: end + gap, count })
    end += gap + count
  }
  return marks
}
const commands = fc
  .record({
    timeMs,
    seed: fc.integer({ min: 0, max: 0xffff_ffff }),
    memoryBytesMax: fc.option(whole, { nil: undefined }),
    commands: fc.array(command, { minLength: 1, maxLength: 8 }),
    runs: fc.array(run, { maxLength: 3 }),
  })
  .map(({ runs, ...rest }) => ({
    kind: 'commands' as const,
    ...rest,
    marks: markersIn(rest.commands.length, runs),
  }))
const payload: fc.Arbitrary<EntryPayload<TinyCommand>> = fc.oneof(
  { weight: 3, arbitrary: commands },
  fc.record({ kind: fc.constant('check' as const), timeMs }),
  fc.record({
    kind: fc.constant('version' as const),
    timeMs,
    machineVersion: fc.integer({ min: 1, max: 1000 }),
  }),
)

test('payloads round-trip through encoding', () => {
  fc.assert(
    fc.property(payload, (before) => {
      const after = decodePayload(machine, encodePayload(machine, before))
      if (before.kind !== 'commands') return assert.deepEqual(after, { ...before })
      assert(after.kind === 'commands')
      assert.deepEqual({ ...after, commands: [] }, { ...before, commands: [] })
      const reported = after.commands.map((one) => (one.kind === 'set' ? [one.key, one.value] : null))
      assert.deepEqual(
        reported,
        before.commands.map((one) => (one.kind === 'set' ? [one.key, one.value] : null)),
      )
    }),
    { seed: SEED },
  )
})

test('a truncated payload, or one with a trailing byte, is rejected', () => {
  fc.assert(
    fc.property(payload, (before) => {
      const whole = encodePayload(machine, before)
      for (let length = 0; length < whole.length; length++) {
        assert.throws(() => decodePayload(machine, whole.subarray(0, length)), MalformedBytes)
      }
      assert.throws(() => decodePayload(machine, Uint8Array.of(...whole, 0)), MalformedBytes)
    }),
    { seed: SEED, numRuns: 50 },
  )
})

test('unknown kinds and impossible counts are rejected', () => {
  const check = Uint8Array.from(encodePayload(machine, { kind: 'check', timeMs: 5 }))
  assert.throws(
    () => decodePayload(machine, Uint8Array.of(9, ...check.subarray(1))),
    /unknown payload kind 9/,
  )
  const commands = [
    ...encodePayload(machine, {
      kind: 'commands',
      timeMs: 5,
      seed: 1,
      commands: [{ kind: 'count' }],
      marks: [],
    }),
  ]
  const huge = [...commands.slice(0, 13), 0xff, 0xff, 0xff, 0x7f, ...commands.slice(14)]
  assert.throws(() => decodePayload(machine, Uint8Array.from(huge)), /commands in \d+ bytes/)
})

test('empty and out-of-range proposal markers are rejected', () => {
  const mark = { gateway: makeReplicaId(3), incarnation: 4, stream: 5, first: 6, ordinal: 1, count: 1 }
  const two = { kind: 'commands' as const, timeMs: 5, seed: 1, commands: [COUNT, COUNT], marks: [mark] }
  const good = encodePayload(machine, two)
  // The number of runs, then gap, length, gateway, incarnation, stream and first: one byte each.
  assert.deepEqual([...good.subarray(13, 21)], [2, 1, 1, 1, 3, 4, 5, 6])
  const corrupt = (at: number, value: number) => {
    const bad = Uint8Array.from(good)
    bad[at] = value
    return () => decodePayload(machine, bad)
  }
  assert.throws(corrupt(14, 0), /0 marks for 2 commands/)
  assert.throws(corrupt(14, 3), /3 marks for 2 commands/)
  assert.throws(corrupt(15, 2), /a mark of 1 commands from 2 on, of 2/)
  assert.throws(corrupt(16, 0), /a mark of 0 commands/)
  assert.throws(corrupt(16, 2), /a mark of 2 commands/)
  assert.throws(corrupt(20, 0), MalformedBytes)
})

test('the byte layout matches the format documentation: kind, time, seed, count, commands', () => {
  const bytes = encodePayload(machine, {
    kind: 'commands',
    timeMs: 0x0102_0304_0506,
    seed: 0x0a0b_0c0d,
    commands: [{ kind: 'count' }],
    marks: [],
  })
  assert.equal(
    Buffer.from(bytes).subarray(0, 14).toString('hex'),
    '01060504030201' + '0000' + '0d0c0b0a' + '01',
  )
})

test('a memory limit follows the seed', () => {
  const limited = {
    kind: 'commands',
    timeMs: 1,
    seed: 2,
    memoryBytesMax: 300,
    commands: [COUNT],
    marks: [],
  } as const
  assert.equal(
    Buffer.from(encodePayload(machine, limited)).toString('hex', 0, 16),
    '05010000000000000002000000ac0201',
  )
})

test('the seeds of consecutive commands are uncorrelated', () => {
  const seeds = new Set<number>()
  let bits = 0
  for (let ordinal = 0; ordinal < 1000; ordinal++) {
    const seed = commandSeed(7, ordinal)
    assert(Number.isInteger(seed) && seed >= 0 && seed <= 0xffff_ffff)
    seeds.add(seed)
    let differing = seed ^ commandSeed(7, ordinal + 1)
    while (differing !== 0) {
      bits += differing & 1
      differing >>>= 1
    }
  }
  assert.equal(seeds.size, 1000)
  assert(bits / 1000 > 8 && bits / 1000 < 24, `${bits / 1000} of 32 bits change`)
})
