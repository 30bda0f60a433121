/**
 * Rebuilds one group by replaying its records in order, and decides whether the result is complete
 * (docs/internals/formats/log.md, "Torn writes and corruption").
 *
 * Position in the WAL alone proves nothing: entries are joined only if the preceding entry is present with
 * the expected term (logs that match there match on all earlier entries). Entries that do not join form a
 * separate fragment. After garbage collection the WAL may begin in the middle of a group's log, and a later
 * base record then shows that one fragment is the entire log. A group is intact if a single fragment remains,
 * it begins at the base, and no later loss could have affected it.
 */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type { GroupId } from '../../base/ids.ts'
import type { Entry, HardState, LogIndex, LogPosition } from '../../base/log-entry.ts'
import { INDEX_ZERO, TERM_ZERO } from '../../base/log-entry.ts'
import { GroupIndex } from './group-index.ts'
import { detachEntry, type GroupRecord } from './record-reader.ts'
import type { Cause } from './shared-log.ts'
import { type LogCorruption, type RecoveredGroup, UNKNOWN_PLACE } from './shared-log.ts'

export type Place = { readonly path: string; readonly segment: number; readonly offset: number }

type Record<Kind extends GroupRecord['kind']> = Extract<GroupRecord, { kind: Kind }>

/** Consecutive entries after `index.base`, which here only marks the start of the fragment. */
type Fragment = {
  readonly index: GroupIndex
  entries: Entry[]
  /** Later records that modify this fragment may have been lost. */
  isSuspect: boolean
}

type Base = { readonly position: LogPosition; readonly membership: Buffer; readonly segment: number }

const FRESH: HardState = { term: TERM_ZERO, vote: null, commit: INDEX_ZERO }
const ORIGIN: LogPosition = { term: TERM_ZERO, index: INDEX_ZERO }
/** A group with this many fragments cannot be reconstructed. The newest fragments are kept. */
const FRAGMENTS_MAX = 64

export class GroupReplay {
  readonly #group: GroupId
  #fragments: Fragment[] = []
  #base: Base | null = null
  #hardState: { readonly value: HardState; readonly segment: number } | null = null
  #hadLoss = false
  /**
   * This replay passed a loss, which may have included the base record. Unlike entries and votes, the base
   * cannot be recovered from peers.
   */
  #hasReplayedLoss = false
  #lacksHardState = false
  /** An earlier startup reported the group as corrupt, and it has not been repaired since. */
  #wasCorrupt = false
  /** That report included a lost vote. A hard state written since does not recover it. */
  #wasVoteLost = false
  #cause: Cause | null = null
  #highestSeen = 0

  constructor(group: GroupId) {
    this.#group = group
  }

  /** Notes that records of this group may have been lost at this point of the WAL. */
  markLoss(cause: Cause): void {
    for (const fragment of this.#fragments) fragment.isSuspect = true
    this.#hadLoss = true
    this.#hasReplayedLoss = true
    this.#lacksHardState = true
    this.#cause = this.#wasCorrupt ? this.#cause : cause
  }

  apply(record: Exclude<GroupRecord, { kind: 'dropGroup' }>, place: Place): void {
    switch (record.kind) {
      case 'entries':
        return this.#applyEntries(record, place)
      case 'hardState':
        this.#hardState = { value: record.hardState, segment: place.segment }
        this.#lacksHardState = false
        return
      case 'base':
        return this.#applyBase(record, place)
      case 'damage':
        return this.#applyCorruption(record)
      case 'repaired':
        return this.#applyRepaired(record)
    }
  }

  /** Returns the recovered group for the replica host, and the WAL's own index of it. */
  finish(): { readonly recovered: RecoveredGroup; readonly index: GroupIndex } {
    const corruption = this.#isIntact() ? null : this.#corruption()
    const { index, entries } = this.#baseFragment() ?? this.#newFragment(this.#base?.position ?? ORIGIN)
    assert(entries.length === index.last - index.base.index)
    const hardState = this.#hardState?.value ?? FRESH
    if (this.#hardState !== null) index.setHardState(hardState, this.#hardState.segment)
    if (this.#base !== null) {
      index.setBase(this.#base.position, this.#base.membership, this.#base.segment, true)
    }
    // The lost entries may include committed ones, so clamp the commit index to the last recovered entry.
    const isBeyond = corruption !== null && hardState.commit > index.last
    const recovered = {
      group: this.#group,
      hardState: isBeyond ? { ...hardState, commit: index.last } : hardState,
      base: index.base,
      membership: index.membership,
      entries: entries.map(detachEntry),
      corruption,
    }
    return { recovered, index }
  }

  #isIntact(): boolean {
    if (this.#wasCorrupt || this.#lacksHardState) return false
    if (this.#base === null && (this.#hadLoss || this.#hasReplayedLoss)) return false
    const main = this.#baseFragment()
    if (main === null) return this.#fragments.length === 0 && this.#base === null
    return this.#fragments.length === 1 && !main.isSuspect
  }

  /** The fragment that begins at the base. */
  #baseFragment(): Fragment | null {
    const { index, term } = this.#base?.position ?? ORIGIN
    const found = this.#fragments.find((fragment) => fragment.index.base.index === index)
    return found?.index.base.term === term ? found : null
  }

  #corruption(): LogCorruption {
    const last = this.#fragments.at(-1)?.index.base.index ?? 0
    const cause = this.#cause ?? { ...UNKNOWN_PLACE, detail: `no records before entry ${last + 1}` }
    const highest = Math.max(this.#highestSeen, this.#fragments.at(-1)?.index.last ?? 0)
    const isVoteLost = this.#wasVoteLost || this.#lacksHardState
    return { ...cause, lastSyncedIndex: highest as LogIndex, isVoteLost }
  }

  #applyEntries(record: Record<'entries'>, place: Place): void {
    const { previous, entries } = record
    this.#highestSeen = Math.max(this.#highestSeen, previous.index + entries.length)
    const at = this.#fragments.findLastIndex(({ index }) => index.termAt(previous.index) === previous.term)
    let fragment = this.#fragments[at]
    if (fragment === undefined) {
      this.#forgetFrom(previous.index + 1)
      fragment = this.#newFragment(previous)
      this.#fragments.push(fragment)
      if (this.#fragments.length > FRAGMENTS_MAX) this.#fragments.splice(1, 1)
    } else {
      // These entries replace all later fragments.
      this.#fragments.length = at + 1
    }
    let bytes = 0
    for (const entry of entries) bytes += entry.payload.length
    fragment.entries.length = previous.index - fragment.index.base.index
    fragment.index.beginEntries(previous.index + 1, place.segment, bytes)
    for (const entry of entries) {
      fragment.index.extend(entry.term)
      fragment.entries.push(entry)
    }
    fragment.isSuspect = false
  }

  /** Discards the entries from `first` onwards, which are being replaced. */
  #forgetFrom(first: number): void {
    this.#fragments = this.#fragments.filter(({ index }) => index.base.index < first)
    for (const { index, entries } of this.#fragments) {
      if (index.last < first) continue
      index.truncate(first)
      entries.length = index.last - index.base.index
    }
  }

  #applyBase(record: Record<'base'>, place: Place): void {
    const { position, membership, discardsTail } = record
    this.#highestSeen = Math.max(this.#highestSeen, position.index)
    this.#base = { position, membership: Buffer.from(membership), segment: place.segment }
    if (discardsTail) {
      this.#fragments = [this.#newFragment(position)]
      this.#hadLoss = this.#wasCorrupt
      return
    }
    const at = this.#fragments.findLastIndex(({ index }) => index.termAt(position.index) === position.term)
    const fragment = this.#fragments[at]
    if (fragment === undefined) {
      const main = this.#newFragment(position)
      main.isSuspect = this.#hadLoss
      const later = this.#fragments.filter(({ index }) => index.base.index > position.index)
      this.#fragments = [main, ...later]
      return
    }
    fragment.entries.splice(0, position.index - fragment.index.base.index)
    fragment.index.setBase(position, membership, place.segment, true)
    this.#fragments.splice(0, at)
  }

  #applyCorruption(record: Record<'damage'>): void {
    const { path, offset, detail, lastSyncedIndex } = record.corruption
    this.#wasCorrupt = true
    this.#wasVoteLost = record.corruption.isVoteLost
    this.#hadLoss = true
    this.#cause = { path, offset, detail }
    this.#highestSeen = Math.max(this.#highestSeen, lastSyncedIndex ?? 0)
    // The replica only received the entries up to here. Ignore later ones even if their sector is readable
    // again.
    this.#forgetFrom(record.lastKept + 1)
  }

  /** Marks the replayed entries as intact if they end at the position where the group was repaired. */
  #applyRepaired(record: Record<'repaired'>): void {
    const { position } = record
    const last = this.#fragments.at(-1)
    // If entries are missing although no loss was seen, their segments were garbage collected. A later base
    // record confirms that.
    const isCollected = last === undefined || (!this.#hasReplayedLoss && last.index.last < position.index)
    if (isCollected) this.#fragments.push(this.#newFragment(position))
    else if (last.index.last !== position.index || last.index.lastTerm !== position.term) return
    for (const fragment of this.#fragments) fragment.isSuspect = false
    this.#wasCorrupt = false
    this.#wasVoteLost = false
    this.#hadLoss = false
    this.#lacksHardState = false
  }

  #newFragment(origin: LogPosition): Fragment {
    const index = new GroupIndex(this.#group)
    index.implyBase(origin)
    return { index, entries: [], isSuspect: false }
  }
}
