/**
 * Carries out a coordinator's requests on one node: request kind `recovery`, with JSON bodies
 * (docs/internals/design/quorum-recovery.md).
 *
 * Two coordinators could choose different survivors for one group. A node therefore accepts only a fence with a higher attempt
 * number than it has seen, and changes a replica only for the latest attempt.
 */

import { toStorageError } from '../../../base/errors/errors.ts'
import { CONTROL_GROUP, type GroupId, type ReplicaId } from '../../../base/ids.ts'
import {
  integerBetween,
  isCount,
  isString,
  listOf,
  nullable,
  objectWith,
  oneOf,
  type Shape,
} from '../../../base/json/json-shape.ts'
import { readJson } from '../../../base/json/read-json.ts'
import type { LogPosition, Term } from '../../../base/log-entry.ts'
import { FENCE_SHAPE, isFenced, type NodeFence } from '../../../base/node-fence.ts'
import { clockOffsetOf, logicalNowMs } from '../../../env/clock.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import { timedRequest } from '../../../replica/transport/timed-request.ts'
import { writeJson } from '../../../state/cluster/cluster-machine.ts'
import type { LocalNode } from '../../control/local-node.ts'
import type { FenceKeeper } from './fence-keeper.ts'
import { type ForcedCommand, forcedPayloads } from './forced-entries.ts'
import {
  defectOf,
  NODE_REPORT_SHAPE,
  type NodeReport,
  readTableCatalog,
  reportControl,
  reportReplica,
  type TableCatalog,
} from './replica-report.ts'
import { stateOfReplica } from './shard-facts.ts'
import { answerFromState, type StateReply, type StateRequest } from './state-requests.ts'

export type AgentNode = Pick<
  LocalNode,
  | 'world'
  | 'identity'
  | 'self'
  | 'cluster'
  | 'machines'
  | 'transport'
  | 'host'
  | 'control'
  | 'isStopping'
  | 'groupHere'
> & {
  readonly fence: FenceKeeper
}

type ForceRequest = {
  readonly kind: 'force'
  readonly attempt: number
  readonly group: GroupId
  /** The end of the log that the plan is based on. */
  readonly last: LogPosition
  readonly term: number
  /** Applied before any command of a client. */
  readonly commands: readonly ForcedCommand[]
  /** The number of entries to append besides, so that a replica with a corrupt log can finish its repair in an idle group. */
  readonly padding: number
}

export type AgentRequest =
  | { readonly kind: 'report' }
  | { readonly kind: 'readTables' }
  | StateRequest
  | { readonly kind: 'fence'; readonly fence: NodeFence }
  /** Deletes a defective replica of a group that is restored from a backup. */
  | { readonly kind: 'discard'; readonly attempt: number; readonly group: GroupId }
  | ForceRequest

export type AgentReply =
  | { readonly kind: 'report'; readonly report: NodeReport }
  | ({ readonly kind: 'catalog' } & TableCatalog)
  | StateReply
  | { readonly kind: 'done' }
  /** `early`: the same request can succeed in a moment. */
  | { readonly kind: 'early' | 'failed'; readonly reason: string }

export const PADDING_MAX = 65_536
const ANSWER_TIMEOUT_MS = 5_000
/** A catalog may have 128 MiB. */
const CATALOG_TIMEOUT_MS = 60_000
const DONE = { kind: 'done' } as const

const SHARD_SHAPE = objectWith({ collection: isCount, number: integerBetween(0, 0xffff) })
const REQUEST_SHAPE = anyOf([
  { kind: oneOf(['report', 'readTables']) },
  { kind: oneOf(['readShard']), group: isCount, shard: SHARD_SHAPE },
  { kind: oneOf(['listShards']), group: isCount, after: nullable(SHARD_SHAPE) },
  { kind: oneOf(['summarizeBatches']), group: isCount, shard: SHARD_SHAPE, from: isCount, to: isCount },
  {
    kind: oneOf(['checkCopies']),
    group: isCount,
    shards: listOf(objectWith({ collection: isCount, number: isCount, next: isCount })),
  },
  { kind: oneOf(['fence']), fence: FENCE_SHAPE },
  { kind: oneOf(['discard']), attempt: isCount, group: isCount },
  {
    kind: oneOf(['force']),
    attempt: isCount,
    group: isCount,
    last: objectWith({ term: isCount, index: isCount }),
    term: isCount,
    padding: integerBetween(0, PADDING_MAX),
    commands: listOf(objectWith({ kind: isString })),
  },
])
const REPLY_SHAPE = anyOf([
  { kind: oneOf(['report']), report: NODE_REPORT_SHAPE },
  { kind: oneOf(['incomplete']), tables: listOf(isCount) },
  { kind: oneOf(['catalog']), tables: objectWith({ nextId: isCount }), restoring: listOf(isCount) },
  { kind: oneOf(['shard']), writtenMs: isCount },
  { kind: oneOf(['shards']), shards: listOf(SHARD_SHAPE), after: nullable(SHARD_SHAPE) },
  { kind: oneOf(['batches']), fields: listOf(isCount), resumeAt: nullable(isCount) },
  { kind: oneOf(['done']) },
  { kind: oneOf(['early', 'failed']), reason: isString },
])

export class RecoveryAgent {
  readonly #node: AgentNode

  constructor(node: AgentNode) {
    this.#node = node
    node.transport.handle(RequestKind.recovery, (from, body, respond) => {
      const request = readJson(body, REQUEST_SHAPE) as AgentRequest
      if (from === null) respond(null)
      else void this.#answer(request).then((reply) => respond((writer) => writeJson(writer, reply)))
    })
  }

  /** Sends a request to a node, which may be this one. Never rejects. */
  ask(to: ReplicaId, request: AgentRequest): Promise<AgentReply> {
    const { self, transport, world } = this.#node
    if (to === self) return this.#answer(request)
    const silence: AgentReply = { kind: 'failed', reason: 'it does not answer' }
    return timedRequest({ transport, clock: world.clock }, to, {
      kind: RequestKind.recovery,
      write: (writer) => writeJson(writer, request),
      read: (body) => (body === null ? silence : (readJson(body, REPLY_SHAPE) as AgentReply)),
      timeoutMs: request.kind === 'readTables' ? CATALOG_TIMEOUT_MS : ANSWER_TIMEOUT_MS,
      timeoutResult: silence,
    })
  }

  async #answer(request: AgentRequest): Promise<AgentReply> {
    const node = this.#node
    // Until then, some replicas on the disk are not open.
    if (node.control === null || node.isStopping)
      return { kind: 'failed', reason: 'it is starting or stopping' }
    try {
      if (request.kind === 'report') return { kind: 'report', report: await this.#report() }
      if (request.kind === 'readTables')
        return { kind: 'catalog', ...(await readTableCatalog(node.groupHere(CONTROL_GROUP))) }
      if (request.kind === 'fence') return await this.#fence(request.fence)
      if (!('attempt' in request)) return await this.#readState(request)
      if (request.attempt !== node.fence.current.attempt) return overtaken()
      // The catalog must assign the group to its survivor first, or this node might delete or move the replica.
      const recorded = node.cluster.catalog?.recovery?.fence.attempt ?? 0
      if (request.group !== CONTROL_GROUP && recorded < request.attempt)
        return { kind: 'early', reason: 'its catalog has not recorded the recovery' }
      return request.kind === 'force' ? this.#force(request) : await this.#discard(request.group)
    } catch (error) {
      return { kind: 'failed', reason: toStorageError(error).message }
    }
  }

  async #report(): Promise<NodeReport> {
    const { self, identity, fence, transport, host, machines } = this.#node
    const control = this.#node.groupHere(CONTROL_GROUP)
    const [replicas, ofControl] = await Promise.all([
      Promise.all([...(host?.groups.values() ?? [])].map((group) => reportReplica(group, host))),
      control && reportControl(control, machines),
    ])
    return {
      replicaId: self as ReplicaId,
      nodeId: identity.nodeId,
      fence: fence.current,
      responsive: transport.links.map(({ peer }) => peer).filter((peer) => transport.isResponsive(peer)),
      replicas,
      control: ofControl,
      checksTables: true,
    }
  }

  async #readState(request: StateRequest): Promise<AgentReply> {
    const { group: id } = request
    const group = this.#node.groupHere(id)
    if (id === CONTROL_GROUP || group === null || defectOf(group, null) !== null)
      return { kind: 'failed', reason: `its replica of group ${id} has changed` }
    return await answerFromState(stateOfReplica(group), request)
  }

  async #fence(fence: NodeFence): Promise<AgentReply> {
    const node = this.#node
    if (fence.attempt <= node.fence.current.attempt || isFenced(fence, node.self as ReplicaId))
      return overtaken()
    await node.fence.extend(fence)
    node.world.logger.warning('fenced the lost nodes for a recovery from quorum loss', { fence })
    return DONE
  }

  #force({ group: id, last, term, commands, padding }: ForceRequest): AgentReply {
    const { world, machines } = this.#node
    const group = this.#node.groupHere(id)
    const changed = { kind: 'failed', reason: `its replica of group ${id} has changed` } as const
    if (group === null || defectOf(group, null) !== null) return changed
    const { raft } = group
    if (raft.lastIndex !== last.index || raft.termAt(last.index) !== last.term || raft.term >= term)
      return changed
    const { machine } = machines.of(id)
    const time = { timeMs: Math.floor(logicalNowMs(world.clock)), clockOffsetMs: clockOffsetOf(world.clock) }
    if (!raft.forceMembership(term as Term, forcedPayloads(machine, commands, time, padding))) return changed
    group.schedule()
    world.logger.warning('recovered a group from this replica; entries that it lacks are lost', {
      group: id,
      last,
    })
    return DONE
  }

  async #discard(id: GroupId): Promise<AgentReply> {
    const group = this.#node.groupHere(id)
    if (id === CONTROL_GROUP || (group !== null && defectOf(group, this.#node.host)?.isPermanent !== true))
      return { kind: 'failed', reason: `its replica of group ${id} has changed` }
    const isGone = await this.#node.host?.retire(id)
    return isGone === true ? DONE : { kind: 'early', reason: `its replica of group ${id} is busy` }
  }
}

function overtaken(): AgentReply {
  return { kind: 'failed', reason: 'another recovery has begun' }
}

function anyOf(variants: readonly Readonly<Record<string, Shape>>[]): Shape {
  return (value) => variants.some((members) => objectWith(members)(value))
}
