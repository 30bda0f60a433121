/**
 * Keeps the local replicas from compacting entries that the archive does not have yet. Followers hold them too, because
 * any node may become the archiver.
 *
 * Failure model: retention never blocks writes. The entries are released when they exceed their size limit or disk space
 * runs low, and the archiver then records a gap.
 */

import type { GroupId } from '../../../base/ids.ts'
import type { LogIndex } from '../../../base/log-entry.ts'
import type { Clock } from '../../../env/clock.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import type { LogRetention } from '../../../replica/log/log-holds.ts'

/** The limit on the size of the entries retained for the archiver, which is needed because the log is kept in memory. */
const HELD_BYTES_MAX = 128 * 1024 * 1024
/**
 * Entries are retained only while at least this much of the disk budget is left. With less, they could cause writes to be
 * rejected.
 */
export const AVAILABLE_BYTES_MIN = 32 * 1024 * 1024

/** Beyond this share of the memory limit, entries are retained only while twice that share is spare. */
const HELD_SHARE = 1 / 8

export function heldBytesMax(limitBytes: number, spareBytes: number): number {
  const shareBytes = limitBytes * HELD_SHARE
  return spareBytes >= 2 * shareBytes ? HELD_BYTES_MAX : Math.min(HELD_BYTES_MAX, shareBytes)
}

export type HoldSources = {
  readonly clock: Clock
  readonly groups: () => Iterable<AnyGroup>
  /** False while the cluster does not archive, or this node's disk is short of space. */
  readonly mayHold: () => boolean
  readonly bytesMax: () => number
}

export class LogHold implements LogRetention {
  readonly #sources: HoldSources
  /**
   * The last archived index of each group. A group that is missing here retains its whole log, as all groups do after a
   * restart.
   */
  #archived: ReadonlyMap<number, number> = new Map()
  #releasedMs: number

  constructor(sources: HoldSources) {
    this.#sources = sources
    this.#releasedMs = sources.clock.monotonicMs()
  }

  /** Call with the last archived index of every group. */
  release(archived: ReadonlyMap<number, number>): void {
    this.#archived = archived
    this.#releasedMs = this.#sources.clock.monotonicMs()
  }

  /** The time since an archiver last completed a round, or since this node started. */
  get silenceMs(): number {
    return this.#sources.clock.monotonicMs() - this.#releasedMs
  }

  /** The payload bytes of the local entries that are not known to be archived. */
  get unarchivedBytes(): number {
    let bytes = 0
    for (const { id, raft } of this.#sources.groups()) bytes += raft.bytesAfter(this.#archivedIndex(id))
    return bytes
  }

  heldAfter(group: GroupId): LogIndex | null {
    const { mayHold, bytesMax } = this.#sources
    return mayHold() && this.unarchivedBytes <= bytesMax() ? this.#archivedIndex(group) : null
  }

  #archivedIndex(group: GroupId): LogIndex {
    return (this.#archived.get(group) ?? 0) as LogIndex
  }
}
