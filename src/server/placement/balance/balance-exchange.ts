/**
 * The peer request `balance`: the control leader sends the balancing status, and perhaps a leadership transfer, and the node
 * replies with what it observes. Both bodies are JSON.
 */

import type { GroupId, ReplicaId } from '../../../base/ids.ts'
import {
  isBoolean,
  isCount,
  isString,
  listOf,
  nullable,
  objectWith,
  optional,
} from '../../../base/json/json-shape.ts'
import { readJson } from '../../../base/json/read-json.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import type { Transport } from '../../../replica/transport/transport.ts'
import type { GroupView } from '../../../state/cluster/balance-plan.ts'
import { writeJson } from '../../../state/cluster/cluster-machine.ts'
import type { LeaderTransfer } from '../../../state/cluster/leader-plan.ts'
import type { BalanceStatus } from './balance-status.ts'

export type BalanceRequest = {
  readonly status: BalanceStatus
  /** True if the control leader balances leaders cluster-wide. The receiving node then suspends its own leader balancing. */
  readonly balancesLeaders: boolean
  readonly transfer: LeaderTransfer | null
  /**
   * The nodes that report a slow disk, for the node that next adds a group or removes a node. A leader before release 0.10 omits
   * it, and a node can hear from one until it has refused to start beside it.
   */
  readonly slowDisks?: readonly ReplicaId[]
}

export type NodeReport = {
  /** The peers that this node has a connection to. */
  readonly connected: readonly ReplicaId[]
  /** The node's available disk space, or null if its storage is unhealthy. */
  readonly availableBytes: number | null
  readonly isDiskFull: boolean
  readonly isDiskSlow: boolean
  readonly led: readonly (GroupView & { readonly group: GroupId; readonly term: number })[]
}

const isRequest = objectWith({
  status: objectWith({
    state: isString,
    mode: isString,
    unreachable: listOf(objectWith({ nodeId: isString })),
  }),
  balancesLeaders: isBoolean,
  transfer: nullable(objectWith({ group: isCount, from: isCount, to: isCount })),
  slowDisks: optional(listOf(isCount)),
})
const isReport = objectWith({
  connected: listOf(isCount),
  led: listOf(objectWith({ group: isCount, term: isCount })),
})

/** `answer` returns null while the node is starting. */
export function serveBalance(
  transport: Transport,
  answer: (request: BalanceRequest) => NodeReport | null,
): void {
  transport.handle(RequestKind.balance, (from, body, respond) => {
    if (from === null) return respond(null)
    const report = answer(readJson(body, isRequest) as BalanceRequest)
    respond(report === null ? null : (writer) => writeJson(writer, report))
  })
}

/** `onReport` gets null if the connection fails. */
export function requestReport(
  transport: Transport,
  peer: ReplicaId,
  request: BalanceRequest,
  onReport: (report: NodeReport | null) => void,
): void {
  transport.request(
    RequestKind.balance,
    peer,
    (writer) => writeJson(writer, request),
    (body) => onReport(body === null ? null : (readJson(body, isReport) as NodeReport)),
  )
}
