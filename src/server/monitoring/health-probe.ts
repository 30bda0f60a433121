/**
 * Tells a client which groups this node can serve (docs/internals/design/client-health.md).
 *
 * A node with a hung disk or a broken link still accepts calls, and `/readyz` takes seconds to notice, so that load balancers
 * do not flap. A probe makes the same measurement on demand, within the client's time limit. The node serves a group if it
 * is ready for that group, completes a linearizable read, and has persisted and applied the committed entries.
 *
 * All probes share one check per group, so neither many clients nor a stalled group make the checks pile up.
 */

import { storageError } from '../../base/errors/errors.ts'
import type { HealthReport } from '../../base/health-report.ts'
import { CONTROL_GROUP, type GroupId } from '../../base/ids.ts'
import { sleep } from '../../env/clock.ts'
import { soleGroup } from '../../state/cluster/catalog.ts'
import type { LocalNode } from '../control/local-node.ts'
import { hasReached } from './catch-up.ts'
import type { Readiness } from './readiness.ts'

const POLL_MS = 20
/** A check of a replica that does not catch up ends after this many polls. The next probe starts another. */
const POLLS_MAX = 250
/** A report without a fault also answers the probes of this time, which bounds the cost of many clients. */
const REUSE_MS = 20
const READ = { isWrite: false, bytes: 64, lane: null } as const
/** A group that does not own this key answers with a redirection, which shows just as well that it serves reads. */
const KEY_READ = { kind: 'client', args: ['exists', 'holdfast:probe'], session: null } as const

type ProbedNode = Pick<
  LocalNode,
  'world' | 'cluster' | 'host' | 'routers' | 'isStopping' | 'groupHere' | 'dataGroups'
>

type Check = { readonly startedMs: number; readonly isServed: Promise<boolean> }

export class HealthProbe {
  readonly #node: ProbedNode
  readonly #readiness: Readiness
  readonly #checks = new Map<GroupId, Check>()
  #healthy: { readonly startedMs: number; readonly report: HealthReport } | null = null

  constructor(node: ProbedNode, readiness: Readiness) {
    this.#node = node
    this.#readiness = readiness
  }

  /** Resolves after at most `withinMs`. */
  async report(withinMs: number): Promise<HealthReport> {
    const startedMs = this.#node.world.clock.monotonicMs()
    if (this.#healthy !== null && startedMs - this.#healthy.startedMs < REUSE_MS) return this.#healthy.report
    const report = await this.#measure(withinMs)
    this.#healthy = report.unserved.length === 0 ? { startedMs, report } : null
    return report
  }

  async #measure(withinMs: number): Promise<HealthReport> {
    const { cluster, isStopping } = this.#node
    const { catalog } = cluster
    const dataGroups = catalog?.groups.filter(({ founding }) => founding === null) ?? []
    const groups = [CONTROL_GROUP, ...dataGroups.map(({ group }) => group)]
    const unready = this.#readiness.unreadyReplicas().filter(({ isIncoming }) => !isIncoming)
    const isReady = (group: GroupId): boolean => !isStopping && !unready.some(({ gid }) => gid === group)
    const served = await Promise.all(
      groups.map(async (group) => isReady(group) && this.#serves(group, withinMs)),
    )
    // All groups share the WAL, so a slow disk also affects those that happen to be idle.
    const isDiskSlow = this.#node.host?.isDiskSlow === true
    const isTransferring = !isDiskSlow && this.#node.routers?.keys.isTransferring === true
    return {
      ...(isTransferring && { isTransferring }),
      unserved: groups.filter((_, at) => isDiskSlow || !served[at]),
      leads: [...this.#node.dataGroups()]
        .filter(({ isLeader }) => isLeader)
        .map(({ id, raft }) => [id, raft.term]),
      dataGroupCount: dataGroups.length,
      keyGroup: catalog && soleGroup(catalog),
    }
  }

  /** Resolves once any data group has served a read, and rejects if none does. Unlike a report, it waits for an election. */
  async reachDataGroup(): Promise<void> {
    const groups = this.#node.cluster.catalog?.groups.filter(({ founding }) => founding === null) ?? []
    await Promise.any(
      groups.map(async ({ group }) => {
        if (!(await this.#read(group))) throw storageError('groupUnavailable')
      }),
    )
  }

  async #serves(group: GroupId, withinMs: number): Promise<boolean> {
    const { clock } = this.#node.world
    const nowMs = clock.monotonicMs()
    const check = this.#checks.get(group) ?? {
      startedMs: nowMs,
      isServed: this.#check(group).finally(() => this.#checks.delete(group)),
    }
    this.#checks.set(group, check)
    const leftMs = check.startedMs + withinMs - nowMs
    if (leftMs <= 0) return false
    const timeout = Promise.withResolvers<boolean>()
    const timer = clock.setTimer(Math.ceil(leftMs), () => timeout.resolve(false))
    return Promise.race([check.isServed, timeout.promise]).finally(() => timer.cancel())
  }

  async #check(id: GroupId): Promise<boolean> {
    if (!(await this.#read(id))) return false
    const group = this.#node.groupHere(id)
    // Without a replica in use, the node forwards every call, as it did the read.
    if (group === null || !group.isStaying) return true
    // A majority has persisted a committed entry, so a replica does not fail this test when all disks are equally slow.
    const { commit } = group.raft
    for (let polls = 0; !hasReached(group, commit); polls++) {
      if (polls === POLLS_MAX || !group.isRunning) return false
      await sleep(this.#node.world.clock, POLL_MS)
    }
    return true
  }

  #read(group: GroupId): Promise<boolean> {
    const { routers } = this.#node
    return new Promise((resolve) => {
      const responder = { reply: () => resolve(true), fail: () => resolve(false) }
      if (routers === null) resolve(false)
      else if (group === CONTROL_GROUP)
        routers.cluster.submit({ ...READ, group, command: { kind: 'read' } }, responder)
      else routers.keys.submit({ ...READ, group, command: KEY_READ }, responder)
    })
  }
}
