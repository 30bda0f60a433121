/**
 * What one replica of a group is given and what it tells: its world, its parts when it is opened, and
 * the callbacks to its host.
 */

import type { StorageError } from '../base/errors/errors.ts'
import type { GroupId } from '../base/ids.ts'
import type { LogIndex } from '../base/log-entry.ts'
import type { Machine } from '../base/machine.ts'
import type { OperationLatencies } from '../base/operation-latencies.ts'
import type { Clock } from '../env/clock.ts'
import type { Engine } from '../env/engine.ts'
import type { Logger } from '../env/logger.ts'
import type { Random } from '../env/random.ts'
import type { Raft } from '../raft/raft.ts'
import type { SharedLog } from '../storage/log/shared-log.ts'

import type { EventListener } from './applier.ts'

import type { Preparer } from './preparation.ts'

import type { SpaceGate } from './space-gate.ts'
import type { StateStore } from './state/state-store.ts'
import type { Transport } from './transport/transport.ts'
import type { Trouble } from './trouble.ts'

export type GroupWorld = {
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly log: SharedLog
  readonly transport: Transport
  /** Of this node's process: greater than of any before it. */
  readonly incarnation: number
  /** A higher one each time, for all replicas of this process: see forwarding/sent-proposals.ts. */
  readonly nextStream: () => number
  /** Why nothing may make the state grow at the moment; null: it may. */
  readonly shortage: () => StorageError | null
  readonly space?: SpaceGate
  /** A leader raises its group to this version before its next command. Absent: 1. */
  readonly clusterVersion?: () => number
  readonly latencies?: OperationLatencies
  readonly events?: EventListener
}

export type GroupHealth =
  | { readonly kind: 'healthy' }
  /**
   * The engine can't be used as it should, the log can: the replica takes part in consensus, serves what reads it
   * can, and takes no writes. Its host lets it begin anew.
   */
  | { readonly kind: 'unfit'; readonly reason: string; readonly trouble: Trouble }
  /** Closed, to be opened again at once: whoever asks waits. */
  | { readonly kind: 'renewing'; readonly reason: string }
  /** With an `error`, it could not be opened again yet; without one, to begin anew would not help. */
  | { readonly kind: 'failed'; readonly reason: string; readonly error: StorageError | null }

/** What clients are told; null where an operator is needed, or nothing is wrong. */
export function errorOf(health: GroupHealth): StorageError | null {
  if (health.kind === 'unfit') return health.trouble.error
  return health.kind === 'failed' ? health.error : null
}

export type GroupCallbacks = {
  readonly onHealth: (health: GroupHealth) => void
  /** Role, term or leader changed. */
  readonly onChange: () => void
  readonly onApplied: () => void
  readonly onDigest: (index: LogIndex, digest: string) => void
  readonly onLogFailure: (error: Error) => void
  /** Before a state of that version is used or made. Throws `newerFormat` where this program's machine is older. */
  readonly requireVersion: (machineVersion: number) => void
}

export type OpenedGroup<Command, Reply> = {
  readonly id: GroupId
  readonly raft: Raft
  readonly machine: Machine<Command, Reply>
  /** A command that does nothing but move logical time; null when the machine has none. */
  readonly advanceTime: Command | null
  readonly makesStateGrow: (command: Command) => boolean
  readonly preparer?: Preparer<Command> | undefined
  readonly engine: Engine
  /** It has no engine that can be used: see renewal/recovered-state.ts. */
  readonly trouble?: Trouble
  /** See replica-tombstone.ts. */
  readonly isReturning?: boolean
  /** Makes the store over the engine; the callbacks are the group's. */
  readonly makeStore: (callbacks: {
    onFlushed: () => void
    onFailure: (error: unknown) => void
  }) => StateStore
}
