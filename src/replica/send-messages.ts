/** Passes Raft messages to the transport, batched by peer. */
import type { GroupId } from '../base/ids.ts'
import type { Message } from '../raft/message.ts'
import { encodeMessage } from '../raft/message-codec.ts'
import type { Transport } from './transport/transport.ts'

export function sendMessages(
  transport: Pick<Transport, 'sendRaft'>,
  group: GroupId,
  messages: readonly Message[],
): void {
  const [first] = messages
  if (first === undefined) return
  if (messages.length === 1) {
    transport.sendRaft(group, first.to, messages, encodeMessage)
    return
  }
  for (const [peer, toPeer] of Map.groupBy(messages, ({ to }) => to))
    transport.sendRaft(group, peer, toPeer, encodeMessage)
}
