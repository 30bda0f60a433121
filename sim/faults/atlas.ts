/**
 * The fault atlas tracks which hosts have lost durable data, so that injected faults stay within what the
 * store promises to survive.
 *
 * The promise: acknowledged writes survive as long as a majority of each group's voters has a good copy. So
 * with three voters, one host at a time may lose synced data in any way (corruption, lost files, a wiped
 * disk, silent errors), and another only once the first has fully recovered. With fewer than three voters,
 * nothing may be lost. Crashes, power losses and errors that a disk reports need no permission, because they
 * lose no synced data.
 *
 * A run may also be declared unrecoverable. More hosts then lose data, and the cluster need not serve, but
 * must give no wrong answer (run-seed.ts).
 */
import type { Membership } from '../../src/raft/membership.ts'
import type { Raft } from '../../src/raft/raft.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'

/** The minimum number of voters for a data loss to be permitted. With fewer, losing one voter loses the majority. */
const VOTERS_FOR_DATA_LOSS = 3
type VoterSets = readonly (readonly number[])[]
type Voters = { readonly commit: number; readonly sets: VoterSets }
type CachedVoters = { readonly memberships: readonly [Membership, Membership]; readonly sets: VoterSets }

/** The minimum time before a host that lost data can count as recovered. It must have read its WAL first. */
const RECOVERY_MS_MIN = 3_000

export class Atlas {
  readonly #cluster: SimCluster
  #victim: SimNode | null = null
  /** When the latest data loss of the victim (the one host that may currently lose data) ended, or will end. */
  #lossEndsAtMs = 0
  #isOpen = false
  #isUnrecoverable = false
  /** Hosts with corruption that survives a restart. If such a host refuses to start, its disk must be wiped. */
  readonly #corrupt = new Set<SimNode>()
  /** Hosts that have ever lost durable data. */
  readonly #lostData = new Set<SimNode>()
  /** The host of every replica that has ever run. */
  readonly #hosts = new Map<number, string>()
  /** Per group, the voter sets that each need a majority, according to the most advanced replica. */
  readonly #newest = new Map<number, Voters>()
  /** Caches each replica's last voter sets, which rarely change. */
  readonly #cachedVoters = new WeakMap<Raft, CachedVoters>()
  readonly #setsByName = new Map<string, VoterSets>()

  constructor(cluster: SimCluster) {
    this.#cluster = cluster
  }

  /** Permits data loss from now on. Call once the cluster has all its voters. */
  open(): void {
    this.#isOpen = true
  }

  get isUnrecoverable(): boolean {
    return this.#isUnrecoverable
  }

  declareUnrecoverable(): void {
    this.#isUnrecoverable = true
  }

  isCorrupt(node: SimNode): boolean {
    return this.#corrupt.has(node)
  }

  hasEverLostData(node: SimNode): boolean {
    return this.#lostData.has(node)
  }

  /** Whether the host may lose durable data. It then counts as a bad copy until it is seen to have recovered. */
  permits(node: SimNode): boolean {
    // Permit nothing in an unrecoverable cluster, because replacing a disk could bootstrap another cluster.
    if (this.#isUnrecoverable) return false
    if (!this.#isOpen || this.#cluster.nodes.length < VOTERS_FOR_DATA_LOSS) return false
    if (this.isNeeded(node)) return false
    const victim = this.#victim
    if (victim === null || victim === node) return true
    if (!this.#hasRecovered(victim)) return false
    // The previous victim has recovered, so corruption is no longer an accepted reason for it to fail.
    this.#corrupt.delete(victim)
    this.#victim = null
    return true
  }

  /** Records that the host loses durable data within `forMs` from now. `isLasting`: a restart may find the corruption. */
  recordLoss(node: SimNode, isLasting: boolean, forMs = 0): void {
    // A new fault must not shorten one that is still active.
    const beforeMs = this.#victim === node ? this.#lossEndsAtMs : 0
    this.#victim = node
    this.#lostData.add(node)
    this.#lossEndsAtMs = Math.max(beforeMs, this.#cluster.scheduler.nowMs + forMs)
    if (isLasting) this.#corrupt.add(node)
  }

  /** Records that the host's disk was replaced, which is a loss that the node knows about. */
  replaced(node: SimNode): void {
    this.#corrupt.delete(node)
    if (!this.#isUnrecoverable) this.recordLoss(node, false)
  }

  /**
   * Records that the host has finished rebuilding its replaced disk. Unless it has lost data again since, another host may
   * now lose data.
   */
  rebuilt(node: SimNode): void {
    if (this.#victim === node && !this.#corrupt.has(node) && this.#lossEndsAtMs <= node.startedMs)
      this.#victim = null
  }

  /**
   * Records that the host was removed from the cluster. It stops being the victim unless a replica from one of its earlier
   * disks is still a voter.
   */
  removed(node: SimNode): void {
    this.#corrupt.delete(node)
    this.observe()
    const voters = [...this.#newest.values()].flatMap(({ sets }) => sets.flat())
    if (this.#victim === node && voters.every((id) => this.#hosts.get(id) !== node.host)) this.#victim = null
  }

  /** Whether the hosts in `core` alone give every group a majority of intact voters. */
  isEnough(core: ReadonlySet<SimNode>): boolean {
    this.observe()
    const hosts = new Set([...core].filter((node) => !this.#isSuspect(node)).map((node) => node.host))
    const isMajority = (ids: readonly number[]): boolean =>
      ids.filter((id) => hosts.has(this.#hosts.get(id) ?? '')).length > ids.length / 2
    return this.#newest.size > 0 && [...this.#newest.values()].every(({ sets }) => sets.every(isMajority))
  }

  /**
   * Whether a group's majority depends on the host. A new group starts with one voter, and one that is
   * changing its voters also needs a majority of the old ones.
   */
  isNeeded({ host }: SimNode): boolean {
    this.observe()
    const isMajority = (ids: readonly number[]): boolean =>
      ids.filter((id) => this.#hosts.get(id) !== host).length > ids.length / 2
    return [...this.#newest.values()].some(({ sets }) => !sets.every(isMajority))
  }

  #isSuspect(node: SimNode): boolean {
    return this.#victim === node && !this.#hasRecovered(node)
  }

  /**
   * Whether the node is up, needs no repair, and has every committed entry of the groups that rely on it. It must have
   * restarted since the fault, because only startup reads the whole WAL and so detects corruption.
   */
  #hasRecovered(node: SimNode): boolean {
    const { checkers, scheduler } = this.#cluster
    if (node.startedMs < this.#lossEndsAtMs || node.running === null || node.hasCorruptEngines) return false
    if (scheduler.nowMs - this.#lossEndsAtMs < RECOVERY_MS_MIN) return false
    if (node.failure !== null || node.startFailure !== null) return false
    this.observe()
    for (const [group, checker] of checkers) {
      const voterSets = this.#newest.get(group)?.sets ?? []
      if (voterSets.length !== 1) return false
      const replica = node.replicas.find((one) => one.group === group)
      const ids = voterSets[0] as readonly number[]
      // Look for a voter that ran on this host before its disk was replaced, and that the node no longer knows about.
      const hasStaleVoter = ids.some(
        (id) => id !== replica?.id && (this.#hosts.get(id) ?? node.host) === node.host,
      )
      if (hasStaleVoter || replica?.raft.isRepairing === true) return false
      if (replica !== undefined && replica.raft.status().persistedIndex < checker.commit) return false
    }
    return true
  }

  /** Records the voters of each group. Call periodically, because a dead process cannot be inspected. */
  observe(): void {
    for (const node of this.#cluster.nodes) {
      for (const { group, id, raft } of node.replicas) {
        this.#hosts.set(id, node.host)
        const { commit } = raft
        const newest = this.#newest.get(group)
        if (newest !== undefined && commit < newest.commit) continue
        const sets = this.#voterSetsOf(raft)
        const known = newest?.commit === commit ? newest.sets : sets
        this.#newest.set(group, { commit, sets: known === sets ? sets : unique([...known, ...sets]) })
      }
    }
  }

  /** An uncommitted membership change may or may not take effect, so both the old and the new voters count. */
  #voterSetsOf(raft: Raft): VoterSets {
    const memberships = [raft.membershipAt(raft.commit), raft.membershipAt(raft.lastIndex)] as const
    const cached = this.#cachedVoters.get(raft)
    if (cached !== undefined && memberships.every((membership, at) => membership === cached.memberships[at]))
      return cached.sets
    const sets = unique(memberships.flatMap(({ voters, votersOutgoing }) => [voters, votersOutgoing]))
    const name = JSON.stringify(sets)
    // Intern the sets, so that replicas that agree, as they nearly always do, compare by identity.
    const same = this.#setsByName.get(name) ?? sets
    this.#setsByName.set(name, same)
    this.#cachedVoters.set(raft, { memberships, sets: same })
    return same
  }
}

function unique(sets: VoterSets): VoterSets {
  const named = new Map(sets.filter((ids) => ids.length > 0).map((ids) => [ids.join(), ids]))
  return [...named.values()]
}
