/**
 * Injects faults into a simulated cluster according to a plan, and undoes them all at the end.
 *
 * Each fault is implemented by its family (`INJECTORS`). This module has the shared parts: scheduling
 * faults, restarting dead processes, and deciding which process failures are bugs. A process may exit only
 * because of an injected fault (`mayFail`, corruption), and never because an invariant failed.
 */
import assert from 'node:assert/strict'
import { toStorageError } from '../../src/base/errors/errors.ts'
import type { Address } from '../../src/env/network.ts'
import { isBug } from '../checkers/broken-assertions.ts'
import { NEWEST_RELEASE } from '../cluster/releases.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import type { SimRandom } from '../world/random.ts'
import { eventTag } from '../world/scheduler.ts'
import { Atlas } from './atlas.ts'
import { CLOCK_FAULTS } from './clock-faults.ts'
import { CORRUPTION_FAULTS, destroyHost } from './corruption-faults.ts'
import { DISK_FAULTS } from './disk-faults.ts'
import {
  type FaultContext,
  type HostState,
  type Injector,
  type Injectors,
  initialHostState,
} from './fault-context.ts'
import { drawKind, type FaultKind, type FaultPlan } from './fault-plan.ts'
import { HOST_FAULTS } from './host-faults.ts'
import { NETWORK_FAULTS } from './network-faults.ts'
import { PROCESS_FAULTS } from './process-faults.ts'
import { RELEASE_FAULTS } from './release-faults.ts'
import { REPLICATION_FAULTS } from './replication-faults.ts'
import { ROLLING_RESTART } from './rolling-restart.ts'
import { isTooOld, ROLLING_UPGRADE, startOnPreviousRelease } from './rolling-upgrade.ts'
import { SECOND_LOSS } from './second-loss.ts'

const NEMESIS = eventTag('nemesis')
const WATCH_MS = 20
/** The timeout for a graceful stop. A stop may wait for peers, but one that takes this long on a healthy disk is a bug. */
const STOP_MS_MAX = 30_000
/** The probability that `chooseCore` stops after each host that it removes from the set. */
const CORE_STOP_SHARE = 0.25
/** The pause before restarting a node that refused to start, as a service manager would. */
const REFUSED_PAUSE_MS = 1_000
/** The longest time that a join request can stay in flight. */
const LATE_JOIN_MS = 20_000
/**
 * How long a wiped node waits for a former peer before it bootstraps. This outlasts every partition, because without a
 * member list only a peer that connects in time prevents a second bootstrap.
 */
const FORMER_PEER_WAIT_MS = 3_600_000

const INJECTORS: Injectors = {
  ...PROCESS_FAULTS,
  ...RELEASE_FAULTS,
  ...ROLLING_UPGRADE,
  ...ROLLING_RESTART,
  ...DISK_FAULTS,
  ...NETWORK_FAULTS,
  ...REPLICATION_FAULTS,
  ...CLOCK_FAULTS,
  ...CORRUPTION_FAULTS,
  ...HOST_FAULTS,
  ...SECOND_LOSS,
}

export type NemesisCounts = Partial<Record<FaultKind | 'restart' | 'rejoin', number>>

/**
 * Matches the errors of a node that was replaced in the cluster by another data directory with the same node name, before or
 * after it joined.
 */
const DISPLACED = /does not belong|was replaced by another one/

export class Nemesis implements FaultContext {
  readonly cluster: SimCluster
  readonly plan: FaultPlan
  readonly random: SimRandom
  readonly atlas: Atlas
  readonly counts: NemesisCounts = {}
  readonly #states = new Map<SimNode, HostState>()
  #faultCounts = 0
  #isActive = false
  #wasFirstWiped = false
  /** The hosts that stay faulty while only a majority is healed. */
  #abandoned: ReadonlySet<SimNode> = new Set()
  #phase: 'injecting' | 'partly healed' | 'healed' = 'injecting'

  constructor(cluster: SimCluster, plan: FaultPlan, random: SimRandom) {
    this.cluster = cluster
    this.plan = plan
    this.random = random
    this.atlas = new Atlas(cluster)
    for (const node of cluster.nodes) this.#states.set(node, initialHostState())
    if (plan.weights.has('oldRelease')) for (const node of cluster.nodes) node.release = NEWEST_RELEASE
    if (plan.weights.has('rollingUpgrade')) startOnPreviousRelease(this)
    this.#watch()
  }

  /** The number of faults injected. */
  get strikes(): number {
    return this.#faultCounts
  }

  get isHealing(): boolean {
    return this.#phase !== 'injecting'
  }

  /** The cluster is healed, and no stop or restart is still pending. */
  get isOver(): boolean {
    const state = [...this.#states.values()]
    const isQuiet = state.every((one) => one.stoppingSinceMs === null && one.restartAtMs === null)
    return this.#phase === 'healed' && isQuiet
  }

  begin(): void {
    this.#isActive = true
    this.#storm(this.#nowMs + this.random.next() * this.plan.stormMsMax)
  }

  allowDataLoss(): void {
    this.atlas.open()
  }

  /** A minimal, or slightly larger, set of hosts that can serve without the others. Null if all are needed. */
  chooseCore(): readonly SimNode[] | null {
    const { nodes } = this.cluster
    const core = new Set(nodes)
    if (!this.atlas.isEnough(core)) return null
    for (const node of this.random.shuffle([...nodes])) {
      core.delete(node)
      if (!this.atlas.isEnough(core)) core.add(node)
      else if (this.random.chance(CORE_STOP_SHARE)) break
    }
    return core.size === nodes.length ? null : nodes.filter((node) => core.has(node))
  }

  /** Makes a majority of the hosts lose their data, each in a random way. */
  destroyMajority(): void {
    const { nodes } = this.cluster
    this.atlas.declareUnrecoverable()
    const count = this.random.between(Math.floor(nodes.length / 2) + 1, nodes.length)
    for (const node of this.random.shuffle([...nodes]).slice(0, count)) destroyHost(this, node)
  }

  /** Heals only `core`, a majority that has all the data. The other hosts stay faulty. */
  healOnly(core: readonly SimNode[]): void {
    const { network, nodes } = this.cluster
    this.#isActive = false
    this.#phase = 'partly healed'
    this.#abandoned = new Set(nodes.filter((node) => !core.includes(node)))
    const hosts = new Set(core.map((node) => node.host))
    network.healBetween((from, to) => isOf(hosts, nodes, from) && isOf(hosts, nodes, to))
    for (const node of core) this.#healHost(node)
  }

  /** Ends all faults and starts every node that is down. */
  heal(): void {
    this.#isActive = false
    this.#phase = 'healed'
    this.#abandoned = new Set()
    this.cluster.network.heal()
    for (const node of this.cluster.nodes) this.#healHost(node)
  }

  // ---- Operations for the fault families

  stateOf(node: SimNode): HostState {
    const state = this.#states.get(node)
    assert(state !== undefined)
    return state
  }

  after(delayMs: number, run: () => void): void {
    this.cluster.scheduler.after(delayMs, NEMESIS, run)
  }

  undoAfter(forMs: number, undo: () => void): void {
    this.after(forMs, () => {
      if (!this.isHealing) undo()
    })
  }

  crash(node: SimNode, losesPower: boolean, downMs: number): void {
    const state = this.stateOf(node)
    const notice = losesPower ? 'nothing' : this.random.pick(['close', 'reset'] as const)
    this.note(node, losesPower ? 'loses power' : 'dies', { downMs, notice })
    node.crash(notice, losesPower)
    const isDiskFaulty = state.mayFail && !this.isHealing
    const { mayBeDisplacedUntilMs, mayBeRemoved } = state
    Object.assign(state, initialHostState(), { mayBeDisplacedUntilMs, mayBeRemoved, mayFail: isDiskFaulty })
    state.restartAtMs = this.#nowMs + downMs
  }

  /** Call before requesting the host's removal from the cluster. */
  expectRemoval(node: SimNode): void {
    this.stateOf(node).mayBeRemoved = true
    if (node.changes.formerPeerWaitMs !== FORMER_PEER_WAIT_MS) return
    // No peer connects to a removed node, so it needs the member list to rejoin.
    this.#giveMemberList(node)
    if (node.isUp && node.running === null) this.crash(node, false, 0)
  }

  freeze(node: SimNode, forMs: number): void {
    const { clock } = node
    this.stateOf(node).isFrozen = true
    this.note(node, 'freezes')
    clock?.freeze()
    this.undoAfter(forMs, () => {
      if (node.clock === clock && this.stateOf(node).isFrozen) this.#thaw(node)
    })
  }

  stop(node: SimNode): void {
    const state = this.stateOf(node)
    const { running } = node
    assert(running !== null)
    state.stoppingSinceMs = this.#nowMs
    this.note(node, 'is asked to stop')
    const isSame = (): boolean => node.running === running
    running.stop().then(
      () => {
        if (isSame()) this.crash(node, this.random.chance(0.3), this.downMs())
      },
      (error: unknown) => {
        if (!isSame()) return
        const isExpected = state.mayFail || this.atlas.isCorrupt(node)
        if (isExpected && !isBug(error)) this.crash(node, false, this.downMs())
        else {
          this.after(0, () => {
            throw new Error(`${node.host} did not stop cleanly`, { cause: error })
          })
        }
      },
    )
  }

  rejoin(node: SimNode): void {
    this.#count('rejoin')
    this.note(node, 'loses its disk and rejoins')
    const state = this.stateOf(node)
    const isFirst = node === this.cluster.nodes[0]
    if (isFirst && !this.#wasFirstWiped && !state.mayBeRemoved && node.changes.members === undefined) {
      // The first node keeps its original configuration, which lists no peers.
      node.wipe([])
      node.changes = { ...node.changes, formerPeerWaitMs: FORMER_PEER_WAIT_MS }
    } else if (isFirst || node === this.cluster.nodes[1]) {
      node.wipe([])
      this.#giveMemberList(node)
    } else node.wipe(this.#addresses.filter(({ host }) => host !== node.host))
    this.#wasFirstWiped ||= isFirst
    this.atlas.replaced(node)
    state.mayBeDisplacedUntilMs = this.#nowMs + LATE_JOIN_MS
  }

  get #addresses(): readonly Address[] {
    return this.cluster.nodes.map(({ peerAddress }) => peerAddress)
  }

  #giveMemberList(node: SimNode): void {
    node.changes = { ...node.changes, members: this.#addresses, formerPeerWaitMs: 0 }
  }

  durationMs(): number {
    return this.random.next() * this.plan.durationMsMax
  }

  downMs(): number {
    return this.random.next() * this.plan.downMsMax
  }

  note(node: SimNode, what: string, fields: Readonly<Record<string, unknown>> = {}): void {
    this.cluster.log.logger(node.host).warning(`nemesis: ${what}`, fields)
  }

  // ---- Scheduling faults

  get #nowMs(): number {
    return this.cluster.scheduler.nowMs
  }

  /** Injects faults until `untilMs`, and then injects none for a while. */
  #storm(untilMs: number): void {
    this.after(this.random.next() * this.plan.pauseMsMax, () => {
      if (!this.#isActive) return
      const kind = drawKind(this.plan, this.random)
      if (kind !== null) this.#injectFault(kind)
      if (this.#nowMs < untilMs) this.#storm(untilMs)
      else {
        this.after(this.random.next() * this.plan.quietMsMax, () => {
          this.#storm(this.#nowMs + this.random.next() * this.plan.stormMsMax)
        })
      }
    })
  }

  /** Injects a fault at a moment that the caller chooses, unless the run has no faults. */
  injectNow(kind: FaultKind, inject: Injector | undefined = INJECTORS[kind]): void {
    if (this.#isActive && this.plan.weights.size > 0) this.#injectFault(kind, inject)
  }

  #injectFault(kind: FaultKind, inject = INJECTORS[kind]): void {
    if (this.#faultCounts >= this.plan.faultsMax) return
    assert(inject !== undefined, `no injector for ${kind}`)
    if (!inject(this)) return
    this.#faultCounts += 1
    this.#count(kind)
  }

  #count(what: FaultKind | 'restart' | 'rejoin'): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1
  }

  // ---- Supervising processes

  /** Handles processes that exited or failed on their own, and restarts dead ones. */
  #watch(): void {
    this.atlas.observe()
    for (const node of this.cluster.nodes) {
      if (!this.#abandoned.has(node)) this.#supervise(node, this.stateOf(node))
    }
    this.after(WATCH_MS, () => this.#watch())
  }

  #supervise(node: SimNode, state: HostState): void {
    if (!node.isUp) {
      if (state.restartAtMs !== null && state.restartAtMs <= this.#nowMs) this.#restart(node, state)
      return
    }
    this.#checkNothingLost(node)
    const { stoppingSinceMs } = state
    const isStopDue = stoppingSinceMs !== null && this.#nowMs - stoppingSinceMs > STOP_MS_MAX
    if (isStopDue && !state.isFrozen && !state.mayFail) throw new Error(`${node.host} does not stop`)
    const failure = node.startFailure ?? node.failure
    if (failure === null) this.#endLateJoins(node, state)
    // Only a disk rollback justifies a `staleDataDirectory` error, because the node responds by quarantining all its data.
    else if (toStorageError(failure).name === 'staleDataDirectory' && !node.isRolledBack)
      throw new Error(`${node.host} mistook its data directory for an old copy`, { cause: failure })
    if (failure === null || stoppingSinceMs !== null) return
    if (state.mayBeRemoved && DISPLACED.test(String(failure))) {
      this.#endRemoved(node, state)
      return
    }
    if (isTooOld(this, node, failure)) {
      this.note(node, 'runs a release that is too old', { error: String(failure) })
      this.crash(node, false, this.downMs())
      return
    }
    const isDisplaced = state.mayBeDisplacedUntilMs > 0 && DISPLACED.test(String(failure))
    const isCorrupt = this.atlas.isCorrupt(node) || isDisplaced
    const isExpected = state.mayFail || isCorrupt || isTransient(failure)
    if (!isExpected) throw new Error(`${node.host} exited without a cause`, { cause: failure })
    const { hint } = toStorageError(failure)
    assert(hint.length > 0, `${node.host} exited without telling the operator what to do: ${String(failure)}`)
    this.cluster.log.logger(node.host).warning('nemesis: the process ended', { error: String(failure) })
    const mustRejoin = isCorrupt && (node.startFailure !== null || isDisplaced) && !isTransient(failure)
    const isUnrecoverable = this.atlas.isUnrecoverable && !isTransient(failure)
    this.crash(node, false, isUnrecoverable ? REFUSED_PAUSE_MS : this.isHealing ? 0 : this.downMs())
    if (node.hasCorruptEngines) this.#moveEnginesAway(node)
    else if (mustRejoin && !this.atlas.isUnrecoverable) this.rejoin(node)
  }

  /**
   * Stops expecting that a late join request replaces this host, once the deadline has passed and one of its replicas knows
   * a leader. The deadline alone is not enough: a replaced host may find out much later, for example after a disk stall.
   */
  #endLateJoins({ replicas }: SimNode, state: HostState): void {
    if (state.mayBeDisplacedUntilMs === 0 || this.#nowMs < state.mayBeDisplacedUntilMs) return
    if (replicas.some(({ raft }) => raft.leader !== null)) state.mayBeDisplacedUntilMs = 0
  }

  /** Crashes, power losses and reported disk errors must never lose durable data. */
  #checkNothingLost(node: SimNode): void {
    if (this.atlas.hasEverLostData(node)) return
    // Ignore groups with a tombstone: a replica that moved away and back catches up in repair mode without any data loss.
    const repairing = node.replicas.find(
      ({ group, raft }) => raft.isRepairing && !node.disk.paths().includes(`replica-${group}.tombstone`),
    )
    if (repairing === undefined) return
    throw new Error(`${node.host} lacks entries of group ${repairing.group}, but never lost data`)
  }

  /** Ends the process of a host that was removed from the cluster, and records that the cluster no longer relies on its data. */
  #endRemoved(node: SimNode, state: HostState): void {
    this.note(node, 'was removed from the cluster')
    this.crash(node, false, this.isHealing ? 0 : this.downMs())
    this.atlas.removed(node)
    state.isRemoved = true
  }

  #restart(node: SimNode, state: HostState): void {
    if (state.isRemoved) {
      // The host returns empty, as after a disk loss, so it must wait while another host has lost data.
      if (!this.isHealing && !this.atlas.permits(node)) return
      state.isRemoved = false
      this.rejoin(node)
    }
    state.restartAtMs = null
    this.#count('restart')
    this.note(node, 'starts')
    node.start()
  }

  /** Discards the node's corrupt engines, as its error message tells the operator to do. */
  #moveEnginesAway(node: SimNode): void {
    this.note(node, 'has its engines moved away')
    node.loseEngines()
  }

  #thaw(node: SimNode): void {
    this.stateOf(node).isFrozen = false
    this.note(node, 'thaws')
    node.clock?.thaw()
  }

  #healHost(node: SimNode): void {
    const state = this.stateOf(node)
    if (state.isFrozen) this.#thaw(node)
    node.frames.setFaults(null)
    node.disk.setFaults(null)
    node.disk.setCapacity(Number.POSITIVE_INFINITY)
    node.disk.releaseStalls()
    node.engineDelayMsMax = 0
    node.failEngine(null)
    if (node.release !== null) node.release = NEWEST_RELEASE
    const isHeld = node.changes.holdClusterVersion === this.plan.previousRelease
    node.changes = { ...node.changes, holdClusterVersion: null }
    if (node.isUp && (node.isOutdated || isHeld || hasExited(node))) this.crash(node, false, 0)
    if (!node.isUp) state.restartAtMs = this.#nowMs
  }
}

/** Whether the node reports that it needs a restart. Every other failure must heal by itself. */
function hasExited(node: SimNode): boolean {
  if (node.startFailure !== null || node.failure !== null) return true
  return node.running?.status().storage.state === 'needs-operator'
}

/** Whether `host` is one of the nodes in `core`, or is a client. */
function isOf(core: ReadonlySet<string>, nodes: readonly SimNode[], host: string): boolean {
  return core.has(host) || nodes.every((node) => node.host !== host)
}

/** Whether the start failed only because it came too early, so that a supervisor would retry it. */
function isTransient(failure: unknown): boolean {
  return /not bootstrapped yet|bootstrap failed|while it was starting|before it could join/.test(
    String(failure),
  )
}
