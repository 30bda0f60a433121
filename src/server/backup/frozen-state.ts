/** A group's state at one log index, frozen for a backup by a local or a remote replica. */
import type { ByteString } from '../../base/bytes.ts'
import type { KeyValue } from '../../base/machine.ts'
import type { StateChanges } from '../../storage/backup/write-group.ts'

/** The caller must close it; until then the engine retains the snapshot's data on disk. */
export type FrozenState = {
  /** The applied record as stored in the engine. */
  readonly encoded: ByteString
  /** The state hash that the replica stored. */
  readonly digest: string
  /** Yields small pages in ascending key order. Each call starts from the beginning. */
  pages(): AsyncIterable<readonly KeyValue[]>
  /** Absent if the changes since the previous backup were not tracked. */
  readonly changes?: StateChanges
  /** Throws if the replica has found corruption. */
  assertSound(): Promise<void>
  close(): Promise<void>
}
