/**
 * Runs one replica on a simulated disk, with a state machine that is only a digest.
 *
 * The disk keeps only what was persisted. Readys queue up as writes, and the driver decides when each becomes
 * durable, or whether a crash loses all or part of it. The state machine is durable as of its last
 * checkpoint, and is replayed from the log after a crash.
 */
import assert from 'node:assert/strict'
import { crc32 } from 'node:zlib'
import type { ReplicaId } from '../../src/base/ids.ts'
import type { Entry, HardState, LogIndex, LogPosition, Term } from '../../src/base/log-entry.ts'
import { INDEX_ZERO, TERM_ZERO } from '../../src/base/log-entry.ts'
import { createRaft } from '../../src/raft/create-raft.ts'
import type { Membership } from '../../src/raft/membership.ts'
import type { Message } from '../../src/raft/message.ts'
import type {
  HistoryRequest,
  Raft,
  RaftOptions,
  RaftSnapshotRequest,
  RaftState,
  ReadGrant,
  Ready,
} from '../../src/raft/raft.ts'
import type { RaftChecker } from './raft-checker.ts'

const READYS_IN_A_ROW_MAX = 10_000
/** The number of earlier hard states to keep, which is more than a single corruption can lose. */
const HARD_STATES_KEPT = 8

/** The number of compacted entries that a host with a log history keeps. A peer that lags further needs a snapshot. */
const HISTORY_ENTRIES_MAX = 24

/** The context of reads that are granted without contacting a peer. No ordinary read uses this value. */
const IMMEDIATE_CONTEXT = -1

export type HostOptions = Omit<RaftOptions, 'id'>

/** The contents of a snapshot: the state machine's digest and the membership at a position. */
export type Checkpoint = {
  readonly position: LogPosition
  readonly membership: Membership
  readonly digest: number
}

/** What a host sends: a message or a complete snapshot. */
export type Packet =
  | { readonly kind: 'message'; readonly message: Message }
  | {
      readonly kind: 'snapshot'
      readonly from: ReplicaId
      readonly to: ReplicaId
      readonly term: Term
      readonly checkpoint: Checkpoint
    }

export interface HostEvents {
  send(packet: Packet): void
  granted?(id: ReplicaId, grant: ReadGrant): void
  dropped?(id: ReplicaId, context: number): void
  applied?(id: ReplicaId, entry: Entry): void
}

export class RaftHost {
  readonly id: ReplicaId
  readonly #options: HostOptions
  readonly #checker: RaftChecker
  readonly #events: HostEvents
  #raft: Raft | null = null

  // Durable state.
  #hardState: HardState = { term: TERM_ZERO, vote: null, commit: INDEX_ZERO }
  /** Earlier hard states, oldest first. Recovery finds one of these if the latest are lost. */
  #olderHardStates: HardState[] = []
  #base: LogPosition
  #baseMembership: Membership
  #log: Entry[] = []
  /** The log before the latest write that replaced entries. Recovery finds it if that write is lost. */
  #replacedLog: readonly Entry[] | null = null
  /** The latest compacted entries, by index, each with the position of its predecessor. */
  readonly #history = new Map<number, { readonly previous: LogPosition; readonly entry: Entry }>()
  #checkpoint: Checkpoint
  #mayVoteFrom: LogIndex | null = null
  #isVoteLost = false
  /** The disk contents before the corruption. */
  #beforeCorruption: { readonly log: readonly Entry[]; readonly hardState: HardState } | null = null

  // Volatile state.
  #writes: Ready[] = []
  /** Answered at the next call of `takeReady`, so that other events come between a request and its answer. */
  #historyRequests: HistoryRequest[] = []
  #state: Checkpoint
  /** Snapshots that were offered and accepted, until their Ready installs them. */
  readonly #offered = new Map<number, Checkpoint>()

  constructor(
    id: ReplicaId,
    bootstrapState: Checkpoint,
    options: HostOptions,
    checker: RaftChecker,
    events: HostEvents,
  ) {
    this.id = id
    this.#options = options
    this.#checker = checker
    this.#events = events
    this.#base = bootstrapState.position
    this.#baseMembership = bootstrapState.membership
    this.#checkpoint = bootstrapState
    this.#state = bootstrapState
  }

  get isRunning(): boolean {
    return this.#raft !== null
  }

  get raft(): Raft {
    assert(this.#raft !== null, `replica ${this.id} is down`)
    return this.#raft
  }

  get state(): Checkpoint {
    return this.#state
  }

  get pendingWrites(): number {
    return this.#writes.length
  }

  get isCorrupt(): boolean {
    return this.#mayVoteFrom !== null
  }

  start(): void {
    assert(this.#raft === null)
    this.#state = this.#checkpoint
    const state: RaftState = {
      hardState: this.#hardState,
      base: this.#base,
      membership: this.#baseMembership,
      entries: [...this.#log],
      applied: this.#checkpoint.position.index,
      mayVoteFrom: this.#mayVoteFrom,
      isVoteLost: this.#isVoteLost,
    }
    this.#checker.started(this.id, state)
    this.#raft = createRaft({ ...this.#options, id: this.id }, state)
    this.#observe()
  }

  /**
   * Crashes after the first `survivingWrites` in-flight writes, and `survivingEntries` entries of the next,
   * reach the disk.
   */
  crash(survivingWrites: number, survivingEntries: number): void {
    for (const write of this.#writes.slice(0, survivingWrites)) this.#writeToDisk(write)
    const torn = this.#writes[survivingWrites]
    if (torn !== undefined && torn.snapshot === null && survivingEntries > 0) {
      this.#writeToDisk({ ...torn, entries: torn.entries.slice(0, survivingEntries) })
    }
    this.#writes = []
    this.#historyRequests = []
    this.#offered.clear()
    this.#raft = null
    this.#checker.crashed(this.id)
  }

  /**
   * While the host is down, makes the durable log unreadable from `index` onwards. Recovery can still tell that the log once
   * reached index `known`.
   */
  corrupt(index: LogIndex, known: LogIndex): void {
    assert(this.#raft === null && this.#mayVoteFrom === null)
    const { first, last } = this.durableRange
    assert(index >= first && index <= last && known >= index - 1 && known <= last)
    this.#beforeCorruption = { log: [...this.#log], hardState: this.#hardState }
    this.#mayVoteFrom = Math.max(known, this.#checkpoint.position.index) as LogIndex
    this.#log.length = index - this.#base.index - 1
  }

  /** While the host is down, loses the latest write that replaced entries and all later writes. */
  corruptReplacement(): boolean {
    assert(this.#raft === null && this.#mayVoteFrom === null)
    const { index, term } = this.#base
    const older = this.#replacedLog
    this.#replacedLog = null
    if (older === null) return false
    // Keep the current base, which a later compaction may have advanced. If the old log conflicts at the base, none of it
    // survives.
    const known = older.find((entry) => entry.index === index)
    const joins = known === undefined ? older[0]?.index === index + 1 : known.term === term
    this.#mayVoteFrom = Math.max(this.durableRange.last, older.at(-1)?.index ?? 0) as LogIndex
    this.#log = joins ? older.filter((entry) => entry.index > index) : []
    this.#startBehindState()
    return true
  }

  /** Like src/replica/lifecycle/open-group.ts, discards a log that does not match the applied state. */
  #startBehindState(): void {
    const { position, membership } = this.#checkpoint
    const applied = this.#log.find((entry) => entry.index === position.index)
    if (position.index === this.#base.index || applied?.term === position.term) return
    this.#base = position
    this.#baseMembership = membership
    this.#log = []
  }

  /** After `corrupt`, also loses the latest `count` hard states. */
  forgetVotes(count: number): void {
    assert(this.#raft === null && this.#mayVoteFrom !== null)
    this.#isVoteLost = true
    for (let left = count; left > 0; left--) this.#hardState = this.#olderHardStates.pop() ?? this.#hardState
  }

  /** While the host is down, undoes the corruption. Valid only if nothing was written since. */
  restore(): void {
    assert(this.#raft === null && this.#beforeCorruption !== null)
    this.#log = [...this.#beforeCorruption.log]
    this.#hardState = this.#beforeCorruption.hardState
    this.#mayVoteFrom = null
    this.#isVoteLost = false
  }

  get durableRange(): { readonly first: number; readonly last: number } {
    return { first: this.#base.index + 1, last: this.#base.index + this.#log.length }
  }

  /** Calls into the replica, then checks its invariants. */
  call<Result>(act: (raft: Raft) => Result): Result {
    const result = act(this.raft)
    this.#observe()
    return result
  }

  deliver(packet: Packet): void {
    if (packet.kind === 'message') {
      this.call((raft) => raft.step(packet.message))
      return
    }
    const { checkpoint, from, term } = packet
    const { position, membership } = checkpoint
    if (this.call((raft) => raft.offerSnapshot({ position, membership }, from, term))) {
      this.#offered.set(position.index, checkpoint)
    }
  }

  askRead(context: number): boolean {
    this.#checkSoleRead()
    this.#checker.readAsked(this.id, context)
    return this.call((raft) => raft.readIndex(context))
  }

  /** A read index granted without contacting any peer must cover everything committed anywhere. */
  #checkSoleRead(): void {
    const index = this.raft.soleReadIndex()
    if (index === null) return
    this.#checker.readAsked(this.id, IMMEDIATE_CONTEXT)
    this.#checker.readGranted(this.id, { context: IMMEDIATE_CONTEXT, index })
  }

  /** Takes one Ready, if there is one, and starts to carry it out. `inspect` sees it first. */
  takeReady(inspect?: (ready: Ready) => void): boolean {
    const { raft } = this
    for (const request of this.#historyRequests.splice(0)) this.#supplyHistory(request)
    if (!raft.hasReady()) return false
    const ready = raft.takeReady()
    inspect?.(ready)
    this.#checker.readyTaken(raft, ready)
    this.#observe()
    for (const message of ready.messages) this.#send(message)
    this.#writes.push(ready)
    for (const entry of ready.committed) this.#apply(entry)
    for (const grant of ready.reads) this.#grant(grant)
    for (const context of ready.droppedReads) this.#events.dropped?.(this.id, context)
    this.#historyRequests.push(...ready.historyToRead)
    for (const request of ready.snapshotsToSend) this.#sendSnapshot(request)
    return true
  }

  takeAllReadys(): void {
    let taken = 0
    while (this.takeReady()) {
      taken++
      assert(taken < READYS_IN_A_ROW_MAX, `replica ${this.id} never becomes idle`)
    }
  }

  /** Makes the oldest in-flight write durable. */
  persistOne(): boolean {
    const write = this.#writes.shift()
    if (write === undefined) return false
    this.#writeToDisk(write)
    if (write.snapshot !== null) this.#state = this.#checkpoint
    this.raft.persisted(write.number)
    this.#checker.persisted(this.id, write.number)
    if (!this.raft.isRepairing) {
      this.#mayVoteFrom = null
      this.#isVoteLost = false
    }
    this.#observe()
    for (const message of write.messagesAfterPersist) this.#send(message)
    return true
  }

  /** Makes the state machine durable, and compacts the log up to it. */
  checkpoint(keepBytes: number): void {
    if (this.#writes.some((write) => write.snapshot !== null)) return
    this.#checkpoint = this.#state
    const point = this.raft.compactionPoint(this.#state.position.index, keepBytes)
    if (point === null || point.position.index > this.durableRange.last) return
    this.call((raft) => raft.compact(point.position.index))
    let previous = this.#base
    for (const entry of this.#log.splice(0, point.position.index - this.#base.index)) {
      this.#history.set(entry.index, { previous, entry })
      previous = { term: entry.term, index: entry.index }
    }
    for (const index of this.#history.keys())
      if (index <= point.position.index - HISTORY_ENTRIES_MAX) this.#history.delete(index)
    this.#base = point.position
    this.#baseMembership = point.membership
  }

  #observe(): void {
    this.raft.checkInvariants()
    this.#checker.observed(this.raft)
  }

  #send(message: Message): void {
    this.#checker.sent(message)
    this.#events.send({ kind: 'message', message })
  }

  #apply(entry: Entry): void {
    assert.equal(entry.index, this.#state.position.index + 1, 'applied out of order')
    const digest = crc32(entry.payload, (this.#state.digest + entry.kind) >>> 0)
    const membership = this.raft.membershipAt(entry.index)
    this.#state = { position: { term: entry.term, index: entry.index }, membership, digest }
    this.#checker.applied(this.id, entry.index, digest)
    this.#events.applied?.(this.id, entry)
    this.call((raft) => raft.applied(entry.index))
  }

  #grant(grant: ReadGrant): void {
    this.#checker.readGranted(this.id, grant)
    this.#events.granted?.(this.id, grant)
  }

  #supplyHistory(request: HistoryRequest): void {
    const entries: Entry[] = []
    const first = this.#history.get(request.after + 1)
    // Batches have one to three entries.
    for (let found = first; found !== undefined && entries.length <= request.after % 3;) {
      entries.push(found.entry)
      found = this.#history.get(found.entry.index + 1)
    }
    this.call((raft) => raft.supplyHistory(request, first ? { previous: first.previous, entries } : null))
  }

  #sendSnapshot(request: RaftSnapshotRequest): void {
    const checkpoint = this.#state
    assert(checkpoint.position.index >= request.minIndex)
    this.#events.send({ kind: 'snapshot', from: this.id, to: request.to, term: this.raft.term, checkpoint })
  }

  #writeToDisk(write: Ready): void {
    if (write.hardState !== null) {
      this.#olderHardStates = [...this.#olderHardStates, this.#hardState].slice(-HARD_STATES_KEPT)
      this.#hardState = write.hardState
    }
    if (write.snapshot !== null) {
      const { position, membership } = write.snapshot
      const checkpoint = this.#offered.get(position.index)
      assert(checkpoint !== undefined, 'a snapshot that was never offered')
      this.#offered.delete(position.index)
      this.#base = position
      this.#baseMembership = membership
      this.#log = []
      this.#replacedLog = null
      this.#checkpoint = checkpoint
    }
    const first = write.entries[0]
    if (first === undefined) return
    assert(first.index > this.#base.index && first.index <= this.durableRange.last + 1, 'a gap in the log')
    if (first.index <= this.durableRange.last) this.#replacedLog = [...this.#log]
    this.#log.length = first.index - this.#base.index - 1
    this.#log.push(...write.entries)
  }
}

export function bootstrapState(membership: Membership): Checkpoint {
  return { position: { term: TERM_ZERO, index: INDEX_ZERO }, membership, digest: 0 }
}
