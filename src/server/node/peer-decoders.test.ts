/** A peer connection closes on `MalformedBytes`. Any other error from a decoder would stop the node. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import { makeReplicaId } from '../../base/ids.ts'
import { createNodeClock } from '../../env-node/node-clock.ts'
import { readMarkers } from '../../replica/log/proposal-marker.ts'
import { readChunk } from '../../replica/snapshot/snapshot-codec.ts'
import { readOutcome } from '../../replica/stream/stream-codec.ts'
import type { RequestHandler, Transport } from '../../replica/transport/transport.ts'
import { WaitQueues } from '../gateway/redis/blocking/wait-queues.ts'
import type { GatewayPeers } from '../gateway/redis/gateway-peers.ts'
import { serveBalance } from '../placement/balance/balance-exchange.ts'
import { readRequestHeader } from '../routing/forward-codec.ts'
import { readProposalHeader } from '../routing/proposal-codec.ts'

const PEER = makeReplicaId(2)
const TWO_TO_32 = '\x80\x80\x80\x80\x10'

function sized(text: string): string {
  return String.fromCharCode(text.length) + text
}

function readBalance(reader: ByteReader): void {
  const handle = (_: number, handler: RequestHandler): void => handler(PEER, reader, () => {})
  serveBalance({ handle } as Transport, () => null)
}

const CASES: readonly (readonly [name: string, read: (reader: ByteReader) => unknown, bytes: string])[] = [
  ['a forwarded request for a group beyond 32 bits', readRequestHeader, `${TWO_TO_32}\x01\x01\x01`],
  [
    'a proposal for a group beyond 32 bits',
    (reader) => readProposalHeader(reader, PEER),
    `${TWO_TO_32}\x01\x01\x01\x01\x01`,
  ],
  ['a proposal mark of replica 0', (reader) => readMarkers(reader, 1), '\x01\0\x01\0\x01\x01\x01'],
  ['a snapshot chunk without records', readChunk, '\x01\0\0\0\0\0\0'],
  ['a backup error that is not JSON', readOutcome, `\0${sized('{')}`],
  ['a backup error without a code', readOutcome, `\0${sized('{}')}`],
  ['a balance request without a transfer', readBalance, sized('{"status":{"state":"off"}}')],
]

for (const [name, read, bytes] of CASES) {
  test(`${name} is malformed`, () => {
    assert.throws(() => read(new ByteReader(Buffer.from(bytes, 'latin1'))), MalformedBytes)
  })
}

test("a blocked client's ticket is malformed if its renewal interval exceeds the timer limit", () => {
  const handlers = new Map<string, Parameters<GatewayPeers['handle']>[1]>()
  const peers = { handle: (method, handler) => void handlers.set(method, handler) } as GatewayPeers
  const queues = new WaitQueues(createNodeClock(), peers)
  for (const renewMs of [-5_000, 2 ** 40]) {
    const ticket = [1, 0, 0, renewMs, 'list', 0, ['key']]
    assert.throws(() => handlers.get('enqueue')?.(ticket, PEER), MalformedBytes)
  }
  assert.ok(queues.isEmpty)
})
