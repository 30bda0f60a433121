/** Connects client tracking to the replicas of this node and of its peers. */
import { CONTROL_GROUP, type GroupId } from '../../../base/ids.ts'
import { mayReadKey } from '../../../redis/acl/authorization.ts'
import type { RedisConfiguration } from '../../../redis/redis-configuration.ts'
import { TrackingTable } from '../../../redis/tracking/tracking-table.ts'
import type { GatewayPeers } from '../../gateway/redis/gateway-peers.ts'
import { ChangeFeed } from '../../gateway/redis/tracking/change-feed.ts'
import { ChangeJournals } from '../../gateway/redis/tracking/change-journal.ts'
import type { DataGroup } from '../../gateway/redis/tracking/replica-watch.ts'
import type { NodeContext } from './node-context.ts'

export function wireTracking(
  node: NodeContext,
  peers: GatewayPeers,
  configuration: RedisConfiguration,
): { readonly table: TrackingTable; readonly stop: () => void } {
  const { clock } = node.world
  const localGroup = (id: number): DataGroup | null => {
    const group = id === CONTROL_GROUP ? null : node.groupHere(id as GroupId)
    return group?.servesReads === true ? group : null
  }
  let epochs = 0
  const newEpoch = (): string => `${node.identity.incarnation}.${clock.wallMs()}.${++epochs}`
  const journals = new ChangeJournals({ clock, peers, localGroup, newEpoch })
  const feed = new ChangeFeed({
    clock,
    peers,
    localGroup,
    groups: () => node.cluster.catalog?.groups ?? [],
    onChanges: (changes) =>
      typeof changes === 'string' ? table.invalidateAll(changes) : table.invalidate(changes),
  })
  const table = new TrackingTable({
    keysMax: () => configuration.trackingKeysMax,
    maySee: mayReadKey,
    onActive: (isActive) => (isActive ? feed.start() : feed.stop()),
  })
  return {
    table,
    stop: () => {
      feed.stop()
      journals.stop()
    },
  }
}
