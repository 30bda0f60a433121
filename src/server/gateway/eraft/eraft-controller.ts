/**
 * eRaft's ShardCtrlerService: Join, Leave, Move and Query on the groups of this cluster. eRaft clients retry
 * after ErrTimeout, so a change that outlasts their timeout is requested repeatedly until it completes. Every
 * step is therefore idempotent.
 */

import { type GroupId, makeGroupId, type ReplicaId } from '../../../base/ids.ts'
import { type Clock, sleep } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import { type Catalog, groupOfSlot, moveOfSlot, type NodeRecord } from '../../../state/cluster/catalog.ts'
import type { ClusterCommand, ClusterReply, Configuration } from '../../../state/cluster/cluster-machine.ts'
import type { PlacingChange } from '../../../state/cluster/slow-disks.ts'
import { askCluster } from '../../control/placement-control.ts'
import type { ControlRouter } from '../../routing/routers.ts'
import {
  type Config,
  ConfigOp,
  type ConfigRequest,
  type ConfigResponse,
  Err,
  type Servers,
} from './messages.ts'
import { evenShards, SHARD_COUNT, SHARDS, slotOfShard } from './shards.ts'

export type ControllerSources = {
  readonly clock: Clock
  readonly logger: Logger
  readonly router: () => ControlRouter | null
  /** The live nodes on which the change should place replicas, in order of preference. */
  readonly reachable: (change: PlacingChange) => readonly ReplicaId[]
}

/** eRaft clients time out after 500 ms. */
const TIMEOUT_MS = 400
const POLL_MS = 25
/** Other callers use request IDs below this value. */
const REQUESTS_FROM = 2 ** 33

type Outcome = { readonly catalog: Catalog } | { readonly err: string }

export class EraftController {
  readonly #sources: ControllerSources

  constructor(sources: ControllerSources) {
    this.#sources = sources
  }

  async command(request: ConfigRequest): Promise<ConfigResponse> {
    if (request.op === ConfigOp.query) return this.#query(request.num)
    const outcome = await this.#change(request)
    // Log the rejection, because eRaft's client prints OK for every reply that it does not retry.
    if ('err' in outcome && outcome.err.startsWith(Err.notReady))
      this.#sources.logger.warning('rejected an eRaft controller request', { reason: outcome.err })
    return 'err' in outcome ? outcome : { err: Err.ok, config: configOf(outcome.catalog) }
  }

  async #change({ op, servers, gids, shard, gid }: ConfigRequest): Promise<Outcome> {
    const endMs = this.#sources.clock.monotonicMs() + TIMEOUT_MS
    for (;;) {
      const before = await this.#ask({ kind: 'read' }, false)
      if ('err' in before) return before
      const { catalog } = before
      const step =
        op === ConfigOp.join
          ? await this.#join(catalog, Object.keys(servers).map(Number))
          : op === ConfigOp.leave
            ? await this.#leave(catalog, gids)
            : await this.#move(catalog, shard, gid)
      if (step !== 'again') return step
      if (this.#sources.clock.monotonicMs() >= endMs) return { err: Err.timeout }
      await sleep(this.#sources.clock, POLL_MS)
    }
  }

  /** The listed servers are ignored, because this cluster decides the placement of groups. */
  async #join(catalog: Catalog, gids: readonly number[]): Promise<Outcome | 'again'> {
    for (const gid of gids.toSorted((left, right) => left - right)) {
      const known = catalog.groups.find(({ group }) => group === gid)
      if (known !== undefined && known.founding === null) continue
      if (known !== undefined) return 'again'
      const isNext = gid === catalog.nextGroup
      // The request ID derives from the group, so that a retry through any node is the same request.
      const request = REQUESTS_FROM + gid
      const added = await this.#ask(
        {
          kind: 'addGroup',
          reachable: this.#sources.reachable({ kind: 'addGroup' }),
          request,
          ...(isNext ? {} : { number: gid }),
        },
        true,
      )
      return 'err' in added ? added : 'again'
    }
    return this.#even(catalog)
  }

  async #leave(catalog: Catalog, gids: readonly number[]): Promise<Outcome | 'again'> {
    let last: Outcome = { catalog }
    for (const gid of gids) {
      const known = catalog.groups.find(({ group }) => group === gid)
      if (known === undefined || known.isLeaving) continue
      last = await this.#ask({ kind: 'removeGroup', group: known.group }, true)
      if ('err' in last) return last
    }
    return this.#even(last.catalog)
  }

  async #even(catalog: Catalog): Promise<Outcome | 'again'> {
    let last: Outcome = { catalog }
    for (const { shard, to } of evenShards(catalog)) {
      const slot = slotOfShard(shard)
      if (moveOfSlot(last.catalog, slot) !== undefined) return 'again'
      last = await this.#ask({ kind: 'moveSlots', first: slot, last: slot, to: makeGroupId(to) }, true)
      if ('err' in last) return last
    }
    return last
  }

  async #move(catalog: Catalog, shard: number, gid: number): Promise<Outcome | 'again'> {
    if (shard < 0 || shard >= SHARD_COUNT) return refusal(`there is no shard ${shard}`)
    const slot = slotOfShard(shard)
    if (groupOfSlot(catalog, slot) === gid) return { catalog }
    if (moveOfSlot(catalog, slot) !== undefined) return 'again'
    if (gid < 1) return refusal(`there is no group ${gid}`)
    const moved = await this.#ask({ kind: 'moveSlots', first: slot, last: slot, to: makeGroupId(gid) }, true)
    return 'err' in moved ? moved : 'again'
  }

  async #query(num: number): Promise<ConfigResponse> {
    if (num === 0) return { err: Err.ok, config: { num: 0, shards: SHARDS.map(() => 0), groups: {} } }
    const present = await this.#ask({ kind: 'read' }, false)
    if ('err' in present) return present
    const { catalog } = present
    if (num < 0 || num >= catalog.configuration) return { err: Err.ok, config: configOf(catalog) }
    const reply = await this.#submit({ kind: 'readConfiguration', configuration: num }, false)
    if (reply.kind !== 'configuration') return { err: Err.timeout }
    return { err: Err.ok, config: earlierConfig(catalog, reply.configuration) }
  }

  async #ask(command: ClusterCommand, isWrite: boolean): Promise<Outcome> {
    const reply = await this.#submit(command, isWrite)
    if (reply.kind === 'refused') return refusal(reply.reason)
    if (reply.kind === 'catalog') return { catalog: reply.catalog }
    // A write may have taken effect, and ErrWrongLeader would claim that it did not.
    return { err: isWrite ? Err.timeout : Err.wrongLeader }
  }

  #submit(command: ClusterCommand, isWrite: boolean): Promise<ClusterReply | { readonly kind: 'error' }> {
    return askCluster(this.#sources.router(), command, isWrite)
  }
}

/** Uses an error that clients do not retry, or they would retry forever. */
function refusal(reason: string): { readonly err: string } {
  return { err: `${Err.notReady}: ${reason}` }
}

function configOf(catalog: Catalog): Config {
  const shards = SHARDS.map((shard) => groupOfSlot(catalog, slotOfShard(shard)) ?? 0)
  const groups = catalog.groups.filter(
    ({ group, founding, isLeaving }) => founding === null && (!isLeaving || shards.includes(group)),
  )
  return { num: catalog.configuration, shards, groups: serversOf(catalog, groups) }
}

function earlierConfig(catalog: Catalog, { configuration, groups }: Configuration): Config {
  const ownerOf = (slot: number): number =>
    groups.find(({ slots }) => slots.some(([first, last]) => first <= slot && slot <= last))?.group ?? 0
  const shards = SHARDS.map((shard) => ownerOf(slotOfShard(shard)))
  return { num: configuration, shards, groups: serversOf(catalog, groups) }
}

/**
 * The eRaft addresses of each group's nodes. If none has an eRaft port, those of all nodes, since any node
 * accepts any command.
 */
function serversOf(
  catalog: Catalog,
  groups: readonly { readonly group: GroupId }[],
): Readonly<Record<number, Servers>> {
  const addressesOf = (nodes: readonly NodeRecord[]): readonly string[] =>
    nodes.flatMap(({ eraft }) => (eraft === undefined ? [] : [`${eraft.host}:${eraft.port}`]))
  const serversOfOne = (group: GroupId): readonly string[] => {
    const replicas = catalog.groups.find((one) => one.group === group)?.replicas ?? []
    const own = addressesOf(catalog.nodes.filter(({ replicaId }) => replicas.includes(replicaId)))
    return own.length > 0 ? own : addressesOf(catalog.nodes)
  }
  return Object.fromEntries(groups.map(({ group }) => [group, { servers: serversOfOne(group) }]))
}
