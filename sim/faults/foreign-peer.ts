/**
 * A node of another cluster, or with another protocol version, connects to a member and introduces itself. It
 * then replays frames that a member once sent, including join requests and forwarded commands. The member
 * must reject it at the handshake, without any reply.
 */
import { utf8ToBytes } from '../../src/base/bytes.ts'
import { FrameSplitter, FrameType, makeFrame } from '../../src/replica/transport/frame.ts'
import { PROTOCOL_VERSION } from '../../src/replica/transport/peer-connection.ts'
import { PEER_PORT } from '../cluster/sim-node.ts'
import { createSimClock } from '../world/clock.ts'
import { eventTag } from '../world/scheduler.ts'
import type { FaultContext } from './fault-context.ts'

const FOREIGN_CLUSTER = 'f'.repeat(32)
const REPORT_FAILURE = eventTag('foreign-peer')

export function connectForeignPeer(context: FaultContext): boolean {
  const { cluster, random } = context
  const { network, scheduler } = cluster
  const member = random.pick(cluster.nodes)
  const target = random.pick(cluster.nodes)
  // A node cannot recognise a foreign peer before it has joined a cluster.
  if (target.running === null) return false
  context.note(target, 'a node of another cluster connects')
  const name = `foreign-${scheduler.eventCount}`
  const place = network.attach(name, createSimClock(scheduler))
  const connection = place.connect(target.peerAddress, { timeoutMs: 1_000 })
  const splitter = new FrameSplitter()
  connection.handle({
    onOpen: () => {
      connection.write(foreignHello(name, context))
      for (const { frames } of member.frames.recordings) {
        for (const frame of frames.slice(1)) connection.write(frame)
      }
    },
    onData: (chunk) =>
      splitter.feed(chunk, ({ type }) => {
        if (type === FrameType.hello) return
        scheduler.after(0, REPORT_FAILURE, () => {
          throw new Error(`${target.host} answered a node of another cluster with a frame of type ${type}`)
        })
      }),
    onClose: () => undefined,
  })
  context.after(context.durationMs(), () => connection.destroy())
  return true
}

function foreignHello(name: string, { random, cluster }: FaultContext): Uint8Array {
  const isOtherVersion = random.chance(0.3)
  const clusterId = cluster.nodes.find((node) => node.running !== null)?.running?.status().clusterId ?? ''
  return makeFrame(FrameType.hello, (writer) => {
    writer.u8(isOtherVersion ? PROTOCOL_VERSION - 1 : PROTOCOL_VERSION)
    writer.byteString(isOtherVersion ? clusterId : FOREIGN_CLUSTER)
    writer.varint(random.between(1, cluster.nodes.length))
    writer.varint(1)
    writer.byteString(name)
    writer.byteString(utf8ToBytes(name))
    writer.u16(PEER_PORT)
    writer.u64(0)
  })
}
