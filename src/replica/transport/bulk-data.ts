/** Flow control for snapshots and log history, which share a connection with heartbeats and the appends of other groups. */
import type { ReplicaId } from '../../base/ids.ts'
import { type Clock, sleep } from '../../env/clock.ts'
import type { Transport } from './transport.ts'

const SEND_BUFFER_POLL_MS = 5

/** Resolves once the connection's send buffer is short, the connection is down, or `isCancelled` returns true. */
export async function untilSendable(
  { transport, clock }: { readonly transport: Transport; readonly clock: Clock },
  to: ReplicaId,
  isCancelled: () => boolean,
): Promise<void> {
  while (transport.isConnected(to) && !transport.hasCapacity(to) && !isCancelled())
    await sleep(clock, SEND_BUFFER_POLL_MS)
}
