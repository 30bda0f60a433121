/** The disk space and memory of this node and its peers, as a replica sees it (docs/operations/disk-space.md). */

import type { StorageError } from '../../base/errors/errors.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { COPY_COSTS, type MemoryLeases, type ReplicationMemory } from '../../base/memory-lease.ts'
import { UNLEASED_BYTES_MAX } from '../../base/memory-plan.ts'
import type { Message } from '../../raft/message.ts'

/** Unless a refusal is final, the gateway retries the write. */
export type Refusal = { readonly error: StorageError; readonly isFinal: boolean }

/** The disk space that a file copy may use, on the sender for its checkpoint and on the receiver for the files. */
export interface FileSpace {
  /** Returns the function that ends the reservation, or null if the disk cannot spare the bytes beside the other reservations. */
  reserveForFiles(bytes: number): (() => void) | null
  /** The disk is full, or is about to be. */
  readonly isSpaceLow: boolean
  /** A copy of the group's records fits on the disk. */
  acceptsSnapshot(group: GroupId): boolean
}

/** Without `space`, the disk has no limit. */
export function reserveFileSpace(space: FileSpace | undefined, bytes: number): (() => void) | null {
  return space === undefined ? () => {} : space.reserveForFiles(bytes)
}

export interface SpaceGate extends FileSpace {
  readonly workingMemory: MemoryLeases & ReplicationMemory
  /** Charges the rows that a command adds to the memory budget, or returns why they do not fit. */
  admitRows(command: unknown, bytes: number): Refusal | null
  /** Charges a write that adds data to the budget, or returns why it does not fit. */
  admit(group: GroupId, bytes: number): StorageError | null
  /** Returns why a command that rewrites values must wait for a compaction; null for any other command. */
  admitRewrite(group: GroupId, command: unknown): StorageError | null
  /** Whether the disk of this node or of any peer is full. */
  readonly isAnyDiskFull: boolean
  /** No majority of the group has space, so another leader would reject writes too. */
  isQuorumFull(group: GroupId): boolean
  /** The local replica has no space for more entries, and the group can commit without it. */
  isPaused(group: GroupId): boolean
  isPeerPaused(group: GroupId, peer: ReplicaId): boolean
  peerAcceptsSnapshot(group: GroupId, peer: ReplicaId): boolean
  isPeerFull(peer: ReplicaId): boolean
  /** The size of the local replica's engine; 0 until it has been measured. */
  dataBytesOf(group: GroupId): number
}

type SpaceWorld = { readonly shortage: () => StorageError | null; readonly space?: SpaceGate }

/** This node is short of disk or memory, and another leader of the group may not be. */
export function isOnlyNodeLow(world: SpaceWorld, group: GroupId): boolean {
  return world.shortage() !== null && world.space?.isQuorumFull(group) !== true
}

/** The free-space queries of a replica's admission control. */
export type SpaceFacts = {
  /** Charges a write that adds data to the space budget, or returns why it is rejected. */
  readonly admitGrowth: (bytes: number) => StorageError | null
  /** Returns why the rows of a command, or its copies, do not fit into memory. */
  readonly admitMemory: SpaceGate['admitRows']
  readonly admitRewrite: (command: unknown) => StorageError | null
  /** This node is short of disk or memory, and another leader may accept the write. */
  readonly isHandingOver: () => boolean
}

export function spaceFacts(world: SpaceWorld, group: GroupId): SpaceFacts {
  return {
    admitGrowth: (bytes) => world.shortage() ?? world.space?.admit(group, bytes) ?? null,
    admitMemory: (command, bytes) => {
      if (world.space === undefined) return null
      const error =
        bytes > UNLEASED_BYTES_MAX ? world.space.workingMemory.admitEntry(bytes * COPY_COSTS.entry) : null
      // A retry would follow the later writes of its connection.
      return error === null ? world.space.admitRows(command, bytes) : { error, isFinal: true }
    },
    admitRewrite: (command) => world.space?.admitRewrite(group, command) ?? null,
    isHandingOver: () => isOnlyNodeLow(world, group),
  }
}

/**
 * Removes appends that carry entries to a follower that is paused for lack of disk space. The follower would drop them, and
 * Raft would resend them with every heartbeat.
 */
export function withoutPausedAppends(
  space: SpaceGate | undefined,
  group: GroupId,
  messages: readonly Message[],
): readonly Message[] {
  if (space?.isAnyDiskFull !== true) return messages
  return messages.filter(
    (one) => one.kind !== 'append' || one.entries.length === 0 || !space.isPeerPaused(group, one.to),
  )
}
