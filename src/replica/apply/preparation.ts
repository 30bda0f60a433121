/**
 * Lets the leader rewrite commands before it logs them, for commands that not every replica can evaluate alike,
 * such as scripts (docs/internals/design/scripts.md).
 *
 * A preparation starts when the whole log is applied, and the proposer appends no other commands until it ends.
 * The prepared entry is therefore applied to exactly the state, time and seeds that the preparation saw.
 */

import type { StorageError } from '../../base/errors/errors.ts'
import type { Context } from '../../base/machine.ts'
import type { ReplicationMemory } from '../../base/memory-lease.ts'
import { CHECKED_BYTES_MIN } from '../../base/memory-plan.ts'
import type { Raft } from '../../raft/raft.ts'
import { commandSeed } from '../log/entry-payload.ts'
import type { StateStore } from '../state/state-store.ts'

export type PreparationBatch<Command> = {
  readonly commands: readonly Command[]
  /** The state does not change unless the batch is cancelled. */
  readonly store: StateStore
  readonly contextOf: (ordinal: number) => Context
  /** Whether the result will be discarded. The preparer must check this after every wait, before it reads the store. */
  readonly isCancelled: () => boolean
  /** Charges a write that adds data to the space budget, or returns why it is rejected. */
  readonly admitGrowth: (bytes: number) => StorageError | null
  /** Reports the memory that evaluating a command took, and that is garbage once the batch is prepared. */
  readonly onEvaluated: (bytes: number) => void
}

export interface Preparer<Command> {
  isNeeded(command: Command): boolean
  /**
   * Resolves with the commands to log in place of a prefix of the batch. The prefix has at least one command, unless the
   * batch is cancelled.
   */
  prepare(batch: PreparationBatch<Command>): Promise<readonly Command[]>
}

export type PreparationHost<Command> = Pick<PreparationBatch<Command>, 'store' | 'admitGrowth'> & {
  readonly preparer: Preparer<Command>
  readonly isHealthy: () => boolean
  readonly onDone: () => void
  readonly onFailure: (error: unknown) => void
}

/** The inputs that the leader fixes for an entry. */
export type EntryStamp = Pick<Context, 'timeMs' | 'clockOffsetMs' | 'seed' | 'memoryBytesMax'>

export class Preparation<Command> {
  readonly stamp: EntryStamp
  readonly #isCurrent: () => boolean
  #isCancelled = false
  /** Null while the preparer works. */
  result: readonly Command[] | null = null

  /** `isUnchanged` returns whether the proposer still wants this batch. */
  constructor(
    host: PreparationHost<Command>,
    raft: Raft,
    commands: readonly Command[],
    stamp: EntryStamp,
    isUnchanged: () => boolean,
    memory: ReplicationMemory,
  ) {
    const { store, admitGrowth } = host
    const { term } = raft
    const { scope } = store
    const { machineVersion } = store.applied
    this.stamp = stamp
    this.#isCurrent = () => raft.role === 'leader' && raft.term === term && host.isHealthy() && isUnchanged()
    const contextOf = (ordinal: number): Context => ({
      timeMs: stamp.timeMs,
      clockOffsetMs: stamp.clockOffsetMs,
      seed: commandSeed(stamp.seed, ordinal),
      machineVersion,
      scope,
      memoryBytesMax: stamp.memoryBytesMax,
    })
    let [garbageBytes, largestBytes] = [0, 0]
    const onEvaluated = (bytes: number): void => {
      if (bytes < CHECKED_BYTES_MIN) return
      garbageBytes += bytes
      largestBytes = Math.max(largestBytes, bytes)
    }
    host.preparer
      .prepare({ commands, store, contextOf, admitGrowth, onEvaluated, isCancelled: () => this.isCancelled })
      .then(
        async (result) => {
          // Otherwise the memory limit of the next batch would count this garbage as used.
          if (garbageBytes > 0) {
            memory.charge(garbageBytes)
            // A refused script reports all of the spare memory, and a wait for more would always time out.
            await memory.untilAvailable(Math.min(2 * largestBytes, (3 / 4) * (stamp.memoryBytesMax ?? 0)))
          }
          this.result = result
          host.onDone()
        },
        (error: unknown) => {
          if (!this.isCancelled) host.onFailure(error)
          this.cancel()
        },
      )
  }

  get isCancelled(): boolean {
    this.#isCancelled ||= !this.#isCurrent()
    return this.#isCancelled
  }

  cancel(): void {
    this.#isCancelled = true
  }
}
