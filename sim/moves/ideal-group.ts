/**
 * A data group with idealised consensus: its log is an array, and the test appoints its leader.
 *
 * It keeps the effects that consensus cannot hide. Replicas apply the log late, using the product's applier,
 * store and state machine, and a leader believes that it leads until it learns of a later term.
 */
import { type Entry, EntryKind, makeLogIndex, makeTerm, type Term } from '../../src/base/log-entry.ts'
import type { Clock } from '../../src/env/clock.ts'
import type { Engine } from '../../src/env/engine.ts'
import { Applier, type LocalEntry } from '../../src/replica/apply/applier.ts'
import { emptyApplied } from '../../src/replica/lifecycle/open-group.ts'
import { encodePayload } from '../../src/replica/log/entry-payload.ts'
import { NO_MARKERS } from '../../src/replica/log/proposal-marker.ts'
import { StateStore } from '../../src/replica/state/state-store.ts'
import { StoredHash } from '../../src/replica/state/stored-hash.ts'
import type { MoveSource } from '../../src/server/placement/moves/slot-mover.ts'
import type { KvCommand } from '../../src/state/keys/command.ts'
import { createKvMachine } from '../../src/state/keys/machine.ts'
import type { Reply } from '../../src/state/keys/reply.ts'
import { type Held, readHeld } from '../checkers/engine-records.ts'

const MACHINE = createKvMachine()
const NO_MEMBERSHIP = new Uint8Array(0)
/** Small limits, so that moving records are spread over the overlay, the cache and the engine. */
const STORE_LIMITS = { flushRecords: 16, flushBytes: 4_096, overlayBytesMax: 65_536, cacheBytes: 65_536 }

export class IdealGroup {
  readonly entries: Entry[] = []
  term = makeTerm(1)
  leader: IdealReplica | null = null

  elect(leader: IdealReplica): void {
    this.term = makeTerm(this.term + 1)
    this.leader = leader
    leader.learnTerm()
  }
}

export class IdealReplica implements MoveSource {
  readonly store: StateStore
  readonly health = { kind: 'healthy' } as const
  readonly raft: { term: Term; isTransferring: false } = { term: makeTerm(0), isTransferring: false }
  isLeader = false
  readonly #group: IdealGroup
  readonly #engine: Engine
  readonly #clock: Clock
  readonly #applier: Applier<KvCommand, Reply>
  /** The entries that this replica proposed, by log index. */
  readonly #proposed = new Map<number, LocalEntry<KvCommand, Reply>>()
  #received = 0

  constructor(group: IdealGroup, engine: Engine, clock: Clock) {
    this.#group = group
    this.#engine = engine
    this.#clock = clock
    // Throw from a separate event. Thrown inline, the error would look like a failed move step and be retried.
    const onFailure = (error: unknown): void =>
      void clock.setTimer(0, () => {
        throw error
      })
    const applied = emptyApplied(NO_MEMBERSHIP)
    const onFlushed = (): void => this.#applier.run()
    this.store = new StateStore(engine, { applied, hash: new StoredHash() }, STORE_LIMITS, {
      onFlushed,
      onFailure,
    })
    this.#applier = new Applier(MACHINE, this.store, clock, {
      takeLocal: ({ index }) => this.#proposed.get(index) ?? null,
      takeMarked: () => null,
      requireVersion: () => {},
      onApplied: (index) => this.#proposed.delete(index),
      onCheck: () => {},
      onFailure,
    })
  }

  /** Commits at once, regardless of leadership, and replies once this replica has applied the entry. */
  commit(command: KvCommand, onReply: (reply: Reply) => void): void {
    const { entries, term } = this.#group
    const index = makeLogIndex(entries.length + 1)
    const timeMs = this.#clock.wallMs()
    const payload = { kind: 'commands', timeMs, seed: index, commands: [command], marks: NO_MARKERS } as const
    entries.push({ index, term, kind: EntryKind.command, payload: encodePayload(MACHINE, payload) })
    this.#proposed.set(index, {
      payload,
      onReply: (_ordinal, reply) => onReply(reply),
      onAbandoned: () => {},
    })
  }

  learnTerm(): void {
    this.raft.term = this.#group.term
    this.isLeader = this.#group.leader === this
  }

  /** Receives the new entries, and with them the current term. */
  catchUp(): void {
    this.learnTerm()
    const news = this.#group.entries.slice(this.#received)
    this.#received += news.length
    this.#applier.enqueue(news)
  }

  /** All applied records, read from the engine. */
  async records(): Promise<Held['records']> {
    await this.store.flushAll()
    return (await readHeld('', this.#engine))?.records ?? new Map()
  }

  /** Leadership transfer is not simulated: no call here stays pending for long enough to trigger one. */
  handOver(): boolean {
    return false
  }

  resign(): boolean {
    throw new Error('leadership was not offered')
  }

  /** An ideal replica has no stall timeout to extend. */
  onCopied(): void {}
}
