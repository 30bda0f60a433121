/** Routes snapshot requests to the receiver of the group they name. */
import type { ByteReader } from '../../base/byte-reader.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { readGroupId } from '../../base/read-group-id.ts'
import type { GroupHealth } from '../group-contract.ts'
import { RequestKind } from '../request-kinds.ts'
import type { Respond, Transport } from '../transport/transport.ts'
import type { RaftSnapshotReceiver } from './snapshot-receiver.ts'

type ReceivingGroup = { readonly health: GroupHealth; readonly receiver: RaftSnapshotReceiver }
type SendingGroup = { readonly sendState: (to: ReplicaId) => boolean }

/** The lookups return null if this node has no such replica or is stopping. The request is then rejected. */
export type RaftSnapshotParties = {
  readonly receiving: (id: GroupId) => ReceivingGroup | null
  readonly hasSpace?: (id: GroupId) => boolean
  readonly sending: (id: GroupId) => SendingGroup | null
}

export function routeRaftSnapshots(transport: Pick<Transport, 'handle'>, parties: RaftSnapshotParties): void {
  const route = (
    kind: number,
    take: (receiver: RaftSnapshotReceiver, from: ReplicaId, body: ByteReader, respond: Respond) => void,
  ): void =>
    transport.handle(kind, (from, body, respond) => {
      // The group ID is the first field of each request. The receiver decodes the whole body again.
      const group = parties.receiving(body.peekVarint() as GroupId)
      if (from === null || group?.health.kind !== 'healthy') respond(null)
      else take(group.receiver, from, body, respond)
    })
  route(RequestKind.snapshotBegin, (receiver, from, body, respond) => {
    if (parties.hasSpace?.(body.peekVarint() as GroupId) === false) respond(null)
    else receiver.begin(from, body, respond)
  })
  route(RequestKind.snapshotChunk, (receiver, from, body, respond) => receiver.chunk(from, body, respond))
  route(RequestKind.snapshotUpdate, (receiver, from, body, respond) => receiver.update(from, body, respond))
  route(RequestKind.snapshotEnd, (receiver, from, body, respond) => receiver.end(from, body, respond))
  transport.handle(RequestKind.sendState, (from, body, respond) => {
    const group = parties.sending(readGroupId(body))
    const isSending = from !== null && group?.sendState(from) === true
    respond(isSending ? () => {} : null)
  })
}
