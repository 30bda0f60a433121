/** A group's state at one log index, frozen for a backup by a local or a remote replica. */
import type { ByteString } from '../../../base/bytes.ts'
import type { KeyValue } from '../../../base/machine.ts'
import type { ChangesSince } from '../create/write-group.ts'

/** The caller must close it; until then the engine retains the snapshot's data on disk. */
export type FrozenReplica = {
  /** The applied record as stored in the engine. */
  readonly encoded: ByteString
  /** The state hash that the replica stored. */
  readonly digest: string
  /** Yields small pages in ascending key order. Each call starts from the beginning. */
  pages(): AsyncIterable<readonly KeyValue[]>
  /** Absent if the replica's node tracks no changes. */
  readonly changesSince?: ChangesSince
  /** Reports that the scheduled location now holds this state, so that the changes before it need no tracking. `keysMax` is its `scanCostOf`. */
  readonly commit?: (keysMax: number) => Promise<void>
  /** Throws if the replica has found corruption. */
  assertSound(): Promise<void>
  close(): Promise<void>
}

export type LocalState = FrozenReplica & {
  /** Returns the values of the first keys, at least one. A missing record gives null. */
  readonly read: (keys: readonly ByteString[]) => Promise<readonly (ByteString | null)[]>
}
