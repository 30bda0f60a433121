/**
 * Tracks each group's state while the WAL is being written. Encodes records into frames, and rejects a record
 * that is inconsistent with the group's earlier ones (an index gap, a decreasing term, a changed vote).
 *
 * Failure model: an inconsistent record is a bug in the caller. `put` throws and the process must exit,
 * because part of the append may already be in the frame.
 */
import assert from 'node:assert/strict'
import type { GroupId } from '../../base/ids.ts'
import type { Entry, HardState } from '../../base/log-entry.ts'
import { unreachable } from '../../base/unreachable.ts'
import type { FrameWriter } from './frame-writer.ts'
import { GroupIndex } from './group-index.ts'
import { FRAME_BYTES_MAX } from './log-format.ts'
import type { LogCorruption, LogRecord, RecoveredGroup } from './shared-log.ts'

/**
 * Upper bound on a record's size excluding payloads, including its share of sector tags and the group list.
 */
export const RECORD_OVERHEAD_BYTES = 96
const ENTRY_OVERHEAD_BYTES = 20

export class GroupTracker {
  readonly groups: Map<number, GroupIndex>
  /** No segment is removed until these groups are repaired. */
  readonly corruptGroups: Map<number, LogCorruption>

  constructor(groups: Map<number, GroupIndex>, corruptGroups: Map<number, LogCorruption>) {
    this.groups = groups
    this.corruptGroups = corruptGroups
  }

  /** The groups that need this segment or an older one. */
  groupsUpTo(segment: number): readonly GroupId[] {
    return [...this.groups.values()]
      .filter((index) => index.oldestSegment() <= segment)
      .map(({ group }) => group)
  }

  /** Upper bound on the frame space that the records need if they are the next to be `put`. */
  boundOf(records: readonly LogRecord[]): number {
    let bytes = 0
    let newCorruptionBytes = 0
    for (let at = 0; at < records.length; at++) {
      const record = records[at] as LogRecord
      bytes += RECORD_OVERHEAD_BYTES
      if (record.kind === 'entries') bytes += boundOfEntries(record.entries)
      else if (record.kind === 'base') bytes += record.membership.length
      else if (record.kind === 'whole')
        bytes += 2 * RECORD_OVERHEAD_BYTES + record.membership.length + boundOfEntries(record.entries)
      else if (record.kind === 'damaged') {
        bytes += boundOfCorruption(record.corruption)
        newCorruptionBytes += boundOfCorruption(record.corruption)
      }
      if (record.kind === 'hardState' || record.kind === 'whole') {
        const known = this.corruptGroups.get(record.group)
        bytes += newCorruptionBytes + (known === undefined ? 0 : boundOfCorruption(known))
      }
    }
    // Each sector needs one tag byte. The bytes that tags replace move to the end of the frame, where their sectors need tags
    // too.
    bytes += Math.ceil(bytes / 256)
    if (bytes > FRAME_BYTES_MAX / 2) assert.fail(`an append of ${bytes} bytes`)
    return bytes
  }

  /**
   * Compares every field that `put` validates later records against. Logs whose last entries match are
   * identical (Raft §5.3).
   */
  agreesWith({ group, base, entries, hardState }: RecoveredGroup): boolean {
    const index = this.groups.get(group)
    if (index === undefined) return false
    const last = entries.at(-1) ?? base
    const { term, vote } = index.hardState ?? hardState
    const hasEntries =
      base.index === index.base.index && last.index === index.last && last.term === index.lastTerm
    return hasEntries && hardState.term === term && hardState.vote === vote
  }

  /** `segment` is the segment that `writer`'s frame will be written to. */
  put(writer: FrameWriter, segment: number, record: LogRecord): void {
    switch (record.kind) {
      case 'entries':
        if (record.entries.length > 0) this.#putEntries(writer, segment, record.group, record.entries)
        return
      case 'hardState':
        return this.#putHardState(writer, segment, record.group, record.hardState)
      case 'base': {
        const { group, position, membership, discardsTail } = record
        const index = this.#indexOf(group)
        const isNew = index.baseSegment === 0 && index.last === 0
        assert(position.index >= index.base.index, `group ${group}: base regresses to ${position.index}`)
        const isKnown = index.termAt(position.index) === position.term
        assert(
          isNew || discardsTail || isKnown,
          `group ${group}: no entry ${position.index} in term ${position.term}`,
        )
        index.setBase(position, membership, segment, !discardsTail)
        return writer.base(group, position, membership, discardsTail)
      }
      case 'dropGroup':
        this.groups.delete(record.group)
        this.corruptGroups.delete(record.group)
        return writer.dropGroup(record.group)
      case 'damaged': {
        // Only a repair clears `isVoteLost`.
        const isVoteLost =
          record.corruption.isVoteLost || this.corruptGroups.get(record.group)?.isVoteLost === true
        const corruption = { ...record.corruption, isVoteLost }
        this.corruptGroups.set(record.group, corruption)
        return writer.corruption(record.group, this.#indexOf(record.group).last, corruption)
      }
      case 'whole':
        return this.#putWhole(writer, segment, record)
      case 'repaired': {
        const index = this.#indexOf(record.group)
        this.corruptGroups.delete(record.group)
        writer.repaired(record.group, index.last, index.lastTerm)
        if (index.hardState !== null) this.#putHardState(writer, segment, record.group, index.hardState)
        return
      }
      default:
        unreachable(record)
    }
  }

  #putWhole(writer: FrameWriter, segment: number, record: Extract<LogRecord, { kind: 'whole' }>): void {
    const { group, base, membership, entries, hardState } = record
    const index = this.#indexOf(group)
    const corruption = this.corruptGroups.get(group)
    // Accept the new base of a corrupt group: the record that reset the group may have been lost, in which case the base in the
    // index predates the reset.
    if (corruption !== undefined) index.setBase(base, membership, segment, false)
    // A lost vote may have become readable again. The replica never saw it, so it still counts as lost.
    if (corruption?.isVoteLost === true) index.hardState = null
    this.put(writer, segment, { kind: 'base', group, position: base, membership, discardsTail: true })
    this.put(writer, segment, { kind: 'entries', group, entries })
    this.#putHardState(writer, segment, group, hardState)
  }

  #putHardState(writer: FrameWriter, segment: number, group: GroupId, hardState: HardState): void {
    const index = this.#indexOf(group)
    const before = index.hardState
    const { term, vote } = hardState
    if (before !== null && term < before.term) assert.fail(`group ${group}: term regresses to ${term}`)
    const votesAgain = before !== null && term === before.term && before.vote !== null && vote !== before.vote
    if (votesAgain) assert.fail(`group ${group}: vote changes in term ${term}`)
    index.setHardState(hardState, segment)
    writer.hardState(group, hardState)
    // Replay treats a hard state after a loss as proof that the group is intact. A hard state written by a
    // corrupt replica proves nothing, so repeat the corruption record after it: a later loss could destroy every
    // earlier corruption record.
    const corruption = this.corruptGroups.get(group)
    if (corruption !== undefined) writer.corruption(group, index.last, corruption)
  }

  #putEntries(writer: FrameWriter, segment: number, group: GroupId, entries: readonly Entry[]): void {
    const index = this.#indexOf(group)
    const first = (entries[0] as Entry).index
    const previousTerm = index.termAt(first - 1)
    if (previousTerm === null)
      assert.fail(`group ${group}: entry ${first} does not follow ${index.base.index}–${index.last}`)
    const before = writer.recordBytes
    index.beginEntries(first, segment, 0)
    for (let at = 0; at < entries.length; at++) {
      const entry = entries[at] as Entry
      assert(entry.index === first + at, 'the entries of a record must be consecutive')
      index.extend(entry.term)
    }
    writer.entries(group, previousTerm, entries)
    const bytes = writer.recordBytes - before
    index.addEntryBytes(bytes)
  }

  #indexOf(group: GroupId): GroupIndex {
    let index = this.groups.get(group)
    if (index === undefined) {
      index = new GroupIndex(group)
      this.groups.set(group, index)
    }
    return index
  }
}

function boundOfEntries(entries: readonly Entry[]): number {
  let bytes = 0
  for (let at = 0; at < entries.length; at++)
    bytes += (entries[at] as Entry).payload.length + ENTRY_OVERHEAD_BYTES
  return bytes
}

/** UTF-8 needs at most four bytes per character. */
function boundOfCorruption({ path, detail }: LogCorruption): number {
  return RECORD_OVERHEAD_BYTES + 4 * (path.length + detail.length)
}
