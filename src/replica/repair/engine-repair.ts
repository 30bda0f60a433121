/**
 * Fills a new engine for a replica whose own is corrupt or diverged (docs/internals/design/replica-recovery.md, "Repair").
 *
 * The replica keeps voting meanwhile, and moves the entries that it cannot apply from memory to its log history. The new
 * engine first receives a peer's snapshot, and then applies entries from that history until it reaches the log in memory.
 *
 * Failure model: the new engine is consistent at every step, so a later attempt continues with it after a restart.
 */
import type { StorageError } from '../../base/errors/errors.ts'
import { type LogIndex, payloadBytes } from '../../base/log-entry.ts'
import type { Machine } from '../../base/machine.ts'
import type { Engine } from '../../env/engine.ts'
import { LogReplay } from '../apply/log-replay.ts'
import type { GroupOptions } from '../common/group-options.ts'
import { Phase, type Transitions } from '../common/phase.ts'
import type { AnyGroup } from '../group/group-factory.ts'
import { describeCopy, type ReplicaRecovery } from '../group/replica-recovery.ts'
import { emptyApplied, readApplied, removeGarbage } from '../lifecycle/open-group.ts'
import { EVERYTHING } from '../state/engine-records.ts'
import { readStagedSnapshot } from '../state/staging-area.ts'
import { StoredHash } from '../state/stored-hash.ts'
import { StateTransfer, type StateTransferWorld } from './state-transfer.ts'

/** The old replica keeps its cache during the repair, so the replay gets only this share of the same budget. */
const REPLAY_CACHE_SHARE = 1 / 8

export type EngineRepairTarget = {
  readonly replica: AnyGroup
  readonly engine: Engine
  readonly machine: Machine<unknown, unknown>
  readonly options: Pick<GroupOptions, 'store' | 'logBytesMax'>
  readonly requireVersion: (machineVersion: number) => void
  /** Why the repair must be aborted, or null if it may continue. */
  readonly obstacle: () => StorageError | null
}

type RepairPhase =
  /** Reads what an earlier attempt left in the new engine. */
  | { readonly name: 'inspecting' }
  | { readonly name: 'preparingCopy' }
  /** Receives a peer's snapshot. */
  | { readonly name: 'copying'; readonly transfer: StateTransfer }
  | { readonly name: 'preparingReplay' }
  /** Applies the entries from the log history. */
  | { readonly name: 'replaying'; readonly replay: LogReplay }
  /** Writes the rest of the replayed state to the new engine. */
  | { readonly name: 'flushing' }
  | { readonly name: 'finished' }
  | { readonly name: 'failed' }

/** A gap in the log history leads from `flushing` back to a copy. */
const TRANSITIONS: Transitions<RepairPhase> = {
  inspecting: ['preparingCopy', 'preparingReplay', 'failed'],
  preparingCopy: ['copying', 'failed'],
  copying: ['preparingReplay', 'failed'],
  preparingReplay: ['replaying', 'failed'],
  replaying: ['flushing'],
  flushing: ['finished', 'preparingCopy', 'failed'],
  finished: [],
  failed: [],
}

export class EngineRepair {
  readonly #world: StateTransferWorld
  readonly #target: EngineRepairTarget
  readonly #phase = new Phase<RepairPhase>('an engine repair', TRANSITIONS, { name: 'inspecting' })
  #replayedBytes = 0
  /** A replay has met a gap in the history, so the copy is being repeated. */
  #hasMetGap = false
  #hasState = false

  constructor(world: StateTransferWorld, target: EngineRepairTarget) {
    this.#world = world
    this.#target = target
  }

  /** The target of the group's snapshot requests; null unless the repair is waiting for a snapshot. */
  get transfer(): StateTransfer | null {
    const { current } = this.#phase
    return current.name === 'copying' ? current.transfer : null
  }

  /** Whether the new engine holds a complete state, however old. */
  get hasState(): boolean {
    return this.#hasState
  }

  /** Whether the repair has its copy, so that it can finish without a peer. */
  get isSelfSufficient(): boolean {
    return this.#hasState && !this.#phase.is('copying')
  }

  get progress(): ReplicaRecovery {
    const { raft, history } = this.#target.replica
    const { current } = this.#phase
    if (current.name !== 'replaying') {
      const incoming = this.transfer?.receiver.incoming ?? null
      const isObsolete = incoming !== null && !history.reaches(incoming.index)
      return {
        ...describeCopy(raft.id, incoming),
        obstacle: isObsolete || this.#hasMetGap || history.hasLostPinned ? 'history-lost' : null,
      }
    }
    const remainingBytes = history.bytesAfter(current.replay.index as LogIndex)
    const doneBytes = this.#replayedBytes
    return { replica: raft.id, source: null, phase: 'replay', doneBytes, remainingBytes, obstacle: null }
  }

  /**
   * Resolves once the engine has every entry that the replica's log has dropped. The replica drops no more until the caller
   * calls `resumeSpilling`. The caller closes the engine, which makes it durable.
   */
  async run(): Promise<void> {
    try {
      if (await this.#inspect()) await this.#receive()
      while (!(await this.#replayToLog())) {
        // The history has a gap. The next snapshot reuses the records of this one.
        this.#hasMetGap = true
        this.#target.replica.resumeSpilling()
        await this.#receive()
      }
    } catch (error) {
      this.#phase.enter({ name: 'failed' })
      throw error
    }
    this.#phase.enter({ name: 'finished' })
  }

  /** Removes the records that cannot be used. Returns whether the new engine needs a snapshot. */
  async #inspect(): Promise<boolean> {
    const { engine } = this.#target
    const [applied, staged] = [await readApplied(engine), await readStagedSnapshot(engine)]
    this.#hasState = applied !== null
    if (applied !== null) await removeGarbage(engine, applied, staged)
    // Records with neither a state nor a checkpoint come from an attempt that cannot be continued.
    else if (staged === null && (await engine.range({ ...EVERYTHING, limit: 1 })).length > 0)
      await engine.write([{ kind: 'deleteRange', ...EVERYTHING }])
    return applied === null || staged !== null
  }

  async #receive(): Promise<void> {
    const { replica, engine, machine, ...target } = this.#target
    this.#phase.enter({ name: 'preparingCopy' })
    const found = {
      applied: (await readApplied(engine)) ?? emptyApplied(new Uint8Array(0)),
      hash: await StoredHash.read(engine),
      staged: await readStagedSnapshot(engine),
    }
    const transfer = new StateTransfer(this.#world, {
      ...target,
      group: replica.id,
      raft: replica.raft,
      engine,
      found,
      partitionOf: (key) => machine.partitionOf(key),
      oldState: replica.store.readStored,
      reaches: (index) => replica.history.reaches(index),
    })
    this.#phase.enter({ name: 'copying', transfer })
    await transfer.run()
    this.#hasState = true
  }

  /** Returns false if the history lacks an entry. */
  async #replayToLog(): Promise<boolean> {
    const { replica, engine, machine, options } = this.#target
    this.#phase.enter({ name: 'preparingReplay' })
    const limits = { ...options.store, cacheBytes: Math.floor(options.store.cacheBytes * REPLAY_CACHE_SHARE) }
    const replay = await LogReplay.open({
      group: replica.id,
      engine,
      machine,
      clock: this.#world.clock,
      limits,
    })
    this.#phase.enter({ name: 'replaying', replay })
    let hasReached: boolean
    try {
      // Stop the log only when it is within reach, because its entries then accumulate in memory.
      hasReached = await this.#replayHistory(replay)
      if (hasReached) await replica.pauseSpilling()
      hasReached &&= await this.#replayHistory(replay)
    } finally {
      this.#phase.enter({ name: 'flushing' })
      await replay.close()
    }
    if (replay.store.failure !== null) throw replay.store.failure
    return hasReached
  }

  async #replayHistory(replay: LogReplay): Promise<boolean> {
    const { replica, obstacle } = this.#target
    while (replay.index < replica.history.base) {
      const reason = obstacle()
      if (reason !== null) throw reason
      const run = await replica.history.read(replay.index as LogIndex)
      if (run === null) return false
      await replay.apply(run.entries, [])
      this.#replayedBytes += payloadBytes(run.entries)
    }
    return true
  }
}
