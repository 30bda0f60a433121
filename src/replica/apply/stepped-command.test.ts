/** Tests a large command in the applier, with a clock that ends the time slice after every step. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { settled } from '../../../test/support/gated-engine.ts'
import { commandEntry, emptyStore, ManualClock } from '../../../test/support/replica-helpers.ts'
import { createTinyMachine, type TinyCommand } from '../../../test/support/tiny-machine.ts'
import { StateHash } from '../../base/hash64.ts'
import type { Done, Machine, Steps, Write } from '../../base/machine.ts'
import { Applier } from './applier.ts'
import { ExecutionView } from './execution.ts'
import { WRITES_PER_STEP } from './stepped-command.ts'

const KEYS = Array.from({ length: 3 * WRITES_PER_STEP }, (_, at) => `k${at}`)
const ENDS = [KEYS[0], KEYS.at(-1)] as string[]
const STEPS = 5

/** A state machine whose `set` command takes several steps and then sets all of `KEYS`. */
function createLargeMachine(undividedWrites: number): Machine<TinyCommand, string> {
  const tiny = createTinyMachine()
  function* setAll(value: string): Steps<Done<string>> {
    for (let step = 0; step < STEPS; step++) yield null
    const writes = KEYS.map((key): Write => ({ partition: tiny.partitionOf(key), key, value }))
    return { kind: 'done', reply: 'OK', writes, undividedWrites, clearsData: false }
  }
  return {
    ...tiny,
    executeInSteps: (_view, command) => (command.kind === 'set' ? setAll(command.value) : null),
  }
}

async function createWorld(cacheBytes = 0, stepMs = 10, undividedWrites = 0) {
  const clock = new ManualClock()
  clock.stepMs = stepMs
  const machine = createLargeMachine(undividedWrites)
  const engine = await createMemoryEngineStore().open('e')
  const store = emptyStore(engine, { cacheBytes }, { onFlushed: () => applier.run() })
  const applier = new Applier(machine, store, clock, {
    takeLocal: () => null,
    takeMarked: () => null,
    requireVersion: () => {},
    onApplied: () => {},
    onCheck: () => {},
    onFailure: (error) => assert.fail(error as Error),
  })
  const setAll = (index: number, value: string): void =>
    applier.enqueue([commandEntry(index, [{ kind: 'set', key: 'k', value }])])
  /** Returns the number of event loop iterations. */
  const runUntil = async (condition: () => boolean, eachTurn = (): void => {}): Promise<number> => {
    let turns = 0
    for (; !condition(); turns++) {
      assert.ok(turns < 1_000)
      eachTurn()
      await settled()
      clock.runTimer()
    }
    return turns
  }
  const read = async (): Promise<unknown[]> => {
    const view = new ExecutionView(store)
    for (;;) {
      view.refresh()
      const values = ENDS.map((key) => view.get(key))
      if (!values.includes(undefined)) return values
      await view.fulfil(ENDS, [])
    }
  }
  return { machine, store, applier, setAll, runUntil, read }
}

for (const cacheBytes of [0, 16 * 1024 * 1024])
  test(`a large command yields, and no read sees a part of its writes (cache of ${cacheBytes} bytes)`, async () => {
    const { machine, store, setAll, runUntil, read } = await createWorld(cacheBytes)
    const reads: Promise<unknown[]>[] = []
    for (const [at, value] of ['old', 'new'].entries()) {
      setAll(at + 1, value)
      const turns = await runUntil(
        () => store.applied.position.index > at,
        () => void reads.push(read()),
      )
      assert.ok(turns >= STEPS + 2, `${turns} turns`)
    }
    const seen = new Set((await Promise.all(reads)).map((values) => values.join()))
    assert.deepEqual([...seen].sort(), [',', 'new,new', 'old,old'])
    const expected = new StateHash()
    for (const key of KEYS) expected.add(machine.partitionOf(key), key, 'new')
    assert.equal(store.hashes(0, 16_384), expected.lanesOf(0, 16_384))
  })

test('a command that is interrupted between its writes is never read or flushed', async () => {
  const { store, applier, setAll, runUntil, read } = await createWorld()
  setAll(1, 'part')
  await runUntil(() => store.isPartlyWritten)
  const refused = assert.rejects(read(), /stopped/)
  applier.stop()
  await store.stop()
  await refused
  assert.equal(store.flushed.position.index, 0)
})

for (const cacheBytes of [0, 16 * 1024 * 1024])
  test(`a read is served between consecutive large commands (cache of ${cacheBytes} bytes)`, async () => {
    const { store, setAll, runUntil, read } = await createWorld(cacheBytes, 0)
    const count = 10
    for (let index = 1; index <= count; index++) setAll(index, `v${index}`)
    await runUntil(() => store.isPartlyWritten)
    const values = read()
    await runUntil(() => store.applied.position.index === count)
    // Without a cache, the read needs a fetch, during which the second command may begin.
    assert.match((await values).join(), cacheBytes === 0 ? /^(v1,v1|v2,v2)$/ : /^v1,v1$/)
  })

test("a watcher receives a command's first undividedWrites writes in one batch", async () => {
  const { store, setAll, runUntil } = await createWorld(0, 10, WRITES_PER_STEP + 5)
  const batches: number[] = []
  store.watch({ onWrites: ({ length }) => void batches.push(length) })
  setAll(1, 'a')
  await runUntil(() => store.applied.position.index === 1)
  assert.deepEqual(batches, [WRITES_PER_STEP + 5, WRITES_PER_STEP, WRITES_PER_STEP - 5])
})
