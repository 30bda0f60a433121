/**
 * One execution of one command: its reads, cache misses and writes.
 *
 * A command reads everything first. A read that misses the cache returns undefined and is recorded. The
 * command then returns undefined and runs again after the fetch. Only the list of misses survives such a run.
 *
 * Invariants: the key count tracks every created or deleted key record, the expiry index tracks every change of an expiry,
 * a replaced or deleted aggregate leaves a garbage record, and every change of a key assigns it a new revision.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import type {
  Done,
  Found,
  KeyRange,
  KeyValue,
  MachineEvent,
  MachineView,
  Need,
  RangePart,
  Walk,
  Write,
} from '../../base/machine.ts'
import {
  COMMAND_WRITE_BYTES_MAX,
  distinctRanges,
  META_PARTITION,
  META_PREFIX,
  RECORD_KEY_BYTES_MAX,
} from '../../base/machine.ts'
import { type KvLimits, MEMORY_LIMIT_EXCEEDED, MemoryMeter } from './command-limits.ts'
import { KEY_TOO_LONG, TOO_MUCH_READ, TOO_MUCH_WRITTEN } from './errors.ts'
import { expiryOf, type KeyEntry, makeKeyEntry, trailerFlagsOf } from './key-entry.ts'
import { type KeyPlaceCache, type KvContext, placeOf } from './key-places.ts'
import { databasesAt } from './keyspace/databases.ts'
import { addCounts, countExpiry, countKey, type KeyCounts, storeCounts } from './keyspace/key-counts.ts'
import {
  hasFieldExpiry,
  isTombstoneRecord,
  makeTombstoneRecord,
  memberVersion,
  NO_EXPIRY,
  NO_MEMBERS,
  recordDueMs,
  recordEndMs,
  recordExpireMs,
  recordOfStored,
  withTrailer,
} from './record.ts'
import {
  expiryCountsKey,
  expiryIndexKey,
  expiryTreeVersion,
  garbageKey,
  keyCountKey,
  readU64,
  u64Bytes,
  VERSION_COUNTER_KEY,
} from './record-keys.ts'
import type { Reply } from './reply.ts'
import { encodeScope, type Scope, type SlotRange, scopeOf } from './slots/scope.ts'

export type { KeyEntry }

/** Redis' keyspace notification classes: generic, string, list, set, hash, sorted set, stream, module (queues), expired and new key. */
type EventClass = 'g' | '$' | 'l' | 's' | 'h' | 'z' | 't' | 'd' | 'x' | 'n'

/** A read that spans event loop iterations (`Walk` in base/machine.ts). `KvTransaction` handles the wait for logical time. */
export type KvWalk = Omit<Walk<Reply>, 'kind' | 'take'> & {
  readonly take: (page: readonly Found[]) => void
}

/** Which reads of a query run incrementally (`KvWalk`): none, only reads of many records, or all that support it. */
export type Walks = 'none' | 'long' | 'all'

/** The lifetime of a tombstone, and so the time for which a WATCH of an absent key can succeed. */
export const TOMBSTONE_MS = 3_600_000

const NO_WRITES: readonly Write[] = []

type DraftWrite = {
  readonly partition: number
  readonly key: ByteString
  value: ByteString | null
  readonly before: ByteString | null | undefined
  /** The flags of a key record's trailer, which is appended once the revision is known. Null if the value needs none. */
  trailerFlags: number | null
}

export class KvTransaction {
  readonly timeMs: number
  readonly clockOffsetMs: number
  readonly seed: number
  readonly machineVersion: number
  /** The selected database. */
  readonly database: number
  readonly limits: KvLimits
  /** Always 'none', except in a standalone query. */
  readonly walks: Walks
  /** Null: the group has exactly the slots that it was bootstrapped with. */
  readonly scope: Scope | null
  readonly #view: MachineView
  readonly #clockMs: number
  readonly #meter: MemoryMeter | null
  readonly #keyPlaces: KeyPlaceCache | undefined
  #needTimeMs = 0
  #neededKeys: ByteString[] | null = null
  #neededRanges: KeyRange[] | null = null
  #readBytes = 0
  /** The start of the most recently read range. */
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
  /** Null if no client listens for events. */
  #events: MachineEvent[] | null

  /** `clockMs`: the reader's clock for a query; the logical time itself for a log entry. */
  constructor(
    view: MachineView,
    context: KvContext,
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
    this.clockOffsetMs = context.clockOffsetMs ?? 0
    this.seed = context.seed
    this.machineVersion = context.machineVersion
    this.#events = context.wantsEvents === true ? [] : null
    this.limits = limits
    this.#meter = limits.memory === undefined ? null : new MemoryMeter(limits.memory, context.isScriptCall)
    this.#clockMs = clockMs
    this.#keyPlaces = context.keyPlaces
  }

  /**
   * The current time for durations in replies. Logical time advances only with log entries, so a query uses the reader's
   * clock if that is later. A log entry always uses logical time.
   */
  get nowMs(): number {
    return Math.max(this.timeMs, this.#clockMs)
  }

  /** Null if absent. Undefined after a cache miss, which is recorded. */
  get(recordKey: ByteString): ByteString | null | undefined {
    const value = this.#view.get(recordKey)
    if (value === undefined) {
      this.#neededKeys ??= []
      this.#neededKeys.push(recordKey)
    } else if (value !== null) {
      this.#readBytes += value.length
      if (this.#meter !== null && !this.isWaiting) this.#meter.read(this.#readBytes, value.length)
    }
    return value
  }

  /** Reads user data. Also undefined if the range exceeds the read limit; `needsTooMuch` is then true. */
  range(range: KeyRange): readonly KeyValue[] | undefined {
    const part = this.part({ ...range, bytesMax: this.#readBytesMax, isReadLimit: true })
    const isTruncated = part?.isTruncated === true
    this.#isRangeTooLarge ||= isTruncated && (this.#meter === null || !this.isWaiting)
    return isTruncated || this.needsTooMuch ? undefined : part?.records
  }

  /** Reads without a byte limit: for metadata and other ranges that are never large. */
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
    // If the same range is read again with a larger limit, count only the new read towards the read limit.
    if (range.from === this.#lastFrom) this.#readBytes -= this.#lastBytes
    this.#lastFrom = range.from
    this.#lastBytes = part.bytes
    this.#readBytes += part.bytes
    if (!this.isWaiting) this.#meter?.read(this.#readBytes, part.records.at(-1)?.value.length ?? 0)
    return part
  }

  /** The total bytes read. */
  get readBytes(): number {
    return this.#readBytes
  }

  /** The command exceeds the read limit, so `accept` refuses it. */
  get needsTooMuch(): boolean {
    return this.#isRangeTooLarge || (this.#meter?.isExceeded ?? this.#readBytes > this.#readBytesMax)
  }

  /** A query that cannot run incrementally gets twice the read limit: it blocks no log entry and burdens only one node. */
  get #readBytesMax(): number {
    return (this.limits.memory ?? this.limits).readBytesMax * (this.walks === 'all' ? 2 : 1)
  }

  /** Call at most once per key and execution. Use `openAll` for several keys. */
  open(key: ByteString, database = this.database): KeyEntry | undefined {
    const { slot, recordKey } = this.#keyPlaces?.placeOf(key, database) ?? placeOf(key, database)
    const bytes = this.get(recordKey)
    if (bytes === undefined) return undefined
    const entry = makeKeyEntry(key, database, slot, recordKey, bytes)
    if (entry.stored !== null && this.isPast(recordEndMs(entry.stored))) entry.live = null
    return entry
  }

  /** In the order of `keys`; equal keys share one entry. */
  openAll(keys: readonly ByteString[]): readonly KeyEntry[] | undefined {
    const only = keys.length === 1 ? this.open(keys[0] as ByteString) : null
    if (only !== null) return only && [only]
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

  /** The client-visible record of a stored value; null if the key is absent or expired. */
  visibleRecord(stored: ByteString | null): ByteString | null {
    return stored !== null && this.isVisible(stored) ? recordOfStored(stored) : null
  }

  /** Whether a stored value from a range read is visible to clients. */
  isVisible(stored: ByteString): boolean {
    return !isTombstoneRecord(stored) && !this.isPast(recordEndMs(stored))
  }

  /** Whether logical time has reached an expiry. If only the reader's clock has, the query must wait for logical time. */
  isPast(expireMs: number): boolean {
    if (expireMs === NO_EXPIRY) return false
    if (expireMs <= this.timeMs) return true
    if (expireMs <= this.#clockMs && expireMs > this.#needTimeMs) this.#needTimeMs = expireMs
    return false
  }

  /** Whether the key or some of its fields have expired and are still stored. */
  isDue(entry: KeyEntry): boolean {
    return entry.stored !== null && this.isPast(recordDueMs(entry.stored))
  }

  putRecord(entry: KeyEntry, record: ByteString): void {
    const before = entry.stored
    if (entry.live === null) {
      if (before !== null) this.#notifyExpired(entry, before)
      this.notify('n', 'new', entry)
    }
    const isCounted = this.machineVersion >= FEATURE_VERSIONS.databases
    this.#countExpiry(entry, isCounted ? recordExpireMs(record) : NO_EXPIRY)
    if (before === null) countKey(this.#counts, entry.database, 1)
    else this.#abandonMembers(entry.slot, before, record)
    this.#moveExpiry(entry, expiryOf(entry), recordDueMs(record))
    this.#writeStamped(entry, record)
    entry.stored = record
    entry.live = record
    entry.tombstoneExpireMs = NO_EXPIRY
  }

  /** Removes the stored record, expired or not. */
  removeRecord(entry: KeyEntry): void {
    if (entry.stored === null) return
    this.#abandonMembers(entry.slot, entry.stored, null)
    this.removeEmptied(entry)
  }

  /** Removes a key whose members were already deleted or now belong to another key. */
  removeEmptied(entry: KeyEntry): void {
    assert(entry.stored !== null)
    if (entry.live === null) this.#notifyExpired(entry, entry.stored)
    countKey(this.#counts, entry.database, -1)
    this.#countExpiry(entry, NO_EXPIRY)
    if (entry.leavesTombstone) this.#leaveTombstone(entry)
    else {
      this.#moveExpiry(entry, expiryOf(entry), NO_EXPIRY)
      this.write(entry.slot, entry.recordKey, null)
    }
    entry.stored = null
    entry.live = null
  }

  /**
   * Returns the revision of an absent key, and stores a tombstone if the key has none. A tombstone that is about to expire
   * is extended. Returns undefined if the revision counter is not in memory.
   */
  watchAbsent(entry: KeyEntry): number | undefined {
    assert(entry.live === null, 'only an absent key can get a watch tombstone')
    const hasTombstone = entry.tombstoneExpireMs !== NO_EXPIRY
    if (hasTombstone && !this.isTombstoneOld(entry)) return entry.revision
    if (hasTombstone) {
      const expireMs = this.timeMs + TOMBSTONE_MS
      const record = withTrailer(makeTombstoneRecord(expireMs), entry.revision, trailerFlagsOf(entry))
      this.#moveExpiry(entry, entry.tombstoneExpireMs, expireMs)
      this.write(entry.slot, entry.recordKey, record)
      entry.tombstoneExpireMs = expireMs
      return entry.revision
    }
    const revision = this.revision()
    if (revision === undefined) return undefined
    entry.leavesTombstone = true
    if (entry.stored === null) this.#leaveTombstone(entry)
    else this.removeRecord(entry)
    return revision
  }

  isTombstoneOld(entry: KeyEntry): boolean {
    return entry.tombstoneExpireMs < this.timeMs + TOMBSTONE_MS / 2
  }

  removeTombstone(entry: KeyEntry): void {
    assert(entry.stored === null && entry.tombstoneExpireMs !== NO_EXPIRY)
    this.#moveExpiry(entry, entry.tombstoneExpireMs, NO_EXPIRY)
    this.write(entry.slot, entry.recordKey, null)
    entry.tombstoneExpireMs = NO_EXPIRY
  }

  /** The group's keys in a database, including those past their expiry. */
  keyCount(database = this.database): number | undefined {
    return this.#counter(keyCountKey(database))
  }

  /** Adjusts the key counters for keys that migrate to or from this group with their slots. */
  adjustCounts(counts: KeyCounts, sign: 1 | -1): void {
    addCounts(this.#counts, counts, sign)
  }

  /**
   * The revision of everything that this command changes, greater than all earlier ones. It is also the
   * version of the aggregate that the command creates (at most one).
   */
  revision(): number | undefined {
    const last = this.lastRevision()
    if (last === undefined) return undefined
    this.#usesRevision = true
    return last + 1
  }

  /** The most recently assigned revision. */
  lastRevision(): number | undefined {
    return this.#counter(VERSION_COUNTER_KEY)
  }

  /** Deletes every data record before the writes of this command are applied. */
  clearData(): void {
    assert(this.#writes === null && this.#countChanges === null, 'clearData must precede all writes')
    this.#clearsData = true
    for (const database of databasesAt(this.machineVersion)) {
      this.write(META_PARTITION, keyCountKey(database), null)
      if (this.machineVersion >= FEATURE_VERSIONS.databases)
        this.write(META_PARTITION, expiryCountsKey(database), null)
    }
  }

  /** Whether this group serves the slot, and so maintains and returns its records. */
  isHere(slot: number): boolean {
    return this.scope === null || this.scope.serves[slot] === 1
  }

  /** The state hashes of the slots in [from, to). */
  hashes(from: number, to: number): ByteString {
    const hashes = this.#view.hashes?.(from, to)
    assert(hashes !== undefined, 'hashes are known only while an entry is applied')
    return hashes
  }

  /** Takes effect from the next command. Call at most once. */
  changeScope(ranges: readonly SlotRange[]): void {
    assert(this.#nextScope === null)
    this.#nextScope = encodeScope(ranges)
  }

  raiseTime(timeMs: number): void {
    this.#timeFloorMs = timeMs
  }

  /** Emits a keyspace notification. It also wakes the clients that are blocked on the key. */
  notify(eventClass: EventClass, name: string, { database, key }: KeyEntry): void {
    // Expiry is reported even if no client listens, because the host counts expired keys.
    if (eventClass === 'x') this.#events ??= []
    this.#events?.push({ kind: 'key', eventClass, name, database, key })
  }

  publish(channel: ByteString, payload: ByteString, isSharded: boolean): void {
    this.#events?.push({ kind: 'message', isSharded, channel, payload })
  }

  /** The outcome, including the effects other than record writes, which the host must persist or announce. */
  done(reply: Reply, writes: readonly Write[]): Done<Reply> {
    const clearsData = this.#clearsData
    if (this.#events !== null && this.#events.length > 0)
      return { kind: 'done', reply, writes, clearsData, events: this.#events }
    if (this.#nextScope === null) return { kind: 'done', reply, writes, clearsData }
    return { kind: 'done', reply, writes, clearsData, scope: this.#nextScope, timeMs: this.#timeFloorMs }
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

  /** Starts an incremental read, which produces the reply. The command itself returns undefined. */
  beginWalk(walk: KvWalk): undefined {
    assert(this.walks !== 'none' && this.#walk === null)
    this.#walk = walk
  }

  /** The incremental read for the host to run, or null if the command replied directly. */
  walk(): Walk<Reply> | null {
    const walk = this.#walk
    if (walk === null) return null
    return {
      ...walk,
      kind: 'walk',
      take: (page) => {
        walk.take(page)
        // Advance to the reader's clock, so that the next attempt has nothing more to wait for.
        return this.needTimeMs > this.timeMs ? { kind: 'needTime', timeMs: this.#clockMs } : null
      },
    }
  }

  get isWaiting(): boolean {
    return this.#neededKeys !== null || this.#neededRanges !== null
  }

  need(): Need {
    assert(this.isWaiting, 'a command stopped although nothing was missing')
    return { kind: 'need', keys: this.#neededKeys ?? [], ranges: distinctRanges(this.#neededRanges ?? []) }
  }

  /** The logical time to reach before the query may reply; 0 if it may reply now. */
  get needTimeMs(): number {
    return this.#needTimeMs
  }

  get clearsData(): boolean {
    return this.#clearsData
  }

  /**
   * Returns the final reply of a command that has run. A command over the read or write limit is rolled back
   * and gets an error reply.
   */
  accept(reply: Reply | undefined): Reply | undefined {
    // If `walks` is 'long', the state machine retries the query as an incremental read instead of refusing it.
    if (this.needsTooMuch && this.walks !== 'long') {
      this.#takeBack()
      // The metadata records must still be fetched.
      this.#neededKeys = this.#neededKeys?.filter((key) => key.startsWith(META_PREFIX)) ?? null
      if (this.#neededKeys?.length === 0) this.#neededKeys = null
      this.#neededRanges = null
      return this.#meter === null ? TOO_MUCH_READ : MEMORY_LIMIT_EXCEEDED
    }
    if (!this.isWaiting && this.#meter?.refuses(this.#writtenBytes, this.#writes?.length ?? 0, reply)) {
      this.#takeBack()
      return MEMORY_LIMIT_EXCEEDED
    }
    const isLongKey = this.#keyBytesMax > RECORD_KEY_BYTES_MAX
    if (!isLongKey && this.#writtenBytes <= COMMAND_WRITE_BYTES_MAX) return reply
    if (reply === undefined) return undefined
    this.#takeBack()
    return isLongKey ? KEY_TOO_LONG : TOO_MUCH_WRITTEN
  }

  /** Also writes the counters and trailers. Undefined if the counters are not in memory. */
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

  #leaveTombstone(entry: KeyEntry): void {
    const expireMs = this.timeMs + TOMBSTONE_MS
    this.#moveExpiry(entry, expiryOf(entry), expireMs)
    this.#writeStamped(entry, makeTombstoneRecord(expireMs))
    entry.tombstoneExpireMs = expireMs
  }

  #notifyExpired(entry: KeyEntry, record: ByteString): void {
    if (recordEndMs(record) === recordExpireMs(record)) this.notify('x', 'expired', entry)
    else {
      this.notify('h', 'hexpired', entry)
      this.notify('g', 'del', entry)
    }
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
    if (isKept) return
    this.write(slot, garbageKey(slot, version), '', null)
    if (hasFieldExpiry(before)) this.write(slot, garbageKey(slot, expiryTreeVersion(version)), '', null)
  }
}
