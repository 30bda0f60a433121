/** Creates replicas: opens the engine, has `load` reconcile it with the log, repairs the log and starts Raft. */

import type { StorageError } from '../../base/errors/errors.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { UNLIMITED_LEASES } from '../../base/memory-lease.ts'
import type { OperationLatencies } from '../../base/operation-latencies.ts'
import type { Clock } from '../../env/clock.ts'
import type { Engine, EngineStore } from '../../env/engine.ts'
import type { Logger } from '../../env/logger.ts'
import type { Random } from '../../env/random.ts'
import { createRaft } from '../../raft/create-raft.ts'
import type { Raft, RaftOptions, RaftState } from '../../raft/raft.ts'
import type { LogHistory } from '../../storage/history/log-history.ts'
import type { RecoveredGroup, SharedLog } from '../../storage/log/shared-log.ts'
import type { EventListener } from '../apply/applier.ts'
import { type GroupOptions, shareOf } from '../common/group-options.ts'
import type { ReplicaFault } from '../common/replica-fault.ts'
import type { SpaceGate } from '../common/space-gate.ts'
import type { SlowDisks } from '../health/disk-watch.ts'
import { groupEngineName, incomingEngineName, type OpenedState } from '../lifecycle/open-group.ts'
import { placeholderState } from '../lifecycle/reopened-state.ts'
import type { LogRetention } from '../log/log-holds.ts'
import { ReadMemory } from '../memory/read-memory.ts'
import { ReplaceableEngine } from '../snapshot/files/replaceable-engine.ts'
import type { Filtering, FilterObserver } from '../state/filter-scanner.ts'
import { StateStore } from '../state/state-store.ts'
import type { ByteStreams } from '../stream/byte-streams.ts'
import type { CopyPacer } from '../stream/copy-pacer.ts'
import type { Transport } from '../transport/transport.ts'
import { Group } from './group.ts'
import type { GroupCallbacks, OpenedGroup } from './group-contract.ts'
import type { GroupMachine } from './group-machine.ts'

// oxlint-disable-next-line typescript/no-explicit-any -- groups of different machines stand side by side here; GroupMachine ties each to its own types
export type AnyGroup = Group<any, any>

export type MakeRaft = (group: GroupId, options: RaftOptions, state: RaftState) => Raft

export type ObserveFilters = (group: GroupId) => FilterObserver

export type GroupFactoryWorld = {
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly log: SharedLog
  readonly engines: EngineStore
  readonly transport: Transport
  /** The incarnation of this process, greater than that of any earlier one in the same data directory. */
  readonly incarnation: number
  /** Creates a group's Raft core. The simulator wraps it in a checker. */
  readonly makeRaft?: MakeRaft
  /** For the simulator, which checks every answer of a group's filters. */
  readonly observeFilters?: ObserveFilters
  readonly space?: SpaceGate
  readonly retention?: LogRetention
  /** Without it, a replica that needs compacted entries always gets a snapshot. */
  readonly logHistory?: LogHistory
  readonly pacer?: CopyPacer
  /** Without it, every snapshot is sent as records. */
  readonly byteStreams?: ByteStreams
  /** The cluster version. A leader raises its group's state machine version to it before the next command. Defaults to 1. */
  readonly clusterVersion?: () => number
  readonly latencies?: OperationLatencies
  readonly events?: EventListener
}

export type GroupFactoryCallbacks = {
  /** The state machine of the control group or of a data group. */
  readonly machineOf: (group: GroupId) => GroupMachine
  readonly callbacksOf: (group: GroupId) => GroupCallbacks
  readonly disks: SlowDisks
  readonly shortage: () => StorageError | null
  /** The number of data groups that this node hosts or is about to host. */
  readonly dataGroups: () => number
}

const makeRaft: MakeRaft = (_group, options, state) => createRaft(options, state)

export class GroupFactory {
  readonly #self: ReplicaId
  readonly #world: GroupFactoryWorld
  readonly #options: GroupOptions
  readonly #callbacks: GroupFactoryCallbacks
  readonly #runningScans = { count: 0 }
  #lastStream = 0

  constructor(
    self: ReplicaId,
    world: GroupFactoryWorld,
    options: GroupOptions,
    callbacks: GroupFactoryCallbacks,
  ) {
    this.#self = self
    this.#world = world
    this.#options = options
    this.#callbacks = callbacks
  }

  async open(id: GroupId, load: (engine: Engine) => Promise<OpenedState>): Promise<AnyGroup> {
    const { engines } = this.#world
    const name = groupEngineName(id)
    const engine = new ReplaceableEngine(engines, name, await engines.open(name))
    try {
      const state = await load(engine)
      if (state.logRepair.length > 0) await this.#append(state)
      // The engine now has every entry that the log lacks.
      await this.#world.logHistory?.unpin(id)
      if (this.#world.byteStreams === undefined) return this.#make(id, engine, state, {})
      const hasLeftovers = (await engines.list()).includes(incomingEngineName(id))
      const replaceEngine = (successor: string): Promise<void> => engine.replaceWith(successor)
      return this.#make(id, engine, state, { fileCopy: { hasLeftovers, replaceEngine } })
    } catch (error) {
      await engine.close()
      throw error
    }
  }

  /** Opens a replica that has a log but no engine. It votes and acknowledges entries, and needs a peer's snapshot. */
  openStateless(found: RecoveredGroup, fault: ReplicaFault): AnyGroup {
    const { engine, state } = placeholderState(found)
    return this.#make(found.group, engine, state, { fault })
  }

  #append(state: OpenedState): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#world.log.append(state.logRepair, (error) => (error === undefined ? resolve() : reject(error)))
    })
  }

  #filteringOf(group: GroupId, raft: Raft, machine: GroupMachine['machine']): Filtering | undefined {
    const keys = machine.filteredKeys
    if (keys === undefined) return undefined
    const { clock, logger, space, observeFilters } = this.#world
    const memory = new ReadMemory(space?.workingMemory ?? UNLIMITED_LEASES)
    return {
      keys,
      clock,
      replayIndex: raft.lastIndex,
      runningScans: this.#runningScans,
      openLease: () => memory.open(true),
      onScanError: (error) =>
        logger.warning('the scan for the key filter failed; lookups of absent keys read the engine', {
          group,
          error,
        }),
      observer: observeFilters?.(group),
    }
  }

  #make(
    id: GroupId,
    engine: Engine,
    state: OpenedState,
    engineState: Pick<OpenedGroup<unknown, unknown>, 'fault' | 'fileCopy'>,
  ): AnyGroup {
    const { machine, advanceTime, makesStateGrow, preparer } = this.#callbacks.machineOf(id)
    const groupOptions = shareOf(this.#options, this.#callbacks.dataGroups())
    const options: RaftOptions = {
      id: this.#self,
      ...groupOptions,
      historyWindowBytes: this.#world.logHistory === undefined ? undefined : groupOptions.logBytesMax,
      random: () => this.#world.random.next(),
    }
    const raft = (this.#world.makeRaft ?? makeRaft)(id, options, state.raft)
    const { shortage, disks } = this.#callbacks
    return new Group(
      {
        id,
        raft,
        machine,
        advanceTime,
        makesStateGrow,
        preparer,
        engine,
        isReturning: state.isReturning === true,
        ...engineState,
        makeStore: (callbacks) =>
          new StateStore(engine, state, groupOptions.store, callbacks, this.#filteringOf(id, raft, machine)),
      },
      { ...this.#world, nextStream: () => ++this.#lastStream, shortage, disks },
      groupOptions,
      this.#callbacks.callbacksOf(id),
    )
  }
}
