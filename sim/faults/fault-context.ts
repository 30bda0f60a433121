/**
 * The interface that all fault families share: the state of each host, and the operations on it. The nemesis
 * (nemesis.ts) implements it and enforces its rules.
 */
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import type { SimRandom } from '../world/random.ts'
import type { Atlas } from './atlas.ts'
import type { FaultKind, FaultPlan } from './fault-plan.ts'

/** The state of a host, which decides which failures of its current or next process are expected. */
export type HostState = {
  isFrozen: boolean
  /** When a stop that is still in progress was requested. */
  stoppingSinceMs: number | null
  /** The current process may fail because of an injected fault. */
  mayFail: boolean
  /**
   * Until this time, a join request sent before the disk was wiped may still be applied, which would replace the host's new
   * replica with the old one. Reset to 0 once a leader has accepted the new replica.
   */
  mayBeDisplacedUntilMs: number
  /** The host's removal was requested, and may take effect at any time. */
  mayBeRemoved: boolean
  /** The host was removed and its process has ended. It returns empty, as a new node. */
  isRemoved: boolean
  /** When the dead process will be restarted. */
  restartAtMs: number | null
}

export function initialHostState(): HostState {
  return {
    isFrozen: false,
    stoppingSinceMs: null,
    mayFail: false,
    mayBeDisplacedUntilMs: 0,
    mayBeRemoved: false,
    isRemoved: false,
    restartAtMs: null,
  }
}

export interface FaultContext {
  readonly cluster: SimCluster
  readonly plan: FaultPlan
  readonly random: SimRandom
  readonly atlas: Atlas
  readonly isHealing: boolean
  stateOf(node: SimNode): HostState
  /** Kills the process, and restarts it after `downMs`. */
  crash(node: SimNode, losesPower: boolean, downMs: number): void
  freeze(node: SimNode, forMs: number): void
  stop(node: SimNode): void
  /** Wipes the host's disk, as an operator would, so that it rejoins empty. */
  rejoin(node: SimNode): void
  after(delayMs: number, run: () => void): void
  /** Undoes a network or clock fault after `forMs`, unless healing has already undone it. */
  undoAfter(forMs: number, undo: () => void): void
  durationMs(): number
  downMs(): number
  note(node: SimNode, what: string, fields?: Readonly<Record<string, unknown>>): void
}

/** Injects one fault. Returns false, and does nothing, if the fault is not possible now. */
export type Injector = (context: FaultContext) => boolean
export type Injectors = Readonly<Partial<Record<FaultKind, Injector>>>
