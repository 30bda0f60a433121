/** The interface between a replica and its host: its environment, the components that it is opened with, and its callbacks. */

import type { StorageError } from '../../base/errors/errors.ts'
import type { GroupId } from '../../base/ids.ts'
import type { LogIndex } from '../../base/log-entry.ts'
import type { Machine } from '../../base/machine.ts'
import type { OperationLatencies } from '../../base/operation-latencies.ts'
import type { Clock } from '../../env/clock.ts'
import type { Engine, EngineStore } from '../../env/engine.ts'
import type { Logger } from '../../env/logger.ts'
import type { Random } from '../../env/random.ts'
import type { Raft } from '../../raft/raft.ts'
import type { LogHistory } from '../../storage/history/log-history.ts'
import type { SharedLog } from '../../storage/log/shared-log.ts'
import type { EventListener } from '../apply/applier.ts'
import type { Preparer } from '../apply/preparation.ts'
import type { ReplicaFault } from '../common/replica-fault.ts'
import type { SpaceGate } from '../common/space-gate.ts'
import type { WriteGate } from '../common/write-gate.ts'
import type { SlowDisks } from '../health/disk-watch.ts'
import type { GroupHealth } from '../health/replica-health.ts'
import type { LogRetention } from '../log/log-holds.ts'
import type { StateStore } from '../state/state-store.ts'
import type { ByteStreams } from '../stream/byte-streams.ts'
import type { CopyPacer } from '../stream/copy-pacer.ts'
import type { Transport } from '../transport/transport.ts'

export type GroupWorld = {
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly log: SharedLog
  readonly transport: Transport
  /** The incarnation of this process, greater than that of any earlier one. */
  readonly incarnation: number
  /** Returns increasing stream numbers, shared by all replicas of this process: see write/sent-proposals.ts. */
  readonly nextStream: () => number
  /** Why writes that add data are rejected at present, or null if they are accepted. */
  readonly shortage: () => StorageError | null
  readonly disks?: SlowDisks
  readonly space?: SpaceGate
  readonly retention?: LogRetention
  readonly writeGate?: WriteGate
  /** Without it, a replica that needs compacted entries always gets a snapshot. */
  readonly logHistory?: LogHistory
  readonly pacer?: CopyPacer
  readonly engines: EngineStore
  /** Without it, every snapshot is sent as records. */
  readonly byteStreams?: ByteStreams
  /** The cluster version. A leader raises its group's state machine version to it before the next command. Defaults to 1. */
  readonly clusterVersion?: () => number
  readonly latencies?: OperationLatencies
  readonly events?: EventListener
}

export type GroupCallbacks = {
  readonly onHealth: (health: GroupHealth) => void
  /** Role, term or leader changed. */
  readonly onChange: () => void
  readonly onApplied: () => void
  readonly onDigest: (index: LogIndex, digest: string) => void
  readonly onLogFailure: (error: Error) => void
  /** Called before a state of that version is used or created. Throws `newerFormat` if this release is too old. */
  readonly requireVersion: (machineVersion: number) => void
}

export type OpenedGroup<Command, Reply> = {
  readonly id: GroupId
  readonly raft: Raft
  readonly machine: Machine<Command, Reply>
  /** A command that only advances logical time, or null if the state machine has none. */
  readonly advanceTime: Command | null
  readonly makesStateGrow: (command: Command) => boolean
  readonly preparer?: Preparer<Command> | undefined
  readonly engine: Engine
  /** Absent if the replica has no usable engine, or the node no byte streams. */
  readonly fileCopy?: {
    /** An earlier replica of the group has left the files of a copy. */
    readonly hasLeftovers: boolean
    readonly replaceEngine: (successor: string) => Promise<void>
  }
  /** Set if the replica has no usable engine: see lifecycle/reopened-state.ts. */
  readonly fault?: ReplicaFault
  /** True if the replica has moved back to a node that hosted it before: see replica-tombstone.ts. */
  readonly isReturning?: boolean
  /** Creates the store over the engine, with the group's callbacks. */
  readonly makeStore: (callbacks: {
    onFlushed: () => void
    onFailure: (error: unknown) => void
  }) => StateStore
}
