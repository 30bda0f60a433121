import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ByteString } from '../../base/bytes.ts'
import type { Done, Machine, MachineView, Need } from '../../base/machine.ts'
import type { StateStore } from '../state/state-store.ts'
import type { ExecutionView } from './execution.ts'
import { AHEAD_KEYS_MIN, keysAhead, LookAhead, nextKeysMax, type Upcoming } from './look-ahead.ts'

/** A command reads one key, then writes another. */
type Copy = { readonly from: ByteString; readonly to: ByteString }

const executed: Copy[] = []
const machine = {
  execute(view: MachineView, command: Copy): Done<string> | Need {
    executed.push(command)
    const value = view.get(command.from)
    if (value === undefined) return { kind: 'need', keys: [command.from], ranges: [] }
    return { kind: 'done', reply: '', writes: [{ partition: 0, key: command.to, value }], clearsData: false }
  },
} as unknown as Machine<Copy, string>

function lookAhead(
  known: ReadonlySet<ByteString>,
  commands: readonly Copy[],
  keysMax = AHEAD_KEYS_MIN,
  complete = new Set<number>(),
): readonly ByteString[] {
  const view = { fetched: null, get: (key: ByteString) => (known.has(key) ? 'v' : undefined) }
  const store = {
    applied: { machineVersion: 1 },
    unknownOldValues: (writes: readonly { readonly key: ByteString }[]) =>
      writes.map(({ key }) => key).filter((key) => !known.has(key)),
  }
  // Two entries. The first command of the first entry is waiting for data.
  const upcoming: Upcoming<Copy>[] = [
    {
      index: 1,
      payload: { commands: [{ from: '-', to: '-' }, ...commands.slice(0, 2)], seed: 1, timeMs: 1 },
      from: 1,
    },
    { index: 2, payload: { commands: commands.slice(2), seed: 1, timeMs: 1 }, from: 0 },
  ]
  executed.length = 0
  const ahead = keysAhead(
    machine,
    store as unknown as StateStore,
    view as unknown as ExecutionView,
    upcoming,
    complete,
    keysMax,
  )
  return [...ahead]
}

test('returns the keys that commands read, then the keys that they overwrite', () => {
  const commands = [
    { from: 'a', to: 'b' },
    { from: 'k', to: 'c' },
    { from: 'a', to: 'd' },
    { from: 'k', to: 'k' },
  ]
  assert.deepEqual(lookAhead(new Set(['k']), commands), ['a', 'c'])
})

test('executes a bounded number of commands', () => {
  const commands = Array.from({ length: 1_000 }, (_value, at) => ({ from: `k${at % 3}`, to: 'x' }))
  assert.deepEqual(lookAhead(new Set(), commands), ['k0', 'k1', 'k2'])
  assert.equal(executed.length, 256)
})

test('the key limit shrinks for large values and grows for small ones', () => {
  const commands = Array.from({ length: 100 }, (_value, at) => ({ from: `k${at}`, to: 'x' }))
  assert.equal(lookAhead(new Set(), commands, 5).length, 5)
  let keysMax = AHEAD_KEYS_MIN
  for (let ioBatch = 0; ioBatch < 20; ioBatch++) keysMax = nextKeysMax(keysMax, 1_000)
  assert.equal(keysMax, 512)
  for (let ioBatch = 0; ioBatch < 20; ioBatch++) keysMax = nextKeysMax(keysMax, 100_000_000)
  assert.equal(keysMax, 1)
  assert.equal(nextKeysMax(keysMax, 0), 2)
})

test('a command that needed no data is skipped by the next look-ahead', () => {
  const commands = [
    { from: 'k', to: 'k' },
    { from: 'a', to: 'k' },
    { from: 'k', to: 'b' },
  ]
  const complete = new Set<number>()
  assert.deepEqual(lookAhead(new Set(['k']), commands, AHEAD_KEYS_MIN, complete), ['a', 'b'])
  assert.deepEqual(lookAhead(new Set(['k']), commands, AHEAD_KEYS_MIN, complete), ['a', 'b'])
  assert.deepEqual(executed, commands.slice(1))
})

type Miss = { readonly needed?: readonly ByteString[]; readonly upcoming?: number; readonly bytes?: number }

/** The key limit of each fetch. Fetch i prefetches the keys `i:0`, `i:1` and so on, up to `upcoming` of them. */
function limitsOf(...misses: readonly Miss[]): number[] {
  const planner = new LookAhead()
  const limits: number[] = []
  for (const [number, { needed = ['new'], upcoming = 1_000, bytes = 0 }] of misses.entries()) {
    const fetch = planner.plan(needed, (_complete, keysMax) => {
      limits.push(keysMax)
      return new Set(Array.from({ length: Math.min(upcoming, keysMax) }, (_, at) => `${number}:${at}`))
    })
    planner.onFetched(fetch, bytes)
  }
  return limits
}

test('a miss on a key of any recent prefetch lowers the key limit', () => {
  assert.deepEqual(limitsOf({}, {}, {}, { needed: ['0:0'] }), [8, 16, 32, 16])
})

test('the key limit stays low while prefetches are wasted, and then recovers', () => {
  const wasted = ['0:0', '1:0', '2:0'].map((key) => ({ needed: [key] }))
  assert.deepEqual(limitsOf({}, ...wasted, {}, {}), [8, 4, 1, 1, 1, 2])
})

test('a fetch that does not reach the key limit can only lower it', () => {
  assert.deepEqual(limitsOf({ upcoming: 7 }, { upcoming: 7, bytes: 100_000_000 }, {}), [8, 8, 2])
})

test('a fetch for a range does not raise the key limit', () => {
  assert.deepEqual(limitsOf({ needed: [] }, {}), [8, 8])
})
