/** The main thread's side of `Keepalive`: records event loop iterations and passes the targets to the sending thread. */
import type { Keepalive, KeepaliveTarget } from '../../env/keepalive.ts'
import type { PeerCertificates } from '../network/peer-certificates.ts'
import { type KeepaliveUpdate, sharedClockMs } from './keepalive-contract.ts'

export interface NodeKeepalive extends Keepalive {
  /** Call whenever a timer fires. On a node with peers, that happens at least twice per heartbeat interval. */
  recordTurn(): void
}

export function createNodeKeepalive(
  electionTimeoutMs: number,
  certificates: Pick<PeerCertificates, 'read'> | null,
  post: (update: KeepaliveUpdate) => void,
): NodeKeepalive {
  const lastTurn = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT))
  const targets = new Map<number, KeepaliveTarget>()
  const publish = (): void =>
    post({ lastTurn, electionTimeoutMs, targets, certificates: certificates?.read() ?? null })
  let nextId = 0

  function recordTurn(): void {
    if (targets.size > 0) Atomics.store(lastTurn, 0, sharedClockMs())
  }

  function add(target: KeepaliveTarget): () => void {
    const id = nextId++
    targets.set(id, target)
    recordTurn()
    publish()
    return () => {
      if (targets.delete(id)) publish()
    }
  }

  return { add, recordTurn }
}
