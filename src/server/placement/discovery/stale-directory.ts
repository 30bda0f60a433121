/**
 * Detects that this node runs on an old copy of its data directory, or on a copy of a running node's directory
 * (docs/internals/design/stale-directories.md). The caller of `startNode` quarantines stale data and starts again.
 *
 * Failure model: the directory is durably marked as stale before the node fails. Otherwise repeated starts would raise the
 * incarnation until the peers accepted the stale copy.
 */

import { type StorageError, storageError } from '../../../base/errors/errors.ts'
import type { ReplicaId } from '../../../base/ids.ts'
import { isFenced } from '../../../base/node-fence.ts'
import type { Timer } from '../../../env/clock.ts'
import type { Address } from '../../../env/network.ts'
import { startPeriodicTask } from '../../../env/periodic-task.ts'
import type { StaleCause } from '../../../replica/host/log-conflicts.ts'
import { writeAdvice } from '../../../storage/advice-file.ts'
import { KnownPeers } from '../../control/known-peers.ts'
import type { LocalNode } from '../../control/local-node.ts'
import type { PeerOptions } from './discover-cluster.ts'
import type { ExchangeNode } from './process-exchange.ts'
import { addressText, askAddresses, type ProcessList, withoutAddresses } from './process-exchange.ts'
import type { RebuildStatus } from './rebuild-record.ts'
import { DATA_EVIDENCE, REBUILD_FILE, type RebuildRecord, readRebuildRecord } from './rebuild-record.ts'

const EVIDENCE_POLL_MS = 5_000

type DirectoryNode = ExchangeNode &
  Pick<LocalNode, 'identity' | 'clusterId' | 'self' | 'failure' | 'isStopping' | 'fail'> & {
    readonly options: PeerOptions
  }

export class StaleDirectory {
  readonly #node: DirectoryNode
  /** The last rebuild of this node, until the operator deletes the quarantined data. */
  #rebuild: RebuildRecord | null = null
  #recalled: readonly Address[] = []
  #evidenceWatch: Timer | null = null
  #markingStale: Promise<StorageError> | null = null

  constructor(node: DirectoryNode) {
    this.#node = node
  }

  get status(): RebuildStatus | null {
    if (this.#rebuild === null) return null
    const { cause, reason, detectedMs } = this.#rebuild
    return { cause, reason, detectedMs }
  }

  /** Empty unless the node replaces stale data. */
  get formerPeers(): readonly Address[] {
    return this.#recalled
  }

  /**
   * Throws if the directory is stale or a duplicate. It runs before the node sends its replica ID in a hello, so a peer that
   * already knows this incarnation must have seen another process.
   */
  async checkAtStart(): Promise<void> {
    const { world, identity, options } = this.#node
    const record = await readRebuildRecord(world.disk, identity)
    if (record?.directoryId === identity.directoryId) throw staleError(record)
    if (record !== null) await this.#watchEvidence(record)
    const { replicaId, incarnation } = identity
    if (replicaId === null || options.isStandalone === true) return
    const known = [...(await new KnownPeers(world).recall())].filter(([peer]) => peer !== replicaId)
    this.#recalled = known.map(([, address]) => address)
    const lists = await askAddresses(this.#node, this.#addresses())
    await this.#failIfFenced(replicaId, lists)
    const failure = this.#node.failure ?? (await this.#evaluate(replicaId, lists, incarnation))
    if (failure !== null) throw failure
  }

  /**
   * Detects a stale directory later if no peer answered at startup. It acts only if the cluster has a quorum, because
   * otherwise the cluster may still need this node's data.
   */
  async checkWhileRunning(lists: readonly ProcessList[]): Promise<void> {
    const { self, identity } = this.#node
    const isLater = ({ processes, hasQuorum }: ProcessList): boolean =>
      hasQuorum && processes.some((one) => one.replicaId === self && one.incarnation > identity.incarnation)
    if (self !== null && lists.some(({ notice }) => notice !== undefined))
      await this.#failIfFenced(self, lists)
    if (self === null || this.#node.failure !== null || !lists.some(isLater)) return
    const failure = await this.#evaluate(self, lists, identity.incarnation + 1)
    if (failure !== null) this.#node.fail(failure)
  }

  /** Marks the directory as stale, and then fails the node. */
  report(cause: StaleCause, reason: string): void {
    void this.#markStale(cause, reason).then((error) => this.#node.fail(error))
  }

  async stop(): Promise<void> {
    this.#evidenceWatch?.cancel()
    await this.#markingStale
  }

  /** Believes only nodes that this one has not fenced itself, so that a lost node cannot stop a live one. */
  async #failIfFenced(self: ReplicaId, lists: readonly ProcessList[]): Promise<void> {
    const { fence, clusterId } = this.#node
    for (const { notice } of lists) {
      if (notice?.clusterId !== clusterId || isFenced(fence.current, notice.replicaId)) continue
      if (isFenced(notice.fence, self)) await fence.learn(notice.fence)
    }
  }

  /** `unused`: the lowest incarnation that no other process of this replica can have had. */
  async #evaluate(
    self: ReplicaId,
    lists: readonly ProcessList[],
    unused: number,
  ): Promise<StorageError | null> {
    const { transport, identity } = this.#node
    const seen = lists.flatMap(({ processes }) => processes).filter(({ replicaId }) => replicaId === self)
    await askAddresses(
      this.#node,
      seen.map(({ address }) => address),
    )
    if (this.#node.isStopping) return null
    // The transport knows a process of this replica only from that process's own hello.
    const running = transport.newestProcess(self)
    if (running !== null && addressText(running.address) !== addressText(transport.address))
      return duplicateError(identity.nodeId, running.address)
    const newest = Math.max(0, ...seen.map(({ incarnation }) => incarnation))
    if (newest < unused) return null
    return this.#markStale(
      'rollback',
      `a peer has seen start ${newest} of this node, but the directory records only ${identity.incarnation - 1} before this one`,
    )
  }

  #markStale(cause: StaleCause, reason: string): Promise<StorageError> {
    this.#markingStale ??= this.#record(cause, reason)
    return this.#markingStale
  }

  async #record(cause: StaleCause, reason: string): Promise<StorageError> {
    const { world, identity, clusterId, transport } = this.#node
    const peers = [...transport.links.map(({ address }) => address), ...this.#addresses()]
    const record: RebuildRecord = {
      clusterId: clusterId ?? '',
      directoryId: identity.directoryId,
      cause,
      reason,
      detectedMs: Math.max(0, Math.floor(world.clock.wallMs())),
      peers: withoutAddresses(peers, [transport.address]),
    }
    await writeAdvice(world.disk, REBUILD_FILE, record).catch((error: unknown) =>
      world.logger.error(`writing ${REBUILD_FILE} failed; the node cannot rebuild itself`, { error }),
    )
    return staleError(record)
  }

  #addresses(): readonly Address[] {
    const { members = [], join } = this.#node.options
    return [...this.#recalled, ...members, ...join]
  }

  async #watchEvidence(record: RebuildRecord): Promise<void> {
    const { disk, clock, logger } = this.#node.world
    this.#recalled = record.peers
    const poll = async (): Promise<void> => {
      try {
        const isKept = (await disk.exists(DATA_EVIDENCE)) && (await disk.list(DATA_EVIDENCE)).length > 0
        this.#rebuild = isKept ? record : null
      } catch (error) {
        logger.warning('listing the quarantined data failed; retrying', { error })
      }
    }
    await poll()
    this.#evidenceWatch = startPeriodicTask(clock, EVIDENCE_POLL_MS, poll)
  }
}

export function describeStale({ cause, reason }: Pick<RebuildRecord, 'cause' | 'reason'>): string {
  return cause === 'rollback'
    ? `the data directory is an old copy: ${reason}`
    : `the cluster lost committed writes, probably because another node ran on an old copy of its data directory: ${reason}`
}

function staleError(record: RebuildRecord): StorageError {
  return storageError('staleDataDirectory', { message: describeStale(record) })
}

function duplicateError(nodeId: string, address: Address): StorageError {
  return storageError('invalidConfiguration', {
    message: `node ${nodeId} is already running at ${addressText(address)}, on a copy of this data directory`,
    hint: 'Run only one of the two. To add a node, start it with an empty data directory and another node-id.',
  })
}
