/**
 * One execution of one command: what it has read, what it lacks, what it writes.
 *
 * A command reads everything first. Reads that memory can't answer return undefined and are noted;
 * the command then returns undefined and runs again once they are there. Nothing of such a run
 * survives but the list of needs.
 *
 * Invariants kept here, so that no command can forget them: the key count follows every key record
 * that appears or vanishes, the index follows every change of an expiry, a hash that is replaced or
 * deleted leaves a garbage record, whatever changes a key draws a new revision for it.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../base/bytes.ts'
import type {
  Context,
  Done,
  Found,
  KeyRange,
  KeyValue,
  MachineEvent,
  MachineView,
  Need,
  RangePart,
  Walk,
  WalkSource,
  Write,
} from '../base/machine.ts'
import {
  COMMAND_WRITE_BYTES_MAX,
  META_PARTITION,
  META_PREFIX,
  RECORD_KEY_BYTES_MAX,
} from '../base/machine.ts'
import { DATABASES_VERSION, databasesAt } from './databases.ts'
import { KEY_TOO_LONG, TOO_MUCH_READ, TOO_MUCH_WRITTEN } from './errors.ts'
import { addCounts, countExpiry, countKey, type KeyCounts, storeCounts } from './key-counts.ts'
import { expiryOf, type KeyEntry, makeKeyEntry, trailerFlagsOf } from './key-entry.ts'
import {
  isTrace,
  makeTraceRecord,
  memberVersion,
  NO_EXPIRY,
  NO_MEMBERS,
  recordExpireMs,
  recordOfStored,
  withTrailer,
} from './record.ts'
import {
  expiryCountsKey,
  expiryIndexKey,
  garbageKey,
  keyCountKey,
  keyRecordKey,
  readU64,
  u64Bytes,
  VERSION_COUNTER_KEY,
} from './record-keys.ts'
import type { Reply } from './reply.ts'
import { hashKey, slotOf } from './slot.ts'
import { encodeScope, type Scope, type SlotRange, scopeOf } from './slots/scope.ts'

export type { KeyEntry }

/** Redis' classes: generic, string, list, set, hash, sorted set, stream, expired and new key. */
type EventClass = 'g' | '$' | 'l' | 's' | 'h' | 'z' | 't' | 'x' | 'n'

/** See `Walk` in base/machine.ts; waiting for logical time is this class's business. */
export type KvWalk = {
  readonly source: WalkSource
  readonly take: (page: readonly Found[]) => void
  readonly finish: () => Reply | undefined
}

/** What of a query is answered by a walk: nothing, what reads many records, whatever can be. */
export type Walks = 'none' | 'long' | 'all'

export type KvLimits = {
  /** Longest string value. */
  readonly maxValueBytes: number
  /** Values that one command of the log may read, and what housekeeping reads at a time. */
  readonly readBytesMax: number
  readonly pieceBytesMax: number
}

/** How long a WATCH of a key that doesn't exist can succeed; also how long its record stays. */
export const TRACE_MS = 3_600_000

const NO_WRITES: readonly Write[] = []

type DraftWrite = {
  readonly partition: number
  readonly key: ByteString
  value: ByteString | null
  readonly before: ByteString | null | undefined
  /** A key record gets its trailer at the end, when the revision is known. Null: the value is complete. */
  trailerFlags: number | null
}

export class KvTransaction {
  readonly timeMs: number
  readonly seed: number
  readonly machineVersion: number
  /** The selected database. */
  readonly database: number
  readonly limits: KvLimits
  /** Others than 'none' only for a query that stands alone. */
  readonly walks: Walks
  /** Null: the group has all slots that it was founded with, and no others. */
  readonly scope: Scope | null
  readonly #view: MachineView
  readonly #clockMs: number
  #needTimeMs = 0
  #neededKeys: ByteString[] | null = null
  #neededRanges: KeyRange[] | null = null
  #readBytes = 0
  /** Of the range that was read last. */
  #lastFrom = ''
  #lastBytes = 0
  #isRangeTooLarge = false
  #writes: DraftWrite[] | null = null
  #writtenBytes = 0
  #keyBytesMax = 0
  #clearsData = false
  #countChanges: number[] | null = null
  #isStampDue = false
  #usesRevision = false
  #walk: KvWalk | null = null
  #nextScope: ByteString | null = null
  #timeFloorMs = 0
  /** Null: no client listens. */
  #events: MachineEvent[] | null

  /** `clockMs`: the reader's clock for a query; the logical time itself for a log entry. */
  constructor(
    view: MachineView,
    context: Context,
    clockMs: number,
    limits: KvLimits,
    walks: Walks = 'none',
    database = 0,
  ) {
    this.database = database
    this.walks = walks
    this.scope = context.scope === '' ? null : scopeOf(context.scope)
    this.#view = view
    this.timeMs = context.timeMs
    this.seed = context.seed
    this.machineVersion = context.machineVersion
    this.#events = context.wantsEvents === true ? [] : null
    this.limits = limits
    this.#clockMs = clockMs
  }

  /**
   * The time from which replies report durations. Logical time stops while the log is quiet, so a query takes the reader's
   * clock if that is later. In a log entry it is the logical time.
   */
  get nowMs(): number {
    return Math.max(this.timeMs, this.#clockMs)
  }

  /** Null when absent, undefined when it isn't in memory (and is now noted as needed). */
  get(recordKey: ByteString): ByteString | null | undefined {
    const value = this.#view.get(recordKey)
    if (value === undefined) {
      this.#neededKeys ??= []
      this.#neededKeys.push(recordKey)
    } else if (value !== null) this.#readBytes += value.length
    return value
  }

  /** What clients stored. Undefined also where it is too much: then `needsTooMuch`. */
  range(range: KeyRange): readonly KeyValue[] | undefined {
    const part = this.part({ ...range, bytesMax: this.#readBytesMax })
    this.#isRangeTooLarge ||= part?.isCut === true
    return this.needsTooMuch ? undefined : part?.records
  }

  /** Bookkeeping, and whatever else is never large. */
  whole(range: KeyRange): readonly KeyValue[] | undefined {
    return this.part(range)?.records
  }

  part(range: KeyRange): RangePart | undefined {
    assert(range.limit > 0 && range.from < range.to)
    const part = this.#view.range(range)
    if (part === undefined) {
      this.#neededRanges ??= []
      this.#neededRanges.push(range)
      return undefined
    }
    // Who reads more of a range has it once.
    if (range.from === this.#lastFrom) this.#readBytes -= this.#lastBytes
    this.#lastFrom = range.from
    this.#lastBytes = part.bytes
    this.#readBytes += part.bytes
    return part
  }

  /** Of all that it has read. */
  get readBytes(): number {
    return this.#readBytes
  }

  /** More than may be in memory at once: `accept` refuses the command. */
  get needsTooMuch(): boolean {
    return this.#isRangeTooLarge || this.#readBytes > this.#readBytesMax
  }

  /** A query that can't be a walk holds up nobody, and only one node. */
  get #readBytesMax(): number {
    return this.limits.readBytesMax * (this.walks === 'all' ? 2 : 1)
  }

  /** Must be called at most once per key and execution: `openAll` for several keys. */
  open(key: ByteString, database = this.database): KeyEntry | undefined {
    const slot = slotOf(key)
    const recordKey = keyRecordKey(slot, hashKey(key), key, database)
    const bytes = this.get(recordKey)
    if (bytes === undefined) return undefined
    const entry = makeKeyEntry(key, database, slot, recordKey, bytes)
    if (entry.stored !== null && this.#isPast(entry.stored)) entry.live = null
    return entry
  }

  /** In the order of `keys`; equal keys share one entry. */
  openAll(keys: readonly ByteString[]): readonly KeyEntry[] | undefined {
    const entries: KeyEntry[] = []
    const byKey = new Map<ByteString, KeyEntry>()
    for (const key of keys) {
      const entry = byKey.get(key) ?? this.open(key)
      if (entry === undefined) continue
      byKey.set(key, entry)
      entries.push(entry)
    }
    return entries.length === keys.length ? entries : undefined
  }

  /** The record that clients see of what is stored for a key; null when there is none, or none any more. */
  visibleRecord(stored: ByteString | null): ByteString | null {
    return stored !== null && this.isVisible(stored) ? recordOfStored(stored) : null
  }

  /** Whether what a range read for a key is a value that clients see. */
  isVisible(stored: ByteString): boolean {
    return !isTrace(stored) && !this.#isPast(stored)
  }

  putRecord(entry: KeyEntry, record: ByteString): void {
    const before = entry.stored
    if (entry.live === null && this.#events !== null) {
      if (before !== null) this.notify('x', 'expired', entry)
      this.notify('n', 'new', entry)
    }
    this.#countExpiry(entry, this.machineVersion < DATABASES_VERSION ? NO_EXPIRY : recordExpireMs(record))
    if (before === null) countKey(this.#counts, entry.database, 1)
    else this.#abandonMembers(entry.slot, before, record)
    this.#moveExpiry(entry, expiryOf(entry), recordExpireMs(record))
    this.#writeStamped(entry, record)
    entry.stored = record
    entry.live = record
    entry.traceExpireMs = NO_EXPIRY
  }

  /** Removes what is stored, expired or not. */
  removeRecord(entry: KeyEntry): void {
    if (entry.stored === null) return
    this.#abandonMembers(entry.slot, entry.stored, null)
    this.removeEmptied(entry)
  }

  /** Removes a key whose members are gone already, or go on under another key. */
  removeEmptied(entry: KeyEntry): void {
    assert(entry.stored !== null)
    if (entry.live === null) this.notify('x', 'expired', entry)
    countKey(this.#counts, entry.database, -1)
    this.#countExpiry(entry, NO_EXPIRY)
    if (entry.leavesTrace) this.#leaveTrace(entry)
    else {
      this.#moveExpiry(entry, expiryOf(entry), NO_EXPIRY)
      this.write(entry.slot, entry.recordKey, null)
    }
    entry.stored = null
    entry.live = null
  }

  /**
   * Makes sure that the key has a revision although it doesn't exist, and answers it. A trace that
   * would soon go is kept for longer. Undefined when the counter isn't in memory.
   */
  trace(entry: KeyEntry): number | undefined {
    assert(entry.live === null, 'only a key that does not exist is traced')
    const hasTrace = entry.traceExpireMs !== NO_EXPIRY
    if (hasTrace && !this.isTraceOld(entry)) return entry.revision
    if (hasTrace) {
      const expireMs = this.timeMs + TRACE_MS
      const trace = withTrailer(makeTraceRecord(expireMs), entry.revision, trailerFlagsOf(entry))
      this.#moveExpiry(entry, entry.traceExpireMs, expireMs)
      this.write(entry.slot, entry.recordKey, trace)
      entry.traceExpireMs = expireMs
      return entry.revision
    }
    const revision = this.revision()
    if (revision === undefined) return undefined
    entry.leavesTrace = true
    if (entry.stored === null) this.#leaveTrace(entry)
    else this.removeRecord(entry)
    return revision
  }

  isTraceOld(entry: KeyEntry): boolean {
    return entry.traceExpireMs < this.timeMs + TRACE_MS / 2
  }

  removeTrace(entry: KeyEntry): void {
    assert(entry.stored === null && entry.traceExpireMs !== NO_EXPIRY)
    this.#moveExpiry(entry, entry.traceExpireMs, NO_EXPIRY)
    this.write(entry.slot, entry.recordKey, null)
    entry.traceExpireMs = NO_EXPIRY
  }

  /** The group's keys in a database, including those past their expiry. */
  keyCount(database = this.database): number | undefined {
    return this.#counter(keyCountKey(database))
  }

  /** For keys that arrive or leave with their slots. */
  adjustCounts(counts: KeyCounts, sign: 1 | -1): void {
    addCounts(this.#counts, counts, sign)
  }

  /**
   * The revision of all that this command changes, greater than every one before. It also names the
   * life of a hash that the command makes (at most one).
   */
  revision(): number | undefined {
    const last = this.lastRevision()
    if (last === undefined) return undefined
    this.#usesRevision = true
    return last + 1
  }

  /** The last one that was given away. */
  lastRevision(): number | undefined {
    return this.#counter(VERSION_COUNTER_KEY)
  }

  /** Every data record vanishes before the writes of this command. */
  clearData(): void {
    assert(this.#writes === null && this.#countChanges === null, 'clear before anything else')
    this.#clearsData = true
    for (const database of databasesAt(this.machineVersion)) {
      this.write(META_PARTITION, keyCountKey(database), null)
      if (this.machineVersion >= DATABASES_VERSION)
        this.write(META_PARTITION, expiryCountsKey(database), null)
    }
  }

  /** Whether the records of a slot are this group's to look after, and to show. */
  isHere(slot: number): boolean {
    return this.scope === null || this.scope.serves[slot] === 1
  }

  /** Of the slots in [from, to). */
  hashes(from: number, to: number): ByteString {
    const hashes = this.#view.hashes?.(from, to)
    assert(hashes !== undefined, 'hashes are known only while an entry is applied')
    return hashes
  }

  /** From the next command on; at most once. */
  changeScope(ranges: readonly SlotRange[]): void {
    assert(this.#nextScope === null)
    this.#nextScope = encodeScope(ranges)
  }

  raiseTime(timeMs: number): void {
    this.#timeFloorMs = timeMs
  }

  /** Emits a keyspace notification. It also wakes the clients that are blocked on the key. */
  notify(eventClass: EventClass, name: string, { database, key }: KeyEntry): void {
    this.#events?.push({ kind: 'key', eventClass, name, database, key })
  }

  publish(channel: ByteString, payload: ByteString, isSharded: boolean): void {
    this.#events?.push({ kind: 'message', isSharded, channel, payload })
  }

  /** What the host has to keep or announce besides records. */
  get effects(): Pick<Done<Reply>, 'clearsData' | 'scope' | 'timeMs' | 'events'> {
    if (this.#events !== null && this.#events.length > 0)
      return { clearsData: this.#clearsData, events: this.#events }
    if (this.#nextScope === null) return { clearsData: this.#clearsData }
    return { clearsData: this.#clearsData, scope: this.#nextScope, timeMs: this.#timeFloorMs }
  }

  /** `before`: as in `Write` (base/machine.ts). */
  write(
    partition: number,
    recordKey: ByteString,
    value: ByteString | null,
    before?: ByteString | null,
  ): void {
    this.#draft({ partition, key: recordKey, value, before, trailerFlags: null })
  }

  /** The answer is what comes of `walk`; the command returns undefined. */
  beginWalk(walk: KvWalk): undefined {
    assert(this.walks !== 'none' && this.#walk === null)
    this.#walk = walk
  }

  /** For the host; null when the command is answered without one. */
  walk(): Walk<Reply> | null {
    const walk = this.#walk
    if (walk === null) return null
    return {
      kind: 'walk',
      source: walk.source,
      take: (page) => {
        walk.take(page)
        // Up to the reader's clock, so that its next attempt finds nothing more to wait for.
        return this.needTimeMs > this.timeMs ? { kind: 'needTime', timeMs: this.#clockMs } : null
      },
      finish: walk.finish,
    }
  }

  get isWaiting(): boolean {
    return this.#neededKeys !== null || this.#neededRanges !== null
  }

  need(): Need {
    assert(this.isWaiting, 'a command stopped although nothing was missing')
    return { kind: 'need', keys: this.#neededKeys ?? [], ranges: distinctRanges(this.#neededRanges ?? []) }
  }

  /** The time logical time must reach before a query may be answered; 0 when it may be. */
  get needTimeMs(): number {
    return this.#needTimeMs
  }

  get clearsData(): boolean {
    return this.#clearsData
  }

  /**
   * The reply of a command that has run. One that needs, or has written, more than there is room for changes nothing, and is
   * told so.
   */
  accept(reply: Reply | undefined): Reply | undefined {
    // Else it is asked once more, to be a walk.
    if (this.needsTooMuch && this.walks !== 'long') {
      this.#takeBack()
      // What is bookkeeping is needed all the same.
      this.#neededKeys = this.#neededKeys?.filter((key) => key.startsWith(META_PREFIX)) ?? null
      if (this.#neededKeys?.length === 0) this.#neededKeys = null
      this.#neededRanges = null
      return TOO_MUCH_READ
    }
    const isLongKey = this.#keyBytesMax > RECORD_KEY_BYTES_MAX
    if (!isLongKey && this.#writtenBytes <= COMMAND_WRITE_BYTES_MAX) return reply
    if (reply === undefined) return undefined
    this.#takeBack()
    return isLongKey ? KEY_TOO_LONG : TOO_MUCH_WRITTEN
  }

  /** Writes counters and trailers too; undefined when the counters aren't in memory. */
  finish(): readonly Write[] | undefined {
    if (this.#isStampDue || this.#usesRevision) {
      const revision = this.revision()
      if (revision !== undefined) this.#stamp(revision)
    }
    if (this.#countChanges !== null) {
      const write = (key: ByteString, value: ByteString): void => this.write(META_PARTITION, key, value)
      storeCounts(this.#countChanges, (key) => this.get(key), write)
      this.#countChanges = null
    }
    if (this.isWaiting) return undefined
    return this.#writes ?? NO_WRITES
  }

  get #counts(): number[] {
    this.#countChanges ??= [0]
    return this.#countChanges
  }

  #countExpiry(entry: KeyEntry, expireMs: number): void {
    if (expireMs === entry.countedExpireMs) return
    countExpiry(this.#counts, entry.database, entry.countedExpireMs, -1)
    countExpiry(this.#counts, entry.database, expireMs, 1)
    entry.countedExpireMs = expireMs
  }

  #counter(recordKey: ByteString): number | undefined {
    const value = this.get(recordKey)
    if (value === undefined) return undefined
    return value === null ? 0 : readU64(value, 0)
  }

  #draft(write: DraftWrite): void {
    const { key, value } = write
    this.#writes ??= []
    this.#writes.push(write)
    this.#writtenBytes += key.length + (value === null ? 0 : value.length)
    if (key.length > this.#keyBytesMax) this.#keyBytesMax = key.length
  }

  #takeBack(): void {
    this.#writes = null
    this.#writtenBytes = 0
    this.#keyBytesMax = 0
    this.#clearsData = false
    this.#countChanges = null
    this.#isStampDue = false
    this.#usesRevision = false
    this.#nextScope = null
    this.#events &&= []
  }

  #writeStamped(entry: KeyEntry, record: ByteString): void {
    this.#isStampDue = true
    const trailerFlags = trailerFlagsOf(entry)
    this.#draft({
      partition: entry.slot,
      key: entry.recordKey,
      value: record,
      before: undefined,
      trailerFlags,
    })
  }

  #stamp(revision: number): void {
    for (const write of this.#writes ?? []) {
      if (write.trailerFlags === null) continue
      assert(write.value !== null)
      write.value = withTrailer(write.value, revision, write.trailerFlags)
      write.trailerFlags = null
    }
    this.#isStampDue = false
    this.#usesRevision = false
    this.write(META_PARTITION, VERSION_COUNTER_KEY, u64Bytes(revision))
  }

  #leaveTrace(entry: KeyEntry): void {
    const expireMs = this.timeMs + TRACE_MS
    this.#moveExpiry(entry, expiryOf(entry), expireMs)
    this.#writeStamped(entry, makeTraceRecord(expireMs))
    entry.traceExpireMs = expireMs
  }

  #isPast(record: ByteString): boolean {
    const expireMs = recordExpireMs(record)
    if (expireMs === NO_EXPIRY) return false
    if (expireMs <= this.timeMs) return true
    if (expireMs <= this.#clockMs && expireMs > this.#needTimeMs) this.#needTimeMs = expireMs
    return false
  }

  #moveExpiry(entry: KeyEntry, before: number, after: number): void {
    if (before === after) return
    const { slot, key, database } = entry
    if (before !== NO_EXPIRY) this.write(slot, expiryIndexKey(before, slot, key, database), null, '')
    if (after !== NO_EXPIRY) this.write(slot, expiryIndexKey(after, slot, key, database), '', null)
  }

  #abandonMembers(slot: number, before: ByteString, after: ByteString | null): void {
    const version = memberVersion(before)
    const isKept = version === NO_MEMBERS || (after !== null && memberVersion(after) === version)
    if (!isKept) this.write(slot, garbageKey(slot, version), '', null)
  }
}

/** A command may name a key twice, as in `SUNION a a`. */
function distinctRanges(ranges: readonly KeyRange[]): readonly KeyRange[] {
  if (ranges.length < 2) return ranges
  return [...new Map(ranges.map((range) => [JSON.stringify(range), range])).values()]
}
