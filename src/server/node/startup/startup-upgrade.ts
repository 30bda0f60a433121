/**
 * Raises the cluster version of old data before the node serves (docs/operations/upgrades.md#upgrade-from-an-older-release).
 * A node applies entries of every version, but serves only from `CLUSTER_VERSION_MIN`. Until then it runs Raft, and fails if
 * a hold or a member of an earlier release prevents the rise.
 *
 * Failure model: the version entry is the only irreversible write. If the node fails or stops before that entry, the
 * earlier release still runs on the directory.
 */

import { type StorageError, storageError } from '../../../base/errors/errors.ts'
import { CLUSTER_VERSION_MIN, PREVIOUS_RELEASE } from '../../../base/format-versions.ts'
import { sleep } from '../../../env/clock.ts'
import { lastVersion } from '../../../replica/log/entry-payload.ts'
import type { Catalog } from '../../../state/cluster/catalog.ts'
import type { RecoveredGroup } from '../../../storage/log/shared-log.ts'
import type { LocalNode } from '../../control/local-node.ts'
import { type MemberVersions, servesOldVersions } from '../../control/upgrade/upgrade-status.ts'
import { REPORT } from '../../control/upgrade/version-exchange.ts'
import { HOLD_FILE } from '../../control/upgrade/version-hold.ts'
import { requestReport } from '../../monitoring/dashboard/node-reports.ts'
import type { NodeStatus } from '../../monitoring/node-status.ts'

/** Bounds how long a stopped member delays the start. */
const CONNECT_TIMEOUT_MS = 1_000
const CHECK_MS = 5
const POLL_MS = 500
const WARNING_MS = 5_000

type UpgradingNode = Pick<
  LocalNode,
  'world' | 'identity' | 'self' | 'cluster' | 'transport' | 'upgrade' | 'control'
> & {
  readonly options: { readonly holdClusterVersion?: number | null }
  /** Throws if the node has failed or is stopping. */
  throwIfEnded(): void
}

export class StartupUpgrade {
  readonly #node: UpgradingNode
  /** The highest version entry in the WAL at startup. It may not be applied, or even committed. */
  #loggedVersion = 1

  constructor(node: UpgradingNode) {
    this.#node = node
  }

  /** The version of this node's data. The WAL counts until a leader has decided which of its entries are committed. */
  get #version(): number {
    const { upgrade, control } = this.#node
    return Math.max(upgrade.clusterVersion, control?.isCatalogCurrent === true ? 1 : this.#loggedVersion)
  }

  /**
   * Throws if the version is too low and cannot rise. Call before Raft starts. `predicted` is the catalog after the WAL's
   * entries, or null if the node has none.
   */
  async checkAtStart(predicted: Catalog | null, recovered: readonly RecoveredGroup[]): Promise<void> {
    const { identity, self, transport, upgrade, world } = this.#node
    this.#loggedVersion = recovered.reduce((most, { entries }) => lastVersion(most, entries), 1)
    // A member without a catalog knows no peer to ask, so `complete` checks it later.
    if (this.#version >= CLUSTER_VERSION_MIN || (predicted === null && identity.origin !== 'created')) return
    const nodes = predicted?.nodes ?? []
    const peers = nodes.filter(({ replicaId }) => replicaId !== self)
    transport.setPeers(new Map(peers.map(({ replicaId, peer }) => [replicaId, peer])))
    const deadlineMs = world.clock.monotonicMs() + CONNECT_TIMEOUT_MS
    while (transport.links.some(({ isUp }) => !isUp) && world.clock.monotonicMs() < deadlineMs)
      await sleep(world.clock, CHECK_MS)
    await this.#refuseIfBlocked(await upgrade.broadcast(nodes, REPORT))
  }

  /**
   * Resolves once the cluster has reached `CLUSTER_VERSION_MIN`, without a time limit. Call once the catalog is known.
   * `onOldVersion` runs once, before this node proposes the version entry, and may throw to prevent that.
   */
  async complete(onOldVersion: (clusterVersion: number) => Promise<void>): Promise<void> {
    const { upgrade, cluster, world } = this.#node
    const { clock, logger } = world
    let oldVersion: number | null = null
    let [pollAtMs, warnAtMs] = [0, clock.monotonicMs() + WARNING_MS]
    while (upgrade.clusterVersion < CLUSTER_VERSION_MIN) {
      if (this.#version < CLUSTER_VERSION_MIN && clock.monotonicMs() >= pollAtMs) {
        if (oldVersion === null) {
          oldVersion = this.#version
          await onOldVersion(oldVersion)
        }
        await this.#refuseIfBlocked(await upgrade.poll())
        pollAtMs = clock.monotonicMs() + (cluster.members.length > 1 ? POLL_MS : 0)
      }
      if (clock.monotonicMs() >= warnAtMs) {
        warnAtMs = clock.monotonicMs() + WARNING_MS
        logger.warning(`waiting for cluster version ${CLUSTER_VERSION_MIN} before serving`, {
          clusterVersion: upgrade.clusterVersion,
          blockers: upgrade.status().blockers,
          hint: 'Start every member on this release. Remove a lost member with holdfast cluster remove-node.',
        })
      }
      await sleep(clock, CHECK_MS)
      this.#node.throwIfEnded()
    }
    if (oldVersion !== null)
      logger.warning('the data was upgraded; the release that wrote it can no longer open it', {
        fromVersion: oldVersion,
        clusterVersion: upgrade.clusterVersion,
      })
  }

  async #refuseIfBlocked(members: readonly MemberVersions[]): Promise<void> {
    const { hold } = this.#node.upgrade.status()
    const isHeld = hold !== null && hold < CLUSTER_VERSION_MIN
    const older = members.filter(servesOldVersions)
    if (!isHeld && older.length === 0) return
    // This node may only be lagging in a cluster that has reached the version.
    const statuses = await this.#askPeers()
    const version = Math.max(this.#version, ...statuses.map(({ upgrade }) => upgrade.clusterVersion))
    if (version >= CLUSTER_VERSION_MIN) return
    if (isHeld) throw holdError(version, hold, this.#node.options.holdClusterVersion ?? null)
    // A member that supports the version may have it in its WAL, and reports it only once it has started.
    const certain = older.filter(
      ({ nodeId, supported }) =>
        (supported?.max ?? 0) < CLUSTER_VERSION_MIN ||
        statuses.some((status) => status.nodeId === nodeId && hasStarted(status)),
    )
    if (certain.length > 0) throw olderMembersError(version, certain)
  }

  async #askPeers(): Promise<readonly NodeStatus[]> {
    const { transport, world } = this.#node
    const reports = await Promise.all(
      transport.links.map(({ peer }) => requestReport(transport, world.clock, peer)),
    )
    return reports.flatMap((report) => (typeof report === 'string' ? [] : [report.status]))
  }
}

function hasStarted({ nodeId, nodes }: NodeStatus): boolean {
  return nodes.some(({ id, state }) => id === nodeId && state !== 'starting')
}

function tooLow(clusterVersion: number): string {
  return `the cluster is at version ${clusterVersion} and this release serves only from version ${CLUSTER_VERSION_MIN}`
}

/** `configured`: the option `hold-cluster-version`. */
function holdError(clusterVersion: number, hold: number, configured: number | null): StorageError {
  const source =
    configured === hold ? 'the option hold-cluster-version' : `${HOLD_FILE} in the data directory`
  return storageError('clusterVersionTooLow', {
    message: `${tooLow(clusterVersion)}, but ${source} holds it at ${hold}`,
    hint: `No data was changed. To upgrade, remove ${source}; the earlier release then cannot open the data again, so take a backup with it first.`,
  })
}

function olderMembersError(clusterVersion: number, members: readonly MemberVersions[]): StorageError {
  const reasons = members.map(({ nodeId }) => `${nodeId} runs an older release`)
  return storageError('clusterVersionTooLow', {
    message: `${tooLow(clusterVersion)}, but ${reasons.join(', ')}`,
    hint: `No data was changed. Stop all nodes and start them on this release, or finish the upgrade with ${PREVIOUS_RELEASE}.`,
  })
}
