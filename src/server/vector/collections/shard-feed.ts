/**
 * Feeds one shard's record batches from the local replica to its in-memory view: first the stored records,
 * from one frozen state, then each new batch as it is applied. Later compactions do not change the view and
 * are ignored (docs/internals/formats/collections.md, "Concurrent readers").
 *
 * Failure model: a failed read is retried after a delay. The view is reloaded when the replica's state is
 * replaced or the shard leaves the group, because its records may have been compacted elsewhere.
 */
import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import type { ByteString } from '../../../base/bytes.ts'
import type { StorageError } from '../../../base/errors/errors.ts'
import type { Write } from '../../../base/machine.ts'
import type { Clock, Timer } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import { shardPrefix } from '../../../kv/record-keys.ts'
import { slotOf } from '../../../kv/slot.ts'
import { rangeOfSlot, scopeOf } from '../../../kv/slots/scope.ts'
import type { AnyGroup } from '../../../replica/group-factory.ts'
import { encodePiece, takeOutPiece } from '../../../vector/piece.ts'
import {
  EMPTY_HEAD,
  HEAD_KEY,
  MERGES_KEY,
  NO_MERGES,
  parseHead,
  parseMerges,
  pieceKey,
  type ShardMerges,
  sequenceOfPiece,
  u64Bytes,
} from '../../../vector/shard/shard-records.ts'
import { PINS_KEY, pinnedBelow } from '../../../vector/shard/snapshot-steps.ts'
import type { CollectionViews } from './collection-views.ts'
import { SmallRecordCounter } from './compaction/small-record-counter.ts'
import { LoadingRoom } from './loading-room.ts'
import type { ShardDefinition } from './view-messages.ts'

const PAGE_PIECES = 64
/** Small pages are freed by the young generation's collector; large ones stay in memory long after the load. */
const PAGE_BYTES = 1024 * 1024
const PAGE_PIECES_MIN = 2
const RETRY_MS = 1_000
/** Before the next look whether there is memory. */
const ROOM_MS = 5_000
/** Before the next look whether a slot that moves, or a new replica's first entry, has arrived. */
const ARRIVAL_MS = 100
/** Sequences are far below. */
const LAST_SEQUENCE = Number.MAX_SAFE_INTEGER

export type FeedWorld = {
  readonly clock: Clock
  readonly logger: Logger
  readonly views: CollectionViews
  /** What the process may still take. */
  readonly availableMemoryBytes: () => number
}

type Sequenced = { readonly sequence: number; readonly value: ByteString }
type Waiting = { readonly next: number; readonly resolve: (isThere: boolean) => void; readonly timer: Timer }

export class ShardFeed {
  readonly shard: ByteString
  readonly group: AnyGroup
  /** Small records, which are worth merging when there are many. */
  readonly loose: SmallRecordCounter = new SmallRecordCounter()
  readonly #world: FeedWorld
  readonly #prefix: ByteString
  /** The shard is incomplete on this replica until its head has reached this sequence. */
  readonly #restoredNext: number
  readonly #unwatch: () => void
  #definition: ShardDefinition
  #merges: ShardMerges = NO_MERGES
  /** Null until it has been read or written. */
  #pinnedBelow: number | null = null
  /** The sequence that comes next. */
  #next = 1
  /** What was last waited for in vain: until it is there, the replica is far behind. */
  #missed = 0
  /** Counts the beginnings: what belongs to an earlier one is dropped. */
  #run = 0
  #isLoaded = false
  /** What it has in memory, or is reading, was the group's. */
  #isHere = false
  /** It is open among the views. */
  #isOpen = false
  readonly #room: LoadingRoom
  #shortage: StorageError | null = null
  /** Applied while those before them were read. */
  #late = new Map<number, ByteString>()
  #waiting: Waiting[] = []
  #timer: Timer | null = null
  #isStopped = false

  constructor(
    world: FeedWorld,
    shard: ByteString,
    group: AnyGroup,
    definition: ShardDefinition,
    restoredNext = 0,
  ) {
    this.#restoredNext = restoredNext
    this.#world = world
    this.shard = shard
    this.group = group
    this.#definition = definition
    this.#prefix = shardPrefix(shard)
    this.#room = new LoadingRoom(world.availableMemoryBytes)
    this.#unwatch = group.store.watch({
      prefix: this.#prefix,
      onWrites: (writes) => this.#onWrites(writes),
      onInstalled: () => this.begin(),
    })
    this.begin()
  }

  /** All that was there when it was opened is in memory. */
  get isLoaded(): boolean {
    return this.#isLoaded
  }

  /** Why the rows are not in memory; null: they are, or will be. */
  get shortage(): StorageError | null {
    return this.#shortage
  }

  get definition(): ShardDefinition {
    return this.#definition
  }

  /** As this replica has applied them. */
  get merges(): ShardMerges {
    return this.#merges
  }

  /** Snapshots keep the records below this sequence from being merged. 0 if there are none. */
  get pinnedBelow(): number {
    return this.#pinnedBelow ?? 0
  }

  change(definition: ShardDefinition): void {
    if (definition === this.#definition) return
    // Each version of the catalog has new objects for all that it holds.
    const isSame = isDeepStrictEqual(definition, this.#definition)
    this.#definition = definition
    if (this.#isOpen && !isSame) this.#world.views.change(this.shard, definition)
  }

  /** Every piece below `next` is in memory, or will be in a moment, for all that is known. */
  isCloseTo(next: number): boolean {
    return this.#isLoaded && this.#next >= Math.min(next, this.#missed)
  }

  /** Resolves when every piece below `next` is in memory; false: not in time. */
  reached(next: number, timeoutMs: number): Promise<boolean> {
    if (this.#isLoaded && this.#next >= next) return Promise.resolve(true)
    if (this.#isStopped || this.#shortage !== null) return Promise.resolve(false)
    return new Promise((resolve) => {
      const timer = this.#world.clock.setTimer(timeoutMs, () => {
        this.#waiting = this.#waiting.filter((one) => one !== waiting)
        this.#missed = Math.max(this.#missed, next)
        resolve(false)
      })
      const waiting: Waiting = { next, resolve, timer }
      this.#waiting.push(waiting)
    })
  }

  stop(): void {
    this.#isStopped = true
    // What is in memory under this name from now on is another feed's, which may have only begun.
    this.#isLoaded = false
    this.#run += 1
    this.#unwatch()
    this.#timer?.cancel()
    this.#leave()
  }

  /** From the first piece on. */
  begin(): void {
    // It would empty what its successor has loaded.
    if (this.#isStopped) return
    this.#run += 1
    this.#isLoaded = false
    this.#isHere = false
    this.#next = 1
    this.#late = new Map()
    this.#merges = NO_MERGES
    this.#pinnedBelow = null
    this.loose.take()
    this.#timer?.cancel()
    this.#world.views.open(this.shard, this.#definition)
    this.#isOpen = true
    const run = this.#run
    this.#load(run).catch((error: unknown) => {
      if (run !== this.#run) return
      this.#world.logger.warning('loading a collection failed; retrying', {
        error,
      })
      this.#timer = this.#world.clock.setTimer(RETRY_MS, () => this.begin())
    })
  }

  async #load(run: number): Promise<void> {
    // A replica that has just been made: there is no state to read yet.
    if (this.group.store.applied.position.index === 0) {
      this.#timer = this.#world.clock.setTimer(ARRIVAL_MS, () => this.begin())
      return
    }
    const shortage = this.#room.begin()
    if (shortage !== null) {
      this.#waitForRoom(shortage)
      return
    }
    this.#shortage = null
    const state = await this.group.store.freeze()
    let head = EMPTY_HEAD
    try {
      // Not yet, or not any more: the records may be parts of two states.
      if (!isServed(state.applied.scope, this.shard)) {
        if (run === this.#run) this.#timer = this.#world.clock.setTimer(ARRIVAL_MS, () => this.begin())
        return
      }
      this.#isHere ||= run === this.#run
      // It may have left while the state was frozen.
      if (run === this.#run && hasLeft(this.group.store.scope, this.shard)) this.begin()
      const [stored, merges, pins] = await state.values(
        [HEAD_KEY, MERGES_KEY, PINS_KEY].map((key) => this.#prefix + key),
      )
      if (run !== this.#run) return
      if (typeof stored?.value === 'string') head = parseHead(stored.value)
      // The restore is published, but this replica has yet to apply some of its imports.
      if (head.next < this.#restoredNext) {
        this.#timer = this.#world.clock.setTimer(ARRIVAL_MS, () => this.begin())
        return
      }
      // Those that came meanwhile have been seen already.
      this.#pinnedBelow ??= pinnedBelow(pins?.value ?? null)
      const found = parseMerges(merges?.value ?? null)
      if (found.count >= this.#merges.count && found.wanted >= this.#merges.wanted) this.#merges = found
      // One page is read while the one before it is taken in. Who loses them says so by `onLost`.
      let taken: Promise<unknown> = Promise.resolve()
      for (let isMore = true, limit = PAGE_PIECES_MIN; isMore; ) {
        const from = this.#prefix + pieceKey(this.#next)
        const to = this.#prefix + pieceKey(LAST_SEQUENCE)
        const { records: page, isLast } = await state.page({ from, to, limit })
        await taken
        if (run !== this.#run) return
        const bytes = page.reduce((sum, { value }) => sum + value.length, 0)
        limit = Math.min(
          PAGE_PIECES,
          Math.max(PAGE_PIECES_MIN, Math.floor((PAGE_BYTES * page.length) / (bytes + 1))),
        )
        const missing = this.#room.take(bytes)
        if (missing !== null) {
          this.#waitForRoom(missing)
          return
        }
        this.#apply(page.map(({ key, value }) => ({ sequence: this.#sequenceOf(key) as number, value })))
        taken = this.#world.views.settled()
        isMore = !isLast
      }
    } finally {
      await state.close()
    }
    if (run !== this.#run) return
    // The last pieces may have been merged away: what they said of the time is still true.
    this.#reach(head.next)
    const nothing = u64Bytes(head.time) + encodePiece({ kind: 'several', pieces: [] })
    this.#world.views.apply(this.shard, [takeOutPiece(head.next - 1, nothing)])
    this.#isLoaded = true
    this.#takeLate()
  }

  /** The memory is left to others meanwhile. */
  #waitForRoom(shortage: StorageError): void {
    if (this.#shortage === null)
      this.#world.logger.error('a collection is not in memory', { error: shortage })
    this.#shortage = shortage
    this.#leave()
    this.#late = new Map()
    this.#run += 1
    this.#timer = this.#world.clock.setTimer(ROOM_MS, () => this.begin())
  }

  #leave(): void {
    this.#world.views.close(this.shard)
    this.#isOpen = false
    for (const { resolve, timer } of this.#waiting) {
      timer.cancel()
      resolve(false)
    }
    this.#waiting = []
  }

  #onWrites(writes: readonly Write[]): void {
    // What is there now will be read from the state.
    if (!this.#isOpen) return
    if (this.#isHere && hasLeft(this.group.store.scope, this.shard)) {
      this.begin()
      return
    }
    let isNew = false
    for (const { key, value } of writes) {
      if (!key.startsWith(this.#prefix) || value === null) continue
      if (key === this.#prefix + MERGES_KEY) this.#merges = parseMerges(value)
      if (key === this.#prefix + PINS_KEY) this.#pinnedBelow = pinnedBelow(value)
      const sequence = this.#sequenceOf(key)
      if (sequence === null) continue
      if (sequence < this.#next) this.loose.add(sequence, value.length)
      else if (!this.#late.has(sequence)) {
        this.#late.set(sequence, value)
        isNew = true
      }
    }
    if (isNew && this.#isLoaded) this.#takeLate()
  }

  /** Hands over what follows on what is there. */
  #takeLate(): void {
    const pieces: Sequenced[] = []
    for (let next = this.#next; ; next++) {
      const value = this.#late.get(next)
      if (value === undefined) break
      pieces.push({ sequence: next, value })
    }
    this.#apply(pieces)
    this.#tellWaiting()
  }

  #apply(pieces: readonly Sequenced[]): void {
    const last = pieces.at(-1)
    if (last === undefined) return
    this.#reach(last.sequence + 1)
    for (const { sequence, value } of pieces) this.loose.add(sequence, value.length)
    this.#world.views.apply(
      this.shard,
      pieces.map(({ sequence, value }) => takeOutPiece(sequence, value)),
    )
  }

  #reach(next: number): void {
    assert(next >= this.#next, 'pieces come in their order')
    this.#next = next
    for (const sequence of this.#late.keys()) if (sequence < next) this.#late.delete(sequence)
  }

  #tellWaiting(): void {
    if (!this.#isLoaded || this.#waiting.length === 0) return
    const reached = this.#waiting.filter(({ next }) => next <= this.#next)
    this.#waiting = this.#waiting.filter(({ next }) => next > this.#next)
    for (const { resolve, timer } of reached) {
      timer.cancel()
      resolve(true)
    }
  }

  #sequenceOf(key: ByteString): number | null {
    assert(key.startsWith(this.#prefix))
    return sequenceOfPiece(key.slice(this.#prefix.length))
  }
}

/** The group deletes its records of the shard, or has done so. */
function hasLeft(scopeText: ByteString, shard: ByteString): boolean {
  const scope = scopeOf(scopeText)
  if (scope === null) return false
  const state = rangeOfSlot(scope, slotOf(shard))?.state ?? 'leaving'
  return state === 'leaving' || state === 'receiving'
}

/** False: the group's records of the shard may be parts of two states. */
export function isServed(scopeText: ByteString, shard: ByteString): boolean {
  const scope = scopeOf(scopeText)
  return scope === null || scope.serves[slotOf(shard)] === 1
}
