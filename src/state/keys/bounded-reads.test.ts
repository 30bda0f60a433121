/**
 * Replicas differ in what is cached, what is flushed, and where the engine truncates its results. Random commands run on a
 * replica where these vary and on a plain one, with limits so low that they are hit constantly. Replies and state must be
 * equal, and every command must terminate.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { createSimRandom, type SimRandom } from '../../../sim/world/random.ts'
import { createMachineHost } from '../../../test/support/machine-host.ts'
import { emptyStore } from '../../../test/support/replica-helpers.ts'
import { StateHash } from '../../base/hash64.ts'
import { makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import type { Machine } from '../../base/machine.ts'
import { ExecutionView } from '../../replica/apply/execution.ts'
import type { StateStore } from '../../replica/state/state-store.ts'
import type { KvCommand } from './command.ts'
import { createKvMachine } from './machine.ts'
import type { Reply } from './reply.ts'

const RUNS = 30
const ENTRIES = 80
/** The largest ranges take hundreds of I/O batches. */
const IO_BATCHES_MAX = 300
const START_MS = 1_700_000_000_000
const LIMITS = { maxValueBytes: 1_024, readBytesMax: 4_096, batchBytesMax: 512 }

type Draw = (random: SimRandom) => string

const key: Draw = (random) => `{${random.pick(['a', 'a', 'b'])}}${random.below(9)}`
const value: Draw = (random) => random.pick(['x', 'y']).repeat(random.pick([1, 10, 100, 400, 1_000]))
const field: Draw = (random) => 'f'.repeat(random.pick([1, 1, 1, 60])) + random.below(12)
const count: Draw = (random) => String(random.between(1, 30))

/** Command templates. A string is a literal argument, and a nested list of argument generators repeats up to six times. */
const COMMANDS: readonly (readonly (string | Draw | readonly Draw[])[])[] = [
  ['set', key, value],
  ['set', key, value, 'px', count],
  ['mset', [key, value]],
  ['del', [key]],
  ['append', key, value],
  ['hset', key, [field, value]],
  ['hset', key, [field, value]],
  ['hdel', key, [field]],
  ['hgetall', key],
  ['hmget', key, [field]],
  ['copy', key, key, 'replace'],
  ['rename', key, key],
  ['scan', '0', 'count', count],
  ['hscan', key, '0', 'count', count],
  ['mget', [key]],
  ['exists', [key]],
  ['keys', '*'],
  ['getdel', key],
  ['dump', key],
  ['hrandfield', key, count],
  ['randomkey'],
  ['persist', key],
]

function drawWords(random: SimRandom): readonly string[] {
  return random.pick(COMMANDS).flatMap((word) => {
    if (typeof word === 'string') return [word]
    if (typeof word === 'function') return [word(random)]
    return Array.from({ length: random.between(1, 6) }, () => word.map((draw) => draw(random))).flat()
  })
}

function drawCommand(random: SimRandom): KvCommand {
  const kind = random.below(20)
  if (kind < 2) return { kind: 'expireDue', limit: random.pick([5, 200]) }
  if (kind < 5) return { kind: 'collectGarbage', limit: random.pick([20, 200]) }
  if (kind > 12) return { kind: 'client', args: drawWords(random), session: null }
  const commands = Array.from({ length: random.between(1, 6) }, () => drawWords(random))
  return { kind: 'transaction', watches: [], commands, session: null }
}

/** Applies a command as the applier does. */
async function apply(
  machine: Machine<KvCommand, Reply>,
  store: StateStore,
  command: KvCommand,
  context: Parameters<typeof machine.execute>[2],
): Promise<Reply> {
  const view = new ExecutionView(store)
  for (let ioBatches = 0; ioBatches < IO_BATCHES_MAX; ioBatches++) {
    view.refresh()
    const outcome = machine.execute(view, command, context)
    if (outcome.kind === 'need') {
      await view.fulfil(outcome.keys, outcome.ranges)
      continue
    }
    const unknown = store.unknownOldValues(outcome.writes, outcome.clearsData, view.fetched)
    if (unknown.length === 0) {
      store.write(outcome.writes, outcome.clearsData, view.fetched, context.timeMs, outcome.scope)
      return outcome.reply
    }
    await view.fulfil(unknown, [])
  }
  return assert.fail('the state machine never stops fetching')
}

async function compare(seed: number): Promise<void> {
  const random = createSimRandom(seed)
  const machine = createKvMachine({ ...LIMITS, v1MaxValueBytes: () => LIMITS.maxValueBytes })
  const plain = createMachineHost(machine)
  const store = emptyStore(await createMemoryEngineStore().open('e'), {
    flushRecords: random.pick([1, 5, 40, 1_000]),
    flushBytes: random.pick([100, 3_000, 100_000]),
    overlayBytesMax: 10_000_000,
    cacheBytes: random.pick([0, 500, 4_000, 100_000]),
    ioBatches: { firstReads: random.between(1, 4), bytesMax: random.pick([1, 100, 1_000]) },
  })
  let timeMs = START_MS
  for (let index = 1; index <= ENTRIES; index++) {
    timeMs += random.below(60)
    for (let ordinal = 0; ordinal < random.between(1, 4); ordinal++) {
      const command = drawCommand(random)
      const context = { timeMs, seed: index * 10 + ordinal, machineVersion: 1, scope: '' }
      const expected = plain.execute(command, context).reply
      const reply = await apply(machine, store, command, context)
      assert.deepEqual(
        reply,
        expected,
        `seed ${seed}, entry ${index}: ${JSON.stringify(command).slice(0, 500)}`,
      )
    }
    store.finishEntry({ index: makeLogIndex(index), term: makeTerm(1) }, timeMs, 1, Uint8Array.of(1))
    const hash = new StateHash()
    for (const record of plain.records()) hash.add(machine.partitionOf(record.key), record.key, record.value)
    assert.equal(store.digest(), hash.digest(), `seed ${seed}, entry ${index}: the state`)
  }
}

test('replies and state do not depend on the cache or on where the engine truncates results', async () => {
  for (let seed = 1; seed <= RUNS; seed++) await compare(seed)
})
