/**
 * Tells peers that this process is alive while its event loop is too busy to send Raft heartbeats
 * (docs/internals/design/keepalives.md). Best effort: a lost keepalive costs at most an election.
 */
import type { Address } from './network.ts'

export type KeepaliveTarget = {
  readonly address: Address
  /** Sent once, at the start of a dedicated connection. */
  readonly hello: Uint8Array
  /** Sent repeatedly while the event loop is busy. */
  readonly message: Uint8Array
}

export interface Keepalive {
  /** Returns a function that removes the target and closes its connection. */
  add(target: KeepaliveTarget): () => void
}
