/** Request kind `processes`: a node lists, for each member, the newest process that it has seen. The reply is JSON. */

import type { ByteReader } from '../../../base/byte-reader.ts'
import {
  integerBetween,
  isBoolean,
  isString,
  listOf,
  objectWith,
  optional,
} from '../../../base/json/json-shape.ts'
import { readJson } from '../../../base/json/read-json.ts'
import { type FenceNotice, NOTICE_SHAPE } from '../../../base/node-fence.ts'
import type { Address } from '../../../env/network.ts'
import type { PeerProcess } from '../../../replica/transport/incarnations.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import { writeJson } from '../../../state/cluster/cluster-machine.ts'
import { requestWithTimeout } from '../../control/join-request.ts'
import type { LocalNode } from '../../control/local-node.ts'
import type { FenceKeeper } from '../quorum-loss/fence-keeper.ts'

/** Bounds how long a silent host delays the start of a node. */
const ASK_TIMEOUT_MS = 1_000

export type ExchangeNode = Pick<LocalNode, 'world' | 'cluster' | 'transport' | 'control'> & {
  readonly fence: FenceKeeper
}

export type ProcessList = {
  readonly processes: readonly PeerProcess[]
  /** The answering node follows a control leader, so the cluster can admit a replacement. */
  readonly hasQuorum: boolean
  /** Absent until the cluster has recovered from a quorum loss. */
  readonly notice?: FenceNotice
}

export const ADDRESS_SHAPE = objectWith({ host: isString, port: integerBetween(1, 65_535) })
const POSITIVE = integerBetween(1, Number.MAX_SAFE_INTEGER)
const LIST_SHAPE = objectWith({
  processes: listOf(objectWith({ replicaId: POSITIVE, incarnation: POSITIVE, address: ADDRESS_SHAPE })),
  hasQuorum: isBoolean,
  notice: optional(NOTICE_SHAPE),
})

/** Lists only members, so that the old copy of a removed node learns of its removal instead of rejoining. */
export function serveProcesses(node: ExchangeNode): void {
  node.transport.handle(RequestKind.processes, (_from, _body, respond) => {
    const { notice } = node.fence
    const list: ProcessList = {
      processes: node.cluster.members.flatMap((member) => node.transport.newestProcess(member) ?? []),
      hasQuorum: node.control?.isCatalogCurrent === true,
      ...(notice !== null && notice.fence.attempt > 0 && { notice }),
    }
    respond((writer) => writeJson(writer, list))
  })
}

/**
 * Asks each address once, except this node's own. The handshake tells the transport which member listens there, even
 * if that member runs an older release that rejects the request.
 */
export async function askAddresses(
  { world, transport }: ExchangeNode,
  addresses: readonly Address[],
): Promise<readonly ProcessList[]> {
  const request = { kind: RequestKind.processes, write: () => {}, read: readList, timeoutMs: ASK_TIMEOUT_MS }
  const asking = withoutAddresses(addresses, [transport.address]).map((address) =>
    requestWithTimeout({ ...world, transport }, address, request),
  )
  return (await Promise.all(asking)).filter((list) => list !== null)
}

export function readList(body: ByteReader): ProcessList {
  return readJson(body, LIST_SHAPE) as ProcessList
}

/** Returns `addresses` without the excluded ones and without duplicates. */
export function withoutAddresses(addresses: readonly Address[], excluded: readonly Address[]): Address[] {
  const byText = new Map(addresses.map((address) => [addressText(address), address]))
  for (const address of excluded) byText.delete(addressText(address))
  return [...byText.values()]
}

export function addressText({ host, port }: Address): string {
  return `${host}:${port}`
}
