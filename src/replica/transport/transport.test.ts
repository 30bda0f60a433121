import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import {
  createTestNetwork,
  PORT,
  type TestNetwork,
  type TestNetworkNode,
} from '../../../test/support/replica-network.ts'
import type { ByteReader } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import { makeGroupId, makeReplicaId } from '../../base/ids.ts'
import type { Connection } from '../../env/network.ts'
import { FrameType, makeFrame } from './frame.ts'
import { PROTOCOL_VERSION } from './peer-connection.ts'

const GROUP = makeGroupId(4)
const ECHO = 77

const asItIs = (bytes: Buffer, writer: ByteWriter): void => writer.raw(bytes)

async function pair(wire: TestNetwork): Promise<[TestNetworkNode, TestNetworkNode]> {
  const nodes: [TestNetworkNode, TestNetworkNode] = [await wire.add(1), await wire.add(2)]
  wire.connect(nodes)
  await wire.wait(100)
  return nodes
}

function ask(from: TestNetworkNode, to: number, text: string): Promise<string | null> {
  return new Promise((resolve) => {
    from.transport.request(
      ECHO,
      makeReplicaId(to),
      (writer) => writer.byteString(text),
      (body: ByteReader | null) => resolve(body === null ? null : body.byteString()),
    )
  })
}

function echo(node: TestNetworkNode): void {
  node.transport.handle(ECHO, (from, body, respond) => {
    const text = body.byteString()
    node.events.push(`asked by ${from}: ${text}`)
    if (text === 'refuse me') respond(null)
    else if (text !== 'say nothing') respond((writer) => writer.byteString(`${text}!`))
  })
}

function withEvents(kind: string, node: TestNetworkNode): string[] {
  return node.events.filter((event) => event.startsWith(kind))
}

test("a peer's clock is read on connect, updated by pongs and dropped with the peer", () => {
  const wire = createTestNetwork(1)
  return wire.run(async () => {
    const [ahead, peer] = [await wire.add(1), await wire.add(2)]
    const secondsAhead = (): number => Math.floor((ahead.clock.wallMs() - wire.clock.wallMs()) / 1_000)
    ahead.ownClock.jump(100_000)
    wire.connect([ahead, peer])
    while (!ahead.transport.isConnected(peer.id)) await wire.wait(0.1)
    assert.equal(secondsAhead(), 0)
    peer.ownClock.jump(20_000)
    await wire.wait(600)
    assert.equal(secondsAhead(), 20)
    ahead.transport.setPeers(new Map())
    assert.equal(secondsAhead(), 100)
  })
})

test('members discover each other, and messages and notices arrive in order', () => {
  const wire = createTestNetwork(1)
  return wire.run(async () => {
    const [one, two] = await pair(wire)
    assert(withEvents('heard', two).includes('heard of 1 n1'))
    assert.equal(one.transport.isConnected(two.id), true)
    one.transport.sendRaft(GROUP, two.id, [Buffer.from('a'), Buffer.from('b')], asItIs)
    one.transport.sendRaft(GROUP, two.id, [Buffer.from('c')], asItIs)
    assert.equal(
      one.transport.notify(9, two.id, (writer) => writer.byteString('digest')),
      true,
    )
    await wire.wait(50)
    assert.deepEqual(
      two.events.filter((event) => !event.startsWith('heard')),
      ['raft 4 from 1: a,b', 'raft 4 from 1: c', 'notice 9 from 1: digest'],
    )
  })
})

/** Node 1 knows node 2 under `host`, which does not lead to it. Node 2 then connects to node 1. */
async function withStaleAddress(wire: TestNetwork, host: string, port = PORT) {
  const [one, two] = [await wire.add(1), await wire.add(2), await wire.add(3)]
  const dialed: string[] = []
  const connect = one.network.connect.bind(one.network)
  one.network.connect = (address, options) => {
    dialed.push(address.host)
    return connect(address, options)
  }
  echo(two)
  one.transport.setPeers(new Map([[two.id, { host, port }]]))
  await wire.wait(5_000)
  assert.equal(await ask(one, 2, 'x'), null)
  two.transport.setPeers(new Map([[one.id, { host: one.host, port: PORT }]]))
  await wire.wait(3_000)
  return { one, sourceDials: () => dialed.filter((name) => name === two.host).length }
}

for (const [host, target] of Object.entries({ gone: 'no host', n3: 'another node' }))
  test(`a peer whose name leads to ${target} is dialed at its source address`, () => {
    const wire = createTestNetwork(1)
    return wire.run(async () => {
      const { one } = await withStaleAddress(wire, host)
      assert.equal(await ask(one, 2, 'x'), 'x!')
      assert.deepEqual(one.transport.links[0]?.address, { host, port: PORT })
    })
  })

for (const [host, dials] of Object.entries({ gone: 1, '10.0.0.2': 0 }))
  test(`an unreachable source address of the peer "${host}" gets ${dials} connection attempts`, () => {
    const wire = createTestNetwork(1)
    return wire.run(async () => {
      const { sourceDials } = await withStaleAddress(wire, host, PORT + 1)
      await wire.wait(20_000)
      assert.equal(sourceDials(), dials)
    })
  })

test('the receiver is notified while a large message is arriving', () => {
  const wire = createTestNetwork(1)
  return wire.run(async () => {
    const [one, two] = await pair(wire)
    one.transport.sendRaft(GROUP, two.id, [Buffer.alloc(2_000_000)], asItIs)
    await wire.wait(1_000)
    const reported = withEvents('receiving', two)
    assert.ok(
      reported.length >= 1 && reported.every((event) => event === 'receiving from 1'),
      reported.join(),
    )
    assert.equal(withEvents('raft', two).length, 1)
  })
})

test('each request gets its own response or rejection', () => {
  const wire = createTestNetwork(2)
  return wire.run(async () => {
    const [one, two] = await pair(wire)
    echo(two)
    const answers = await Promise.all([ask(one, 2, 'x'), ask(one, 2, 'refuse me'), ask(one, 2, 'y')])
    assert.deepEqual(answers, ['x!', null, 'y!'])
    assert.equal(await ask(one, 3, 'nobody there'), null)
  })
})

test('a request without a handler is rejected', () => {
  const wire = createTestNetwork(3)
  return wire.run(async () => {
    const [one] = await pair(wire)
    assert.equal(await ask(one, 2, 'x'), null)
    assert.equal(one.transport.isConnected(makeReplicaId(2)), true)
  })
})

test('requests fail when their connection closes, and both sides are notified', () => {
  const wire = createTestNetwork(4)
  return wire.run(async () => {
    const [one, two] = await pair(wire)
    echo(two)
    const asked = ask(one, 2, 'say nothing')
    await wire.wait(50)
    wire.network.reset('n1', 'n2')
    assert.equal(await asked, null)
    await wire.wait(1)
    assert(withEvents('closed', one).includes('closed 2'))
    assert(withEvents('closed', two).includes('closed 1'))
  })
})

test('a lost connection is re-established, and messages sent in between are reported as dropped', () => {
  const wire = createTestNetwork(5)
  return wire.run(async () => {
    const [one, two] = await pair(wire)
    wire.network.reset('n1', 'n2')
    await wire.wait(1)
    one.transport.sendRaft(GROUP, two.id, [Buffer.from('lost')], asItIs)
    assert.deepEqual(withEvents('unreachable', one), ['unreachable 2'])
    assert.equal(
      one.transport.notify(9, two.id, () => undefined),
      false,
    )
    await wire.wait(1_000)
    one.transport.sendRaft(GROUP, two.id, [Buffer.from('again')], asItIs)
    await wire.wait(50)
    assert.deepEqual(withEvents('raft', two), ['raft 4 from 1: again'])
  })
})

test('a silent peer is disconnected after a few seconds and reconnected when it returns', () => {
  const wire = createTestNetwork(6)
  return wire.run(async () => {
    const [one, two] = await pair(wire)
    echo(two)
    wire.network.partition([['n1'], ['n2']])
    const asked = ask(one, 2, 'into the void')
    assert.equal(await asked, null)
    assert(wire.scheduler.nowMs < 10_000, `after ${wire.scheduler.nowMs} ms`)
    wire.network.heal()
    await wire.wait(5_000)
    assert.equal(await ask(one, 2, 'back'), 'back!')
  })
})

test('a connection that drops all data is replaced in about a second', () => {
  const wire = createTestNetwork(6)
  return wire.run(async () => {
    const [one, two] = await pair(wire)
    echo(two)
    wire.network.silence('n1', 'n2', 1)
    await wire.wait(1_100)
    assert.equal(await ask(one, 2, 'back'), 'back!')
  })
})

test('a connection stays open while its peer is paused', () => {
  const wire = createTestNetwork(6)
  return wire.run(async () => {
    const [one, two] = await pair(wire)
    echo(two)
    two.ownClock.freeze()
    const asked = ask(one, 2, 'late')
    await wire.wait(2_200)
    two.ownClock.thaw()
    assert.equal(await asked, 'late!')
    await wire.wait(500)
    assert.deepEqual(withEvents('closed', one), [])
  })
})

test('a paused peer is overdue, but one that works on a long request and answers probes is not', () => {
  const wire = createTestNetwork(6)
  return wire.run(async () => {
    const [one, two] = await pair(wire)
    const peer = makeReplicaId(2)
    const isOverdueAfter = async (probes: number) => {
      for (let probe = 0; probe < probes; probe++) {
        one.transport.probe(peer)
        await wire.wait(100)
      }
      return one.transport.isOverdue(peer)
    }
    echo(two)
    void ask(one, 2, 'say nothing')
    for (let check = 0; check < 10; check++) assert.equal(await isOverdueAfter(1), false)
    two.ownClock.freeze()
    assert.equal(await isOverdueAfter(2), true)
    two.ownClock.thaw()
    assert.equal(await isOverdueAfter(1), false)
  })
})

test('a node of another cluster is rejected in both directions', () => {
  const wire = createTestNetwork(7)
  return wire.run(async () => {
    const one = await wire.add(1, 'ours')
    const two = await wire.add(2, 'theirs')
    echo(two)
    wire.connect([one, two])
    await wire.wait(2_000)
    assert.equal(one.transport.isConnected(two.id), false)
    one.transport.sendRaft(GROUP, two.id, [Buffer.from('x')], asItIs)
    assert.equal(await ask(one, 2, 'x'), null)
    assert.deepEqual(two.events, [])
    assert(one.lines.some((line) => line.includes('belongs to cluster theirs')))
  })
})

test('a joining node may send requests but no Raft messages', () => {
  const wire = createTestNetwork(8)
  return wire.run(async () => {
    const member = await wire.add(1)
    const joining = await wire.add(2, '', false)
    echo(member)
    joining.transport.setPeers(new Map([[member.id, { host: 'n1', port: PORT }]]))
    await wire.wait(100)
    assert.equal(await ask(joining, 1, 'may I?'), 'may I?!')
    joining.transport.sendRaft(GROUP, member.id, [Buffer.from('vote for me')], asItIs)
    await wire.wait(100)
    assert.deepEqual(member.events, ['asked by null: may I?'])
    assert(member.lines.some((line) => line.includes('unexpected frame type 2')))
  })
})

test('a request by address succeeds, and fails instead of hanging if no node is there', () => {
  const wire = createTestNetwork(9)
  return wire.run(async () => {
    const one = await wire.add(1)
    const two = await wire.add(2)
    echo(two)
    const askAt = (host: string): Promise<string | null> =>
      new Promise((resolve) => {
        one.transport.requestAt(
          ECHO,
          { host, port: PORT },
          (writer) => writer.byteString('x'),
          (body) => resolve(body === null ? null : body.byteString()),
        )
      })
    assert.equal(await askAt('n2'), 'x!')
    assert.equal(await askAt('nowhere'), null)
    assert.equal(wire.network.connectionCount('n2'), 0, 'closed afterwards')
  })
})

type Raw = { readonly connection: Connection; isClosed: boolean }

/** Opens a connection that sends the given raw frames. */
async function raw(wire: TestNetwork, from: TestNetworkNode, frames: readonly Uint8Array[]): Promise<Raw> {
  const connection = from.network.connect({ host: 'n1', port: PORT }, { timeoutMs: 1_000 })
  const end: Raw = { connection, isClosed: false }
  connection.handle({
    onOpen: () => {
      for (const frame of frames) connection.write(frame)
    },
    onData: () => undefined,
    onClose: () => {
      end.isClosed = true
    },
  })
  await wire.wait(200)
  return end
}

function hello(clusterId = 'cluster', from = 2, version = PROTOCOL_VERSION, incarnation = 1): Uint8Array {
  return makeFrame(FrameType.hello, (writer) => {
    writer.u8(version)
    writer.byteString(clusterId)
    writer.varint(from)
    writer.varint(incarnation)
    writer.byteString('n2')
    writer.byteString('n2')
    writer.u16(PORT)
    writer.u64(0)
  })
}

function raftFrame(group: number, text: string): Uint8Array {
  return makeFrame(FrameType.raft, (writer) => {
    writer.varint(group)
    writer.varint(1)
    writer.bytes(Buffer.from(text))
  })
}

const flipped = Buffer.from(raftFrame(4, 'evil'))
flipped[flipped.length - 1] = 0

const VIOLATIONS: readonly [string, readonly Uint8Array[]][] = [
  ['frames before the hello', [raftFrame(4, 'evil'), hello(), raftFrame(4, 'evil')]],
  ['another version', [hello('cluster', 2, PROTOCOL_VERSION + 1), raftFrame(4, 'evil')]],
  ['a member without a cluster ID', [hello('', 2), raftFrame(4, 'evil')]],
  ['a second hello', [hello(), hello('cluster', 3), raftFrame(4, 'evil')]],
  ['a wrong checksum', [hello(), flipped, raftFrame(4, 'evil')]],
  ['an unknown type', [hello(), makeFrame(42 as FrameType, () => undefined), raftFrame(4, 'evil')]],
  ['an invalid group ID', [hello(), raftFrame(2 ** 40, 'evil'), raftFrame(4, 'evil')]],
  [
    'a truncated body',
    [hello(), makeFrame(FrameType.raft, (writer) => writer.varint(4)), raftFrame(4, 'evil')],
  ],
  ['an oversized hello', [hello('x'.repeat(10_000)), raftFrame(4, 'evil')]],
]

for (const [what, frames] of VIOLATIONS) {
  test(`${what}: the connection is closed, later frames are ignored, the node keeps running`, () => {
    const wire = createTestNetwork(10)
    return wire.run(async () => {
      const one = await wire.add(1)
      const two = await wire.add(2)
      const end = await raw(wire, two, frames)
      assert.equal(end.isClosed, true)
      assert.deepEqual(withEvents('raft', one), [])
      assert.equal(one.lines.length, 1, one.lines.join('\n'))
      const good = await raw(wire, two, [hello(), raftFrame(4, 'good')])
      assert.equal(good.isClosed, false)
      assert.deepEqual(withEvents('raft', one), ['raft 4 from 2: good'])
    })
  })
}

const process = (incarnation: number): Uint8Array => hello('cluster', 2, PROTOCOL_VERSION, incarnation)

test('messages of an earlier incarnation are dropped once a later one has connected', () => {
  const wire = createTestNetwork(14)
  return wire.run(async () => {
    const one = await wire.add(1)
    const two = await wire.add(2)
    const dead = await raw(wire, two, [process(7), raftFrame(4, 'before')])
    const late = await raw(wire, two, [process(7)])
    const next = await raw(wire, two, [process(9), raftFrame(4, 'after')])
    late.connection.write(raftFrame(4, 'late'))
    dead.connection.write(raftFrame(4, 'later still'))
    await wire.wait(200)
    assert.deepEqual(
      one.events.filter((event) => !event.startsWith('heard')),
      ['raft 4 from 2: before', 'restarted 2', 'raft 4 from 2: after', 'closed 2', 'closed 2'],
    )
    assert.deepEqual([dead.isClosed, late.isClosed, next.isClosed], [true, true, false])
  })
})

test('a connection from an earlier incarnation is rejected', () => {
  const wire = createTestNetwork(15)
  return wire.run(async () => {
    const one = await wire.add(1)
    const two = await wire.add(2)
    await raw(wire, two, [process(9), raftFrame(4, 'new')])
    const old = await raw(wire, two, [process(8), raftFrame(4, 'old')])
    assert.equal(old.isClosed, true)
    assert.deepEqual(withEvents('raft', one), ['raft 4 from 2: new'])
    assert(one.lines.some((line) => line.includes('stale incarnation')))
    const same = await raw(wire, two, [process(9), raftFrame(4, 'same')])
    assert.equal(same.isClosed, false)
    assert.deepEqual(withEvents('restarted', one), [])
  })
})

test('responses of an earlier incarnation on an outgoing connection are dropped too', () => {
  const wire = createTestNetwork(16)
  return wire.run(async () => {
    const [one, two] = await pair(wire)
    echo(two)
    wire.network.block('n2', 'n1')
    const asked = ask(one, 2, 'slow')
    await wire.wait(50)
    assert.deepEqual(withEvents('asked', two), ['asked by 1: slow'])
    const next = await raw(wire, await wire.add(3), [process(2)])
    assert.equal(await asked, null)
    assert.equal(next.isClosed, false)
  })
})

test('a connection without a hello is closed after a timeout', () => {
  const wire = createTestNetwork(11)
  return wire.run(async () => {
    await wire.add(1)
    const two = await wire.add(2)
    const end = await raw(wire, two, [])
    assert.equal(end.isClosed, false)
    await wire.wait(6_000)
    assert.equal(end.isClosed, true)
  })
})

test('messages to a peer that does not read are dropped and reported above the buffer limit', () => {
  const wire = createTestNetwork(12)
  return wire.run(async () => {
    const [one, two] = await pair(wire)
    wire.network.block('n1', 'n2')
    const large = Buffer.alloc(32 * 1024 * 1024)
    for (let count = 0; count < 8; count++) one.transport.sendRaft(GROUP, two.id, [large], asItIs)
    const dropped = withEvents('unreachable', one).length
    assert(dropped >= 2 && dropped < 8, `${dropped} of 8 dropped`)
    assert.equal(one.transport.hasCapacity(two.id), false)
    assert.equal(await ask(one, 2, 'x'), null, 'queued requests are limited too')
  })
})

test('a stop closes all connections and prevents reconnects', () => {
  const wire = createTestNetwork(13)
  return wire.run(async () => {
    const [one, two] = await pair(wire)
    await one.transport.stop()
    await two.transport.stop()
    await wire.wait(3_000)
    assert.equal(wire.network.connectionCount('n1'), 0)
    assert.equal(wire.network.connectionCount('n2'), 0)
  })
})
