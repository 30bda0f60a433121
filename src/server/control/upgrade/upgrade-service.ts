/**
 * Tracks the cluster version and, on the control leader, raises it once every member agrees (docs/operations/upgrades.md).
 *
 * The cluster version is the state machine version of the control group. No other group runs ahead of it, so any version
 * that a node sees in a replica or a join reply is a lower bound, and a safe one to act on.
 *
 * Failure model: nothing is persisted but the version entry. Any control leader polls the members again.
 */
import { CLUSTER_VERSION_MAX, CLUSTER_VERSION_MIN, type VersionRange } from '../../../base/format-versions.ts'
import type { ReplicaId } from '../../../base/ids.ts'
import { type Clock, sleep, type Timer } from '../../../env/clock.ts'
import type { Disk } from '../../../env/disk.ts'
import type { Logger } from '../../../env/logger.ts'
import { startPeriodicTask } from '../../../env/periodic-task.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import type { Transport } from '../../../replica/transport/transport.ts'
import type { Catalog, NodeRecord } from '../../../state/cluster/catalog.ts'
import {
  agreedVersion,
  type InheritedVersions,
  type MemberVersions,
  type UpgradeStatus,
  upgradeBlockers,
} from './upgrade-status.ts'
import {
  REPORT,
  requestVersions,
  serveVersions,
  type VersionReport,
  type VersionRequest,
} from './version-exchange.ts'
import { VersionHold } from './version-hold.ts'

const POLL_MS = 500
/** A single node raises the version before it reports ready, unless its storage takes longer than this. */
const SOLE_RAISE_TIMEOUT_MS = 2_000
const SOLE_RAISE_POLL_MS = 5

export type UpgradeSources = {
  readonly clock: Clock
  readonly disk: Disk
  readonly logger: Logger
  readonly transport: Transport
  /** The newest version that this node's state machines can run. */
  readonly machineVersion: number
  readonly hold: number | null
  /** Limits the upgrade of an existing cluster, but not the version of a new one. */
  readonly versionLimit?: (() => number) | undefined
  readonly maxValueBytes: number
  readonly v1MaxValueBytes: number
  readonly self: () => ReplicaId | null
  readonly catalog: () => Catalog | null
  /** Whether the catalog reflects every entry in the local log of the control group. */
  readonly isCatalogSettled: () => boolean
  readonly controlGroup: () => AnyGroup | null
}

export type MemberReport = MemberVersions & { readonly hasFailed: boolean }

export class UpgradeService {
  readonly supported: VersionRange
  readonly #sources: UpgradeSources
  readonly #hold: VersionHold
  #clusterVersion = 1
  #v1MaxValueBytes: number
  #members: readonly MemberVersions[] = []
  #task: Timer | null = null
  #isStopped = false

  constructor(sources: UpgradeSources) {
    this.#sources = sources
    this.supported = { min: CLUSTER_VERSION_MIN, max: Math.min(CLUSTER_VERSION_MAX, sources.machineVersion) }
    this.#hold = new VersionHold(sources.disk, sources.hold)
    this.#v1MaxValueBytes = sources.v1MaxValueBytes
    serveVersions(sources.transport, (request) => this.#answer(request))
  }

  get clusterVersion(): number {
    return this.#clusterVersion
  }

  get v1MaxValueBytes(): number {
    return this.#v1MaxValueBytes
  }

  /** The highest version that this node agrees to. */
  get #ceiling(): number {
    return Math.min(this.supported.max, this.#hold.version ?? this.supported.max)
  }

  get #target(): number {
    return Math.min(this.#ceiling, this.#sources.versionLimit?.() ?? this.#ceiling)
  }

  /** Call before the peer port opens: a member must never answer without its stored hold. */
  loadHold(): Promise<void> {
    return this.#hold.load()
  }

  /** Called for every applied entry. */
  observe(version: number): void {
    if (version <= this.#clusterVersion) return
    this.#clusterVersion = version
    if (this.#task !== null) this.#sources.logger.info('cluster version raised', { clusterVersion: version })
  }

  /** This node is the only member of a new cluster, so it decides alone. */
  bootstrap(): void {
    this.observe(this.#ceiling)
  }

  inherit({ clusterVersion, v1MaxValueBytes }: InheritedVersions): void {
    this.observe(clusterVersion)
    this.#v1MaxValueBytes = v1MaxValueBytes
  }

  /** Call once the cluster has reached `CLUSTER_VERSION_MIN`. */
  async start(): Promise<void> {
    const { clock, catalog } = this.#sources
    if (this.#isStopped || this.#clusterVersion >= this.supported.max) return
    this.#task = startPeriodicTask(clock, POLL_MS, async () => void (await this.poll()))
    const deadlineMs = clock.monotonicMs() + SOLE_RAISE_TIMEOUT_MS
    while (catalog()?.nodes.length === 1 && this.#clusterVersion < this.#target) {
      if (this.#isStopped || clock.monotonicMs() >= deadlineMs) break
      await this.poll()
      await sleep(clock, SOLE_RAISE_POLL_MS)
    }
  }

  stop(): void {
    this.#isStopped = true
    this.#task?.cancel()
  }

  status(): UpgradeStatus {
    const { clusterVersion, supported } = this
    const blockers = [
      ...upgradeBlockers({ clusterVersion, members: this.#members }),
      ...(this.#target < this.#ceiling ? ['a process of an older release shares the data directory'] : []),
    ]
    return {
      clusterVersion,
      supported,
      hold: this.#hold.version,
      blockers: clusterVersion < supported.max ? blockers : [],
      maxValueBytes: this.#sources.maxValueBytes,
    }
  }

  /** Sends the request to every member, this node included. */
  broadcast(nodes: readonly NodeRecord[], request: VersionRequest): Promise<readonly MemberReport[]> {
    return Promise.all(
      nodes.map(async ({ nodeId, replicaId }) => {
        const isSelf = replicaId === this.#sources.self()
        const report = await (isSelf
          ? this.#answer(request)
          : requestVersions(this.#sources, replicaId, request))
        return { nodeId, ...(report ?? { supported: null, hold: null, hasFailed: false }) }
      }),
    )
  }

  /** Asks the members for their versions. Every node polls, for its status; only the control leader acts on the result. */
  async poll(): Promise<readonly MemberVersions[]> {
    const { catalog, controlGroup, isCatalogSettled } = this.#sources
    if (this.#clusterVersion >= this.supported.max) this.stop()
    const polled = catalog()
    if (polled === null || this.#isStopped) return []
    const members = await this.broadcast(polled.nodes, REPORT)
    this.#members = members
    // Discard the poll's result if a join or restart was logged meanwhile. The state machine checks joins that follow the version
    // entry.
    if (this.#isStopped || catalog() !== polled || !isCatalogSettled()) return members
    const version = Math.min(this.#target, agreedVersion({ clusterVersion: this.#clusterVersion, members }))
    if (version > this.#clusterVersion) controlGroup()?.raiseVersion(version)
    return members
  }

  async #answer({ action, version }: VersionRequest): Promise<VersionReport> {
    let hasFailed = false
    if (action !== 'report') {
      await this.#hold.set(action === 'hold' ? version : null).catch((error: unknown) => {
        this.#sources.logger.error('storing the cluster version hold failed', { action, error })
        hasFailed = true
      })
    }
    // A leader of the previous release would raise an old version with this node's consent, although this node is about to exit.
    const isAskedByOlder = action === 'report' && version < CLUSTER_VERSION_MIN
    const hold =
      isAskedByOlder && this.#clusterVersion < CLUSTER_VERSION_MIN ? this.#clusterVersion : this.#hold.version
    return { supported: this.supported, hold, hasFailed }
  }
}
