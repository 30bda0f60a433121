/**
 * Fetches a group's state from its leader into a new engine. The replica with the corrupt engine keeps taking part in
 * consensus meanwhile, so the group loses neither a vote nor a copy of the log.
 *
 * The leader sends a normal snapshot stream (docs/internals/formats/snapshot-stream.md) and retries what was lost. A
 * state that ends before the start of the replica's log history is rejected. After a leader change, the request is repeated. A
 * replica that no longer takes part in consensus does not know the leader, so it asks the members in turn.
 */

import type { ByteString } from '../../base/bytes.ts'
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { LogIndex, LogPosition } from '../../base/log-entry.ts'
import { type Clock, sleep } from '../../env/clock.ts'
import type { Engine } from '../../env/engine.ts'
import type { Logger } from '../../env/logger.ts'
import { allMembers } from '../../raft/membership.ts'
import type { Raft } from '../../raft/raft.ts'
import { checkpointBytesOf, type GroupOptions } from '../common/group-options.ts'
import type { GroupHealth } from '../health/replica-health.ts'
import type { ReadPage } from '../snapshot/record-reuse.ts'
import { RaftSnapshotReceiver } from '../snapshot/snapshot-receiver.ts'
import type { FoundState } from '../state/state-memory.ts'
import { StateStore } from '../state/state-store.ts'
import { RequestKind } from '../transport/request-kinds.ts'
import { timedRequest } from '../transport/timed-request.ts'
import type { Transport } from '../transport/transport.ts'

const POLL_MS = 50
/** After this long without data, the leader is asked again. */
const QUIET_MS = 5_000
/** The timeout for the response to a `sendState` request. */
const ANSWER_TIMEOUT_MS = 1_000
/** After this long without a chunk or a sign that one is on its way, the transfer fails. */
const IDLE_TIMEOUT_MS = 20_000

export type StateTransferWorld = {
  readonly clock: Clock
  readonly logger: Logger
  readonly transport: Pick<Transport, 'request'>
}

export type StateTransferTarget = {
  readonly group: GroupId
  readonly raft: Raft
  readonly engine: Engine
  /** What earlier attempts left in `engine`: a part of a snapshot, or a state that the log history no longer reaches. */
  readonly found: FoundState
  readonly options: Pick<GroupOptions, 'store' | 'logBytesMax'>
  /** Reads the corrupt engine. The sender omits the records that are intact there. */
  readonly oldState: ReadPage
  /** Whether the replica has every entry after this index. */
  readonly reaches: (index: LogIndex) => boolean
  readonly partitionOf: (key: ByteString) => number
  readonly requireVersion: (machineVersion: number) => void
  /** Why the transfer must be aborted, or null if it may continue. */
  readonly obstacle: () => StorageError | null
}

export class StateTransfer {
  /** Always healthy, because snapshot requests are routed only to healthy targets. */
  readonly health: GroupHealth = { kind: 'healthy' }
  readonly receiver: RaftSnapshotReceiver
  readonly raft: Raft
  readonly #world: StateTransferWorld
  readonly #target: StateTransferTarget
  readonly #store: StateStore
  #accepted: LogPosition | null = null

  constructor(world: StateTransferWorld, target: StateTransferTarget) {
    const { raft, engine, found, options, partitionOf, requireVersion, oldState } = target
    this.#world = world
    this.#target = target
    this.raft = raft
    this.#store = new StateStore(engine, found, options.store, { onFlushed: () => {}, onFailure: () => {} })
    this.receiver = new RaftSnapshotReceiver({
      store: this.#store,
      clock: world.clock,
      partitionOf,
      requireVersion,
      logger: world.logger,
      term: () => raft.term,
      checkpointBytes: checkpointBytesOf(options),
      oldState: () => (found.applied.position.index === 0 ? oldState : this.#store.readStored),
      isObsolete: (index) => !this.#isUseful(index),
      offer: (position) => this.#offer(position),
    })
  }

  /** Resolves when the engine holds the leader's state, durably; the caller closes the engine in any case. */
  async run(): Promise<void> {
    try {
      const { applied, hash } = this.receiver.take(await this.#receive())
      await this.#store.install(applied, hash)
    } finally {
      // Saves the progress of an unfinished transfer, unless the engine has failed.
      if (this.#store.failure === null) await this.receiver.stop()
    }
    await this.#store.stop()
  }

  async #receive(): Promise<LogPosition> {
    const { clock } = this.#world
    const { group, raft, obstacle } = this.#target
    let askedMs = Number.NEGATIVE_INFINITY
    let heard: ReplicaId | null = null
    let isAgreed = false
    let refusals = 0
    let lastProgressMs = clock.monotonicMs()
    let chunks = 0
    let lastSignMs = lastProgressMs
    let signs = 0
    while (this.#accepted === null) {
      const reason = obstacle() ?? this.#store.failure
      if (reason !== null) throw reason
      const nowMs = clock.monotonicMs()
      const { leader } = raft
      if (this.receiver.chunksTaken !== chunks) lastProgressMs = nowMs
      chunks = this.receiver.chunksTaken
      // A sign does not delay the next request, because a large message may belong to something else.
      if (this.receiver.signsOfProgress !== signs) lastSignMs = nowMs
      signs = this.receiver.signsOfProgress
      if (nowMs - Math.max(lastProgressMs, lastSignMs) > IDLE_TIMEOUT_MS) {
        throw storageError('noLeader', {
          message: `no peer is sending a snapshot of group ${group} to replace the corrupt engine`,
        })
      }
      if (leader !== heard) {
        heard = leader
        isAgreed = false
        refusals = 0
      }
      if (!isAgreed || nowMs - Math.max(askedMs, lastProgressMs) > QUIET_MS) {
        askedMs = nowMs
        isAgreed = await this.#ask(refusals)
        if (!isAgreed) refusals += 1
      }
      await sleep(clock, POLL_MS)
    }
    return this.#accepted
  }

  #isUseful(index: LogIndex): boolean {
    return (
      this.#accepted === null && index > this.#store.applied.position.index && this.#target.reaches(index)
    )
  }

  #offer(position: LogPosition): boolean {
    const isUseful = this.#isUseful(position.index)
    if (isUseful) this.#accepted = position
    return isUseful
  }

  /** Asks one member per call: the known leader first, then the others in turn. Returns whether it agreed to send. */
  async #ask(refusals: number): Promise<boolean> {
    const { group, raft } = this.#target
    const others = allMembers(raft.membershipAt(raft.lastIndex)).filter((member) => member !== raft.id)
    const known = others.filter((member) => member === raft.leader)
    const inTurn = [...known, ...others]
    const member = inTurn[refusals % inTurn.length]
    if (member === undefined) return false
    return timedRequest(this.#world, member, {
      kind: RequestKind.sendState,
      write: (writer) => writer.varint(group),
      read: (body) => body !== null,
      timeoutMs: ANSWER_TIMEOUT_MS,
      timeoutResult: false,
    })
  }
}
