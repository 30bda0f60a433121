import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import type { Responder } from '../../replica/common/outcome.ts'
import { Forwarder, type ForwarderOptions } from './forwarder.ts'
import type { Operation } from './operation.ts'

type Write = (writer: ByteWriter) => void

function transmit(write: Write): ByteReader {
  const writer = new ByteWriter()
  write(writer)
  return new ByteReader(writer.takeBytes())
}

/** A forwarder whose peer is itself. Commands and replies are numbers, and the test answers each read. */
function createLoop() {
  const turnEnds: (() => void)[] = []
  const queried = new Map<number, Responder<number>>()
  const encode = (value: number, writer: ByteWriter) => writer.varint(value)
  const decode = (reader: ByteReader) => reader.varint()
  const group = { raft: { term: 1, leader: 1 }, query: queried.set.bind(queried) }
  const forwarder: Forwarder<number, number> = new Forwarder({
    clock: { endOfTurn: (run: () => void) => turnEnds.push(run) },
    transport: {
      request: (_kind: number, _to: number, write: Write, done: (body: ByteReader | null) => void) =>
        forwarder.serve(null, transmit(write), (response) => done(response && transmit(response))),
    },
    codec: { machine: { encode, decode }, encodeReply: encode, decodeReply: decode },
    localGroup: () => group,
    onPeerActive: () => undefined,
  } as unknown as ForwarderOptions<number, number>)
  return { forwarder, queried, endTurn: () => turnEnds.splice(0).forEach((run) => run()) }
}

test('each forwarded read gets its own reply when the reads of a request finish out of order', () => {
  const { forwarder, queried, endTurn } = createLoop()
  const replies = new Map<number, number>()
  for (const command of [1, 2, 3]) {
    const reply = (value: number) => replies.set(command, value)
    const read = { group: 1, isWrite: false, sentTo: 1, sentTerm: 1, attempt: 1, bytes: 1, command, reply }
    forwarder.send(read as unknown as Operation<number, number>)
  }
  endTurn()
  for (const command of [3, 1, 2]) queried.get(command)?.reply(10 * command)
  assert.deepEqual(Object.fromEntries(replies), { 1: 10, 2: 20, 3: 30 })
})
