/**
 * Fills a new engine for a replica whose own is corrupt or diverged (docs/internals/design/replica-recovery.md, "Repair").
 *
 * The replica keeps voting meanwhile, and moves the entries that it cannot apply from memory to its log history. The new
 * engine first receives a peer's snapshot, and then applies entries from that history until it reaches the log in memory.
 *
 * Failure model: the new engine is consistent at every step, so a later attempt continues with it after a restart.
 */
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import { type LogIndex, payloadBytes } from '../../base/log-entry.ts'
import type { Machine } from '../../base/machine.ts'
import type { Engine } from '../../env/engine.ts'
import { LogReplay } from '../apply/log-replay.ts'
import type { AnyGroup } from '../group-factory.ts'
import type { GroupOptions } from '../group-options.ts'
import { readApplied } from '../open-group.ts'
import { EVERYTHING } from '../state/engine-records.ts'
import { readStagedSnapshot } from '../state/staging-area.ts'
import { describeCopy, type ReplicaRecovery } from './replica-recovery.ts'
import { StateTransfer, type StateTransferWorld } from './state-transfer.ts'

export type EngineRepairTarget = {
  readonly replica: AnyGroup
  readonly engine: Engine
  readonly machine: Machine<unknown, unknown>
  readonly options: Pick<GroupOptions, 'store' | 'logBytesMax'>
  readonly requireVersion: (machineVersion: number) => void
  /** Why the repair must be aborted, or null if it may continue. */
  readonly obstacle: () => StorageError | null
}

export class EngineRepair {
  readonly #world: StateTransferWorld
  readonly #target: EngineRepairTarget
  #transfer: StateTransfer | null = null
  #replay: LogReplay | null = null
  #replayedBytes = 0

  constructor(world: StateTransferWorld, target: EngineRepairTarget) {
    this.#world = world
    this.#target = target
  }

  /** The target of the group's snapshot requests; null unless the repair is waiting for a snapshot. */
  get transfer(): StateTransfer | null {
    return this.#transfer
  }

  get progress(): ReplicaRecovery {
    const { raft, history } = this.#target.replica
    if (this.#replay === null) return describeCopy(raft.id, this.#transfer?.receiver.incoming ?? null)
    const remainingBytes = history.bytesAfter(this.#replay.index as LogIndex)
    const doneBytes = this.#replayedBytes
    return { replica: raft.id, source: null, phase: 'replay', doneBytes, remainingBytes, obstacle: null }
  }

  /**
   * Resolves once the engine has every entry that the replica's log has dropped. The replica drops no more until the caller
   * calls `resumeSpilling`. The caller closes the engine, which makes it durable.
   */
  async run(): Promise<void> {
    const { replica, engine, machine, options } = this.#target
    if ((await readApplied(engine)) === null) await this.#receive()
    const { clock } = this.#world
    const replay = await LogReplay.open({ group: replica.id, engine, machine, clock, limits: options.store })
    this.#replay = replay
    try {
      await this.#replayHistory(replay)
      await replica.pauseSpilling()
      await this.#replayHistory(replay)
    } finally {
      await replay.close()
    }
    if (replay.store.failure !== null) throw replay.store.failure
  }

  async #receive(): Promise<void> {
    const { replica, engine, machine, ...target } = this.#target
    const staged = await readStagedSnapshot(engine)
    // Records without a checkpoint come from an attempt that cannot be continued.
    if (staged === null && (await engine.range({ ...EVERYTHING, limit: 1 })).length > 0)
      await engine.write([{ kind: 'deleteRange', ...EVERYTHING }])
    this.#transfer = new StateTransfer(this.#world, {
      ...target,
      group: replica.id,
      raft: replica.raft,
      engine,
      staged,
      partitionOf: (key) => machine.partitionOf(key),
      oldState: replica.store.readStored,
      reaches: (index) => replica.history.reaches(index),
    })
    try {
      await this.#transfer.run()
    } finally {
      this.#transfer = null
    }
  }

  async #replayHistory(replay: LogReplay): Promise<void> {
    const { replica, obstacle } = this.#target
    while (replay.index < replica.history.base) {
      const reason = obstacle()
      if (reason !== null) throw reason
      const run = await replica.history.read(replay.index as LogIndex)
      if (run === null) {
        throw storageError('engineDamaged', {
          message: `the log history of group ${replica.id} lacks the entries after ${replay.index}, so the repair needs a newer snapshot`,
        })
      }
      await replay.apply(run.entries, [])
      this.#replayedBytes += payloadBytes(run.entries)
    }
  }
}
