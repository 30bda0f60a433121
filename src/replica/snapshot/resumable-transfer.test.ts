/** Resumable transfers over the simulated network. Whatever the receiver reuses, it installs exactly the sender's records. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { slowEngineStore } from '../../../sim/cluster/slow-engine.ts'
import { createMemoryEngineStore, type MemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { createSimRandom, type SimRandom } from '../../../sim/world/random.ts'
import { INITIAL_APPLIED, recordingLogger, STORE_LIMITS } from '../../../test/support/replica-helpers.ts'
import {
  createTestNetwork,
  type TestNetwork,
  type TestNetworkNode,
} from '../../../test/support/replica-network.ts'
import { partitionOf } from '../../../test/support/tiny-machine.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { makeGroupId } from '../../base/ids.ts'
import { INDEX_ZERO, type LogPosition, makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import { type Engine, EngineFault } from '../../env/engine.ts'
import { routeRaftSnapshots } from '../host/snapshot-routes.ts'
import { readApplied } from '../lifecycle/open-group.ts'
import {
  APPLIED_KEY,
  encodeApplied,
  garbageRanges,
  makeEngineKeys,
  putOrDelete,
  STAGED_KEY,
} from '../state/engine-records.ts'
import { readStagedSnapshot } from '../state/staging-area.ts'
import { StateStore } from '../state/state-store.ts'
import { StoredHash } from '../state/stored-hash.ts'
import { WholeState } from '../state/whole-state.ts'
import { RaftSnapshotReceiver } from './snapshot-receiver.ts'
import { sendRaftSnapshot } from './snapshot-sender.ts'

const GROUP = makeGroupId(1)
const TERM = makeTerm(2)
const VALUE_BYTES = 200
const CHUNK_BYTES = 4_096
const RECORDS = 600

type Records = ReadonlyMap<string, string>

const keyOf = (at: number): string => `${at % 10 === 0 ? '\x00' : ''}k${String(at).padStart(5, '0')}`
const valueOf = (mark: unknown): string => String(mark).padEnd(VALUE_BYTES, '.')
const FIRST: Records = new Map(Array.from({ length: RECORDS }, (_, at) => [keyOf(at), valueOf(at)]))

/** Overwrites, deletes or adds this many random records. */
function changed(records: Records, count: number, random: SimRandom): Records {
  const next = new Map(records)
  for (let at = 0; at < count; at++) {
    const key = keyOf(random.below(1.2 * RECORDS))
    if (random.chance(0.3)) next.delete(key)
    else next.set(key, valueOf(random.u32()))
  }
  return next
}

function hashOf(records: Records): StoredHash {
  const hash = new StoredHash()
  for (const [key, value] of records) hash.add(partitionOf(key), key, value)
  return hash
}

const appliedAt = (index: number) => ({
  ...INITIAL_APPLIED,
  position: { term: TERM, index: makeLogIndex(index) },
})

async function fill(engine: Engine, records: Records, index: number): Promise<void> {
  const keys = makeEngineKeys(INITIAL_APPLIED.epochs)
  const puts = [...records].map(([key, value]) => putOrDelete(keys.of(key), value))
  await engine.write([
    ...puts,
    ...hashOf(records).takeAll(),
    putOrDelete(APPLIED_KEY, encodeApplied(appliedAt(index))),
  ])
  await engine.persist()
}

async function openStore(engine: Engine): Promise<StateStore> {
  const applied = (await readApplied(engine)) ?? INITIAL_APPLIED
  const found = { applied, hash: await StoredHash.read(engine), staged: await readStagedSnapshot(engine) }
  return new StateStore(engine, found, STORE_LIMITS, { onFlushed: () => {}, onFailure: () => {} })
}

/** A receiver on node 9, and senders on nodes 1 and 2. */
class Rig {
  readonly wire: TestNetwork
  readonly engines: MemoryEngineStore
  readonly lines: string[] = []
  senders: TestNetworkNode[] = []
  engine!: Engine
  store!: StateStore
  receiver!: RaftSnapshotReceiver
  /** The bytes of all requests. */
  sentBytes = 0
  unreadableShare = 0
  isObsolete = false
  #accepted: LogPosition | null = null
  #target!: TestNetworkNode
  #isUp = false
  readonly #random: SimRandom

  constructor(seed: number) {
    this.#random = createSimRandom(seed)
    this.wire = createTestNetwork(seed)
    this.engines = createMemoryEngineStore({ random: this.#random.fork('engines') })
  }

  async setUp(oldState: Records | null): Promise<void> {
    const { wire } = this
    this.senders = [await wire.add(1), await wire.add(2)]
    this.#target = await wire.add(9)
    if (oldState !== null) {
      const engine = await this.engines.open('e')
      await fill(engine, oldState, 1)
      await engine.close()
    }
    await this.start()
    const health = { kind: 'healthy' } as const
    const receiving = () =>
      this.#isUp ? { health, raft: { commit: INDEX_ZERO }, receiver: this.receiver } : null
    routeRaftSnapshots(this.#target.transport, { receiving, sending: () => null })
    for (const { transport } of this.senders) {
      const request = transport.request.bind(transport)
      transport.request = (kind, to, write, onResponse) => {
        const counter = new ByteWriter()
        write(counter)
        this.sentBytes += counter.length
        request(kind, to, write, onResponse)
      }
    }
    wire.connect([...this.senders, this.#target])
    await wire.wait(100)
  }

  async start(): Promise<void> {
    this.engine = await slowEngineStore(this.engines, this.wire.clock, () => 1).open('e')
    const store = await openStore(this.engine)
    const read: StateStore['readStored'] = (...page) =>
      this.#random.chance(this.unreadableShare)
        ? Promise.reject(new EngineFault('corruption', 'e', 'wrong checksum'))
        : store.readStored(...page)
    this.store = store
    this.receiver = new RaftSnapshotReceiver({
      store,
      clock: this.wire.clock,
      partitionOf,
      requireVersion: () => undefined,
      logger: recordingLogger(this.lines),
      term: () => TERM,
      checkpointBytes: 5 * CHUNK_BYTES,
      oldState: () => (store.applied.position.index === 0 ? null : read),
      isObsolete: () => this.isObsolete,
      offer: (position) => {
        this.#accepted = position
        return true
      },
    })
    this.#isUp = true
  }

  async restart(how: 'stop' | 'crash', downMs = 0): Promise<void> {
    this.#isUp = false
    if (how === 'stop') await this.receiver.stop().then(() => this.engine.close())
    else {
      // Let the queued requests finish, because this process has no clock of its own that a crash could stop.
      await this.wire.wait(200)
      this.engines.crash()
    }
    await this.wire.wait(downMs)
    await this.start()
  }

  /** Sends `records` as the snapshot at `index`. */
  async send(
    sender: number,
    records: Records,
    index: number,
    isCancelled = () => false,
  ): Promise<number | null> {
    const engine = await createMemoryEngineStore().open('e')
    await fill(engine, records, index)
    const { transport } = this.senders[sender] as TestNetworkNode
    const dependencies = {
      store: await openStore(engine),
      transport,
      clock: this.wire.clock,
      chunkBytes: CHUNK_BYTES,
      isCancelled,
    }
    const target = {
      to: this.#target.id,
      group: GROUP,
      number: index,
      term: TERM,
      totalBytes: 1,
    }
    return sendRaftSnapshot(dependencies, target)
  }

  hasReceived(share: number): boolean {
    return (this.receiver.incoming?.doneBytes ?? 0) >= share * RECORDS * VALUE_BYTES
  }

  async until(share: number): Promise<void> {
    while (!this.hasReceived(share)) await this.wire.wait(1)
  }

  async assertInstalls(records: Records): Promise<void> {
    const { applied, hash } = this.receiver.take(this.#accepted ?? assert.fail('nothing was offered'))
    await this.store.install(applied, hash)
    const state = await WholeState.freeze(this.store)
    const found = new Map<string, string>()
    for await (const page of state.pages()) for (const { key, value } of page) found.set(key, value)
    await state.close()
    assert.deepEqual(found, records)
    assert.equal(state.digest, hashOf(records).digest())
    await this.assertNothingStaged()
    assert.deepEqual(this.lines, [])
  }

  async assertNothingStaged(): Promise<void> {
    for (const range of garbageRanges(this.store.applied.epochs))
      assert.deepEqual(await this.engine.range({ ...range, limit: 1 }), [])
    assert.equal(await readStagedSnapshot(this.engine), null)
  }

  /** The bytes sent, as a multiple of the data. */
  get cost(): number {
    return this.sentBytes / (RECORDS * VALUE_BYTES)
  }
}

function withRig(seed: number, oldState: Records | null, body: (rig: Rig) => Promise<void>): Promise<void> {
  const rig = new Rig(seed)
  return rig.wire.run(async () => {
    await rig.setUp(oldState)
    await body(rig)
  })
}

test('a stale replica is sent only the records that changed', () =>
  withRig(1, FIRST, async (rig) => {
    const records = changed(FIRST, 12, createSimRandom(1))
    assert.equal(await rig.send(0, records, 5), 5)
    await rig.assertInstalls(records)
    assert(rig.cost < 0.1, `cost ${rig.cost}`)
  }))

test('a partly unreadable state is sent only the chunks that it cannot read', () =>
  withRig(2, FIRST, async (rig) => {
    rig.unreadableShare = 0.1
    assert.equal(await rig.send(0, FIRST, 5), 5)
    await rig.assertInstalls(FIRST)
    assert(rig.cost > 0.08 && rig.cost < 0.3, `cost ${rig.cost}`)
  }))

for (const how of ['stop', 'crash'] as const) {
  test(`a transfer continues after a ${how} and a long absence of its receiver`, () =>
    withRig(3, null, async (rig) => {
      const sent = rig.send(0, FIRST, 5)
      await rig.until(0.7)
      await rig.restart(how, 120_000)
      assert(rig.hasReceived(0.5), 'the progress is known without a comparison')
      const downBytes = rig.sentBytes
      assert.equal(await sent, 5)
      await rig.assertInstalls(FIRST)
      assert(rig.sentBytes - downBytes < 0.5 * RECORDS * VALUE_BYTES)
    }))
}

test('another sender is declined while the first is active, and then inherits its records', () =>
  withRig(4, null, async (rig) => {
    assert.equal(await rig.send(0, FIRST, 5, () => rig.hasReceived(0.6)), null)
    const records = changed(FIRST, 12, createSimRandom(4))
    assert.equal(await rig.send(1, records, 6), null)
    await rig.wire.wait(6_000)
    assert.equal(await rig.send(1, records, 7), 7)
    await rig.assertInstalls(records)
    assert(rig.cost < 1.2, `cost ${rig.cost}`)
  }))

for (const how of ['stop', 'crash'] as const) {
  test(`the records of an earlier sender are still checked after a ${how} of the receiver`, () =>
    withRig(7, null, async (rig) => {
      assert.equal(await rig.send(0, FIRST, 5, () => rig.hasReceived(0.9)), null)
      await rig.wire.wait(6_000)
      const records = new Map([...FIRST].filter((_, at) => at % 7 !== 0))
      const sent = rig.send(1, records, 6)
      while (rig.receiver.incoming?.index !== 6) await rig.wire.wait(1)
      await rig.until(0.2)
      await rig.restart(how)
      assert(!rig.hasReceived(0.6), 'unchecked records remain')
      assert.equal(await sent, 6)
      await rig.assertInstalls(records)
    }))
}

test("after any sequence of senders, changes and restarts, the receiver holds exactly the last sender's records", async () => {
  for (let seed = 1; seed <= 25; seed++) {
    const random = createSimRandom(seed).fork('scenario')
    const vary = (records: Records): Records =>
      random.pick([
        () => changed(records, random.pick([0, 5, 400]), random),
        () => changed(FIRST, 20, random),
        // Few records remain, so the spans of the chunks hold many that the receiver must delete.
        () => new Map([...records].filter(() => random.chance(0.02))),
        () => new Map(),
      ])()
    await withRig(seed, random.pick([null, vary(FIRST)]), async (rig) => {
      rig.unreadableShare = random.pick([0, 0.2])
      let records = FIRST
      for (let index = 2; ; index++) {
        const endMs = index < 6 ? rig.wire.scheduler.nowMs + random.below(60) : Number.POSITIVE_INFINITY
        const sent = rig.send(random.below(2), records, index, () => rig.wire.scheduler.nowMs > endMs)
        await rig.wire.wait(random.below(40))
        if (rig.hasReceived(0.01) && random.chance(0.5)) {
          await rig.restart(random.pick(['stop', 'crash']))
          // A restart may have lost a snapshot that was accepted but not installed.
          await sent
        } else if ((await sent) === index) break
        await rig.wire.wait(6_000)
        records = vary(records)
      }
      await rig.assertInstalls(records).catch((cause: unknown) => {
        throw new Error(`seed ${seed}`, { cause })
      })
    })
  }
})

test('staged records are kept until they are obsolete, abandoned, or idle on a full disk', async () => {
  const ends: ((rig: Rig) => Promise<boolean>)[] = [
    async (rig) => {
      rig.isObsolete = true
      return false
    },
    (rig) => rig.wire.wait(3_600_000).then(() => false),
    async () => true,
  ]
  for (const end of ends) {
    await withRig(5, null, async (rig) => {
      await rig.send(0, FIRST, 5, () => rig.hasReceived(0.3))
      await rig.wire.wait(1_000)
      rig.receiver.tick(() => true)
      await rig.wire.wait(6_000)
      rig.receiver.tick(() => false)
      await rig.wire.wait(100)
      assert(rig.hasReceived(0.3))
      const needsSpace = await end(rig)
      rig.receiver.tick(() => needsSpace)
      await rig.wire.wait(100)
      await rig.assertNothingStaged()
    })
  }
})

test('the checkpoint of format version 1 is read, and one of another version is ignored', async () => {
  const engine = await createMemoryEngineStore().open('e')
  const fields = '\x02\x03\x07\x05\xe8\x07\x04\x64\x01\x01\x09\x01\x00\x00\x00\x02\x00\x00\x00'
  await engine.write([putOrDelete(STAGED_KEY, `\x01${fields}`)])
  const { hash, ...staged } = (await readStagedSnapshot(engine)) ?? assert.fail()
  assert.deepEqual(staged, {
    epoch: 2,
    from: 3,
    number: 7,
    index: 5,
    totalBytes: 1_000,
    nextOrdinal: 4,
    doneBytes: 100,
  })
  assert.equal(hash.lanesOf(9, 10), '\x01\x00\x00\x00\x02\x00\x00\x00')
  await engine.write([putOrDelete(STAGED_KEY, `\x02${fields}`)])
  assert.equal(await readStagedSnapshot(engine), null)
})
