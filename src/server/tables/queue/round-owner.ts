/** What the rounds of a commit queue use of their queue and of the node. */

import type { GroupId, ReplicaId } from '../../../base/ids.ts'
import type { MemoryLeases } from '../../../base/memory-lease.ts'
import type { TableParts } from '../call/call.ts'
import type { Holds } from './holds.ts'
import type { QueuedFrame } from './queued-frame.ts'
import type { ShardStates } from './shard-states.ts'

export type QueueSources = Pick<
  TableParts,
  'clock' | 'random' | 'catalog' | 'reader' | 'router' | 'feeds' | 'outbox'
> & {
  readonly workingMemory: MemoryLeases
  /** The node has no volume, so each commit waits for an object store. */
  readonly awaitsUploads?: boolean
  /** The other node that leads the group, if frames can be forwarded to it. */
  readonly remoteLeaderOf: (group: GroupId) => ReplicaId | null
}

/** The queue, as its rounds see it. */
export interface RoundOwner {
  readonly sources: QueueSources
  readonly states: ShardStates
  readonly holds: Holds
  readonly isLeader: boolean
  readonly hasRemoteLeader: boolean
  readonly isPipelined: boolean
  repeat(frames: readonly QueuedFrame[]): void
  repeatAfterHold(frame: QueuedFrame): void
  /** Call when a shard may have become free. */
  advance(): void
}
