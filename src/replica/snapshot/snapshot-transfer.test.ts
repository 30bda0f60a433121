/**
 * Sender and receiver over the simulated network. Under any fault, a snapshot is installed completely or not
 * at all.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { slowEngineStore } from '../../../sim/cluster/slow-engine.ts'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { emptyStore, recordingLogger } from '../../../test/support/replica-helpers.ts'
import {
  createTestNetwork,
  type TestNetwork,
  type TestNetworkNode,
} from '../../../test/support/replica-network.ts'
import { partitionOf } from '../../../test/support/tiny-machine.ts'
import { makeGroupId } from '../../base/ids.ts'
import { makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import type { KeyValue } from '../../base/machine.ts'
import type { Engine } from '../../env/engine.ts'
import { bytesOf } from '../state/engine-fetch.ts'
import { makeEngineKeys } from '../state/engine-records.ts'
import type { StateStore } from '../state/state-store.ts'
import { WholeState } from '../state/whole-state.ts'
import { RequestKind } from '../transport/request-kinds.ts'
import { writeOpenReply } from './snapshot-codec.ts'
import { RaftSnapshotReceiver } from './snapshot-receiver.ts'
import { sendRaftSnapshot } from './snapshot-sender.ts'

const GROUP = makeGroupId(1)
const INDEX = 3
const RECORDS = 4_000
const CHUNK_BYTES = 256 * 1024

type Receiving = {
  readonly node: TestNetworkNode
  readonly store: StateStore
  readonly engine: Engine
  readonly receiver: RaftSnapshotReceiver
  readonly offered: number[]
  readonly lines: string[]
  chunks: number
  /** The receiving replica's term. */
  term: number
}

function recordsOf(count: number, mark: string): KeyValue[] {
  const records: KeyValue[] = [{ key: '\x00count', value: mark }]
  for (let at = 0; at < count; at++) {
    const name = `k${String(at).padStart(6, '0')}`
    records.push({ key: name, value: `${mark} ${at} ${'x'.repeat(at % 300)}` })
  }
  return records
}

/** The state of a leader: `records`, flushed, applied up to `INDEX`. */
async function sending(
  wire: TestNetwork,
  records: readonly KeyValue[],
): Promise<{ node: TestNetworkNode; store: StateStore }> {
  const node = await wire.add(1)
  const engine = await slowEngineStore(createMemoryEngineStore(), wire.clock, () => 0.2).open('e')
  const store = emptyStore(engine, { flushRecords: 100_000, flushBytes: 1e9 })
  for (let index = 1; index <= INDEX; index++) {
    if (index === INDEX) {
      for (const { key, value } of records) {
        const fetched = {
          values: new Map([[key, null]]),
          ranges: [],
          flushCount: 0,
          keys: makeEngineKeys({ data: 1, meta: 1 }),
        }
        store.write([{ partition: partitionOf(key), key, value }], false, fetched, 0)
      }
    }
    store.finishEntry({ term: makeTerm(2), index: makeLogIndex(index) }, 0, 1, Uint8Array.of(1))
  }
  return { node, store }
}

async function receiving(wire: TestNetwork, accepts = true): Promise<Receiving> {
  const node = await wire.add(2)
  const engine = await slowEngineStore(createMemoryEngineStore(), wire.clock, () => 0.5).open('e')
  const store = emptyStore(engine)
  const offered: number[] = []
  const lines: string[] = []
  const receiver = new RaftSnapshotReceiver({
    store,
    clock: wire.clock,
    checkpointBytes: Number.POSITIVE_INFINITY,
    oldState: () => null,
    isObsolete: () => false,
    partitionOf,
    requireVersion: () => undefined,
    logger: recordingLogger(lines),
    term: () => makeTerm(end.term),
    offer: (position) => {
      offered.push(position.index)
      return accepts
    },
  })
  const end: Receiving = { node, store, engine, receiver, offered, lines, chunks: 0, term: 2 }
  const { transport } = node
  transport.handle(RequestKind.snapshotOpen, (from, body, respond) =>
    receiver.open(from ?? fail(), body, respond),
  )
  transport.handle(RequestKind.snapshotCompare, (from, body, respond) =>
    receiver.compare(from ?? fail(), body, respond),
  )
  transport.handle(RequestKind.snapshotChunk, (from, body, respond) => {
    end.chunks += 1
    receiver.chunk(from ?? fail(), body, respond)
  })
  transport.handle(RequestKind.snapshotEnd, (from, body, respond) =>
    receiver.end(from ?? fail(), body, respond),
  )
  return end
}

function fail(): never {
  throw new Error('a peer without a replica ID')
}

function send(
  wire: TestNetwork,
  from: { node: TestNetworkNode; store: StateStore },
  number = 1,
  isCancelled = () => false,
) {
  const { transport } = from.node
  const target = { to: 2 as never, group: GROUP, number, term: makeTerm(2), totalBytes: 0 }
  return sendRaftSnapshot(
    { store: from.store, transport, clock: wire.clock, chunkBytes: CHUNK_BYTES, isCancelled },
    target,
  )
}

async function install({ store, receiver }: Receiving): Promise<void> {
  const { applied, hash } = receiver.take({ index: makeLogIndex(INDEX), term: makeTerm(2) })
  await store.install(applied, hash)
}

async function assertHolds({ engine, store }: Receiving, records: readonly KeyValue[]): Promise<void> {
  const all = await engine.range({ from: 'D', to: 'N', limit: 100_000 })
  const keys = makeEngineKeys(store.applied.epochs)
  const found = all
    .filter(({ key }) => !key.startsWith('H'))
    .map(({ key, value }) => ({ key: keys.machineKeyOf(key), value }))
  const sorted = [...found].sort((left, right) => (left.key < right.key ? -1 : 1))
  assert.deepEqual(sorted, records)
}

/** Asserts that the engine holds no records, either installed or staged. */
async function assertNothingReceived({ engine }: Receiving): Promise<void> {
  assert.deepEqual(await engine.range({ from: 'D', to: 'N', limit: 10 }), [])
}

async function connected(wire: TestNetwork, nodes: readonly TestNetworkNode[]): Promise<void> {
  wire.connect(nodes)
  await wire.wait(100)
}

test('a snapshot and a backup read large values that follow small ones one at a time', (t) => {
  const wire = createTestNetwork(1)
  return wire.run(async () => {
    const large = Array.from({ length: 9 }, (_, at) => ({ key: `l${at}`, value: 'x'.repeat(300_000) }))
    const records = [...recordsOf(600, 'a'), ...large]
    const [from, to] = [await sending(wire, records), await receiving(wire)]
    await connected(wire, [from.node, to.node])
    const state = await WholeState.freeze(from.store)
    const pages: (readonly KeyValue[])[] = []
    for await (const page of state.pages()) pages.push(page)
    assert.deepEqual(pages.flat(), records)
    await state.close()
    const snapshot = await from.store.snapshot()
    t.mock.method(from.store, 'snapshot', async () => snapshot)
    const range = t.mock.method(snapshot.view, 'range')
    assert.equal(await send(wire, from), INDEX)
    await install(to)
    await assertHolds(to, records)
    for (const { result } of range.mock.calls) pages.push((await result) ?? [])
    assert(Math.max(...pages.map(bytesOf)) < 600_000)
  })
})

test('a complete state is transferred and installed atomically', () => {
  const wire = createTestNetwork(1)
  return wire.run(async () => {
    const records = recordsOf(RECORDS, 'one')
    const from = await sending(wire, records)
    const to = await receiving(wire)
    await connected(wire, [from.node, to.node])
    assert.equal(await send(wire, from), INDEX)
    assert.deepEqual(to.offered, [INDEX])
    assert(to.chunks >= 4, 'at most 1,279 records a chunk')
    assert.equal(to.store.applied.position.index, 0, 'not installed before Raft accepts it')
    await install(to)
    assert.equal(to.store.applied.position.index, INDEX)
    assert.equal(to.store.digest(), from.store.digest())
    await assertHolds(to, records)
  })
})

test('an empty state is transferred', () => {
  const wire = createTestNetwork(2)
  return wire.run(async () => {
    const from = await sending(wire, [])
    const to = await receiving(wire)
    await connected(wire, [from.node, to.node])
    assert.equal(await send(wire, from), INDEX)
    await install(to)
    await assertHolds(to, [])
  })
})

test('a transfer resumes instead of restarting when the connection breaks at any point', async () => {
  let resumed = 0
  for (let seed = 1; seed <= 12; seed++) {
    const wire = createTestNetwork(100 + seed)
    await wire.run(async () => {
      const random = createSimRandom(seed)
      const records = recordsOf(RECORDS, `seed ${seed}`)
      const from = await sending(wire, records)
      const to = await receiving(wire)
      await connected(wire, [from.node, to.node])
      let isDone = false
      const sent = send(wire, from).finally(() => {
        isDone = true
      })
      let breaks = 0
      for (; breaks < 5 && !isDone; breaks++) {
        await wire.wait(random.next() * 20)
        wire.network.reset('n1', 'n2')
        await wire.wait(random.next() * 400)
      }
      assert.equal(await sent, INDEX, `seed ${seed}`)
      const whole = 1 + Math.ceil(RECORDS / 1_024)
      if (to.offered.length === 1 && to.chunks > 0) resumed += 1
      assert(
        to.chunks <= (whole + 2) * (1 + to.offered.length) + breaks,
        `${to.chunks} chunks, ${breaks} breaks`,
      )
      await install(to)
      await assertHolds(to, records)
    })
  }
  assert(resumed > 0)
})

test('a received but uninstalled snapshot is removed when the replica stops', () => {
  const wire = createTestNetwork(4)
  return wire.run(async () => {
    const from = await sending(wire, recordsOf(10, 'one'))
    const to = await receiving(wire)
    await connected(wire, [from.node, to.node])
    assert.equal(await send(wire, from), INDEX)
    await to.receiver.stop()
    await assertNothingReceived(to)
  })
})

test('a deposed leader cannot start a transfer', () => {
  const wire = createTestNetwork(3)
  return wire.run(async () => {
    const from = await sending(wire, recordsOf(RECORDS, 'one'))
    const to = await receiving(wire)
    await connected(wire, [from.node, to.node])
    to.term = 3
    assert.equal(await send(wire, from, 2), null)
    await assertNothingReceived(to)
    assert.deepEqual(to.offered, [])
  })
})

/** Modifies the body of every request of one kind. */
function tamper(node: TestNetworkNode, kind: number, change: (bytes: Buffer) => void): void {
  const request = node.transport.request.bind(node.transport)
  node.transport.request = (asked, to, write, onResponse) => {
    if (asked !== kind) return request(asked, to, write, onResponse)
    request(
      asked,
      to,
      (writer) => {
        const at = writer.length
        write(writer)
        change(writer.view(at))
      },
      onResponse,
    )
  }
}

test('the digest detects a byte corrupted before the frame checksum is computed, and the snapshot is discarded', () => {
  const wire = createTestNetwork(4)
  return wire.run(async () => {
    const from = await sending(wire, recordsOf(500, 'one'))
    const to = await receiving(wire)
    await connected(wire, [from.node, to.node])
    tamper(from.node, RequestKind.snapshotChunk, (bytes) => {
      const last = bytes.length - 1
      bytes[last] = (bytes[last] as number) ^ 1
    })
    assert.equal(await send(wire, from), null)
    assert.deepEqual(to.offered, [])
    assert(to.lines.some((line) => line.includes('does not match its digest')))
    await assertNothingReceived(to)
  })
})

test('the sender is notified if Raft rejects its snapshot', () => {
  const wire = createTestNetwork(5)
  return wire.run(async () => {
    const from = await sending(wire, recordsOf(500, 'one'))
    const to = await receiving(wire, false)
    await connected(wire, [from.node, to.node])
    assert.equal(await send(wire, from), null)
    assert.deepEqual(to.offered, [INDEX])
    assert.equal(to.store.applied.position.index, 0)
  })
})

test('a newer snapshot replaces a partly received one', () => {
  const wire = createTestNetwork(6)
  return wire.run(async () => {
    const records = recordsOf(RECORDS, 'one')
    const from = await sending(wire, records)
    const to = await receiving(wire)
    await connected(wire, [from.node, to.node])
    let isCancelled = false
    const first = send(wire, from, 1, () => isCancelled)
    while (to.chunks < 2) await wire.wait(1)
    isCancelled = true
    assert.equal(await first, null)
    assert.equal(await send(wire, from, 2), INDEX)
    await install(to)
    await assertHolds(to, records)
  })
})

test('the sender gives up after a fixed number of attempts if every chunk is rejected', () => {
  const wire = createTestNetwork(7)
  return wire.run(async () => {
    const from = await sending(wire, recordsOf(10, 'one'))
    const to = await wire.add(2)
    let attempts = 0
    to.transport.handle(RequestKind.snapshotOpen, (_from, _body, respond) =>
      respond((writer) => writeOpenReply(writer, { nextOrdinal: 0, mustCompare: false })),
    )
    to.transport.handle(RequestKind.snapshotChunk, (_from, _body, respond) => {
      attempts += 1
      respond(null)
    })
    await connected(wire, [from.node, to])
    assert.equal(await send(wire, from), null)
    assert.equal(attempts, 30)
  })
})

test('the sender times out if the receiver never replies', () => {
  const wire = createTestNetwork(8)
  return wire.run(async () => {
    const from = await sending(wire, recordsOf(10, 'one'))
    const to = await wire.add(2)
    to.transport.handle(RequestKind.snapshotOpen, () => undefined)
    await connected(wire, [from.node, to])
    assert.equal(await send(wire, from), null)
    assert(wire.scheduler.nowMs > 90_000 && wire.scheduler.nowMs < 120_000)
  })
})

test('a snapshot carries the applied index of its engine snapshot, even if the sender applies more entries', (context) => {
  const wire = createTestNetwork(1)
  return wire.run(async () => {
    const from = await sending(wire, recordsOf(10, 'one'))
    const to = await receiving(wire)
    await connected(wire, [from.node, to.node])
    const snapshot = await from.store.snapshot()
    context.mock.method(from.store, 'snapshot', () => Promise.resolve(snapshot))
    from.store.finishEntry({ term: makeTerm(2), index: makeLogIndex(INDEX + 1) }, 0, 1, Uint8Array.of(1))
    assert.equal(await send(wire, from), INDEX)
    assert.deepEqual(to.offered, [INDEX])
  })
})
