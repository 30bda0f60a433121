/**
 * Finds members that have moved to another peer address. The catalog may lack the new address, because recording it needs a
 * quorum, which the address change may have broken.
 *
 * While a member is disconnected, the locator dials the configured addresses and those that other members have seen
 * it use. These are only candidates: an address is adopted when the member's own hello arrives from it.
 */

import type { ReplicaId } from '../../../base/ids.ts'
import type { Timer } from '../../../env/clock.ts'
import type { Address } from '../../../env/network.ts'
import { startPeriodicTask } from '../../../env/periodic-task.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import type { PeerOptions } from './discover-cluster.ts'
import type { ExchangeNode } from './process-exchange.ts'
import { askAddresses, type ProcessList, readList, withoutAddresses } from './process-exchange.ts'
import type { StaleDirectory } from './stale-directory.ts'

const SEARCH_INTERVAL_MS = 1_000
const ROUNDS_PER_PROBE = 5

type LocatorNode = ExchangeNode & {
  readonly options: PeerOptions
}

export function startPeerLocator(node: LocatorNode, directory: StaleDirectory): Timer | null {
  const { transport, options } = node
  if (options.isStandalone === true) return null
  const { members = [], join } = options
  /** The addresses that other members reported since the last round. */
  const reported = new Map<ReplicaId, readonly Address[]>()
  const remember = ({ processes }: ProcessList): void => {
    for (const { replicaId, address } of processes)
      reported.set(replicaId, withoutAddresses([...(reported.get(replicaId) ?? []), address], []))
  }
  let round = 0
  return startPeriodicTask(node.world.clock, SEARCH_INTERVAL_MS, async () => {
    const missing = transport.links.filter(({ isUp }) => !isUp)
    const connected = transport.links.filter(({ isUp }) => isUp)
    round += 1
    // Probe occasionally even if all members are connected. Nothing else reveals that a listed address belongs to another
    // cluster.
    if (missing.length === 0 && round % ROUNDS_PER_PROBE !== 0) return
    const candidates = missing.flatMap(({ peer, address }) => [
      address,
      transport.newestProcess(peer)?.address ?? address,
      ...(reported.get(peer) ?? []),
      ...join,
    ])
    reported.clear()
    for (const { peer } of missing.length === 0 ? [] : connected)
      transport.request(
        RequestKind.processes,
        peer,
        () => {},
        (body) => body !== null && remember(readList(body)),
      )
    const settled = connected.map(({ address }) => address)
    const lists = await askAddresses(node, withoutAddresses([...members, ...candidates], settled))
    for (const list of lists) remember(list)
    await directory.checkWhileRunning(lists)
  })
}
