/** What the receivers of records and of files have in common: their timeouts, their progress and their result. */
import type { ReplicaId } from '../../base/ids.ts'
import type { LogPosition, Term } from '../../base/log-entry.ts'
import type { AppliedRecord } from '../state/engine-records.ts'
import type { StagedSnapshot } from '../state/staging-area.ts'
import type { StoredHash } from '../state/stored-hash.ts'

/** A transfer is idle once its sender has been silent for this long. */
export const IDLE_MS = 5_000
/** The same after the sender's connection has closed: long enough to reconnect. */
export const RECONNECT_MS = 1_000
/** What has arrived is discarded if no sender continues it within this time. */
export const ABANDONED_MS = 60 * 60_000

export type ReceivedRaftSnapshot = { readonly applied: AppliedRecord; readonly hash: StoredHash }

/** The snapshot that a replica is receiving. */
export type IncomingSnapshot = Readonly<
  Pick<StagedSnapshot, 'from' | 'index' | 'doneBytes' | 'totalBytes'>
> & {
  /** The sender is silent. */
  readonly isIdle: boolean
  readonly signsOfProgress: number
  readonly isFileCopy?: true
}

/**
 * Returns true if Raft accepts the snapshot, in which case a later Ready installs it. Returns null if the decision must wait,
 * and the sender then repeats its request. `term` is a term in which `from` led.
 */
export type OfferSnapshot = (
  position: LogPosition,
  membership: Uint8Array,
  from: ReplicaId,
  term: Term,
) => boolean | null
