/** Routes snapshot requests to the receiver of the group they name. */
import type { ByteReader } from '../../base/byte-reader.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { readGroupId } from '../../base/read-group-id.ts'
import type { Raft } from '../../raft/raft.ts'
import type { GroupHealth } from '../health/replica-health.ts'
import { writeDeclined } from '../snapshot/files/file-codec.ts'
import { writeStatus } from '../snapshot/snapshot-codec.ts'
import type { RaftSnapshotReceiver } from '../snapshot/snapshot-receiver.ts'
import { RequestKind } from '../transport/request-kinds.ts'
import type { Respond, Transport } from '../transport/transport.ts'

type ReceivingGroup = {
  readonly health: GroupHealth
  readonly raft: Pick<Raft, 'commit'>
  readonly receiver: RaftSnapshotReceiver
}
type SendingGroup = { readonly sendState: (to: ReplicaId) => boolean }

/** The lookups return null if this node has no such replica or is stopping. The request is then rejected. */
export type RaftSnapshotParties = {
  readonly receiving: (id: GroupId) => ReceivingGroup | null
  readonly hasSpace?: (id: GroupId) => boolean
  readonly sending: (id: GroupId) => SendingGroup | null
}

const STARTING_KINDS: ReadonlySet<number> = new Set([RequestKind.snapshotOpen, RequestKind.filesProbe])

export function routeRaftSnapshots(transport: Pick<Transport, 'handle'>, parties: RaftSnapshotParties): void {
  const route = (
    kind: number,
    take: (group: ReceivingGroup, from: ReplicaId, body: ByteReader, respond: Respond) => void,
  ): void =>
    transport.handle(kind, (from, body, respond) => {
      // The group ID is the first field of each request. The receiver decodes the whole body again.
      const id = body.peekVarint() as GroupId
      const group = parties.receiving(id)
      const isStart = STARTING_KINDS.has(kind)
      if (from === null || group?.health.kind !== 'healthy') respond(null)
      else if (isStart && parties.hasSpace?.(id) === false) respond(null)
      else take(group, from, body, respond)
    })
  route(RequestKind.snapshotOpen, ({ receiver }, ...request) => receiver.open(...request))
  route(RequestKind.snapshotCompare, ({ receiver }, ...request) => receiver.compare(...request))
  route(RequestKind.snapshotChunk, ({ receiver }, ...request) => receiver.chunk(...request))
  route(RequestKind.snapshotEnd, ({ receiver }, ...request) => receiver.end(...request))
  // A repair has no file receiver. It declines at once, because the sender serves one transfer per peer and the repair needs records.
  route(RequestKind.filesProbe, ({ receiver: { files } }, _from, body, respond) =>
    files === undefined ? respond((writer) => writer.u8(0)) : files.probe(body, respond),
  )
  route(RequestKind.filesOffer, ({ receiver: { files } }, from, body, respond) =>
    files === undefined ? respond(writeDeclined) : files.offer(from, body, respond),
  )
  route(RequestKind.filesPoll, ({ receiver: { files } }, from, body, respond) =>
    files === undefined ? respond(writeDeclined) : files.poll(from, body, respond),
  )
  route(RequestKind.snapshotStatus, ({ raft, receiver: { incoming, files } }, from, _body, respond) => {
    // Without an answer, a leader keeps waiting for the other sender.
    if (files?.isRecovering === true) return respond(null)
    const other = incoming === null || incoming.isIdle || incoming.from === from ? null : incoming
    respond((writer) => writeStatus(writer, { commit: raft.commit, other }))
  })
  transport.handle(RequestKind.sendState, (from, body, respond) => {
    const group = parties.sending(readGroupId(body))
    const isSending = from !== null && group?.sendState(from) === true
    respond(isSending ? () => {} : null)
  })
}
