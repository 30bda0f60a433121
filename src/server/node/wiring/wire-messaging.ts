/** Connects pub/sub, blocking commands and client tracking to a node's peer transport and to the events of its replicas. */

import type { ClusterView } from '../../../redis/cluster-view.ts'
import type { RedisConfiguration } from '../../../redis/redis-configuration.ts'
import { sentinelViewOf } from '../../../redis/sentinel-view.ts'
import { type ClusterPubSub, createRedisCounters, type RedisCounters } from '../../../redis/server-facts.ts'
import { Subscriptions } from '../../../redis/subscriptions.ts'
import type { TrackingTable } from '../../../redis/tracking/tracking-table.ts'
import type { EventListener } from '../../../replica/apply/applier.ts'
import { groupOfSlot } from '../../../state/cluster/catalog.ts'
import { slotOf } from '../../../state/keys/slot.ts'
import { BlockedClients } from '../../gateway/redis/blocking/blocked-clients.ts'
import { WaitQueues } from '../../gateway/redis/blocking/wait-queues.ts'
import { GatewayPeers } from '../../gateway/redis/gateway-peers.ts'
import { KeyReservations } from '../../gateway/redis/key-reservations.ts'
import { EventFeed } from '../../gateway/redis/pubsub/event-feed.ts'
import { MessageBus } from '../../gateway/redis/pubsub/message-bus.ts'
import { ReceiverCounts } from '../../gateway/redis/pubsub/receiver-counts.ts'
import { SentinelAnnouncer } from '../../gateway/redis/sentinel-announcer.ts'
import type { NodeContext } from './node-context.ts'
import { wireTracking } from './wire-tracking.ts'

export type Messaging = {
  readonly subscriptions: Subscriptions
  readonly pubsub: ClusterPubSub
  readonly bus: MessageBus
  readonly blocked: BlockedClients
  readonly reservations: KeyReservations
  readonly tracking: TrackingTable
  readonly counters: RedisCounters
  readonly stop: () => void
}

export function wireMessaging(
  node: NodeContext,
  configuration: RedisConfiguration,
  cluster: () => ClusterView | null,
): Messaging {
  const { clock } = node.world
  const subscriptions = new Subscriptions(configuration.sentinelName)
  const peers = new GatewayPeers({
    clock,
    transport: node.transport,
    self: () => node.self,
    members: () => node.cluster.members,
  })
  const incarnation = (): number => node.identity.incarnation
  const { electionTimeoutMs } = node.options
  const bus = new MessageBus({ clock, peers, incarnation, electionTimeoutMs, subscriptions, configuration })
  const receivers = new ReceiverCounts(clock, peers, subscriptions)
  if (node.scripts !== null) node.scripts.receivers = receivers
  const feed = new EventFeed({
    clock,
    peers,
    subscriptions,
    configuration,
    remoteGroups: () =>
      (node.cluster.catalog?.groups ?? [])
        .filter(({ group, slots }) => slots.length > 0 && node.groupHere(group)?.health.kind !== 'healthy')
        .map(({ group }) => group),
  })
  const queues = new WaitQueues(clock, peers)
  const reservations = new KeyReservations(clock, peers)
  const counters = createRedisCounters()
  const tracking = wireTracking(node, peers, configuration)
  const sentinel = new SentinelAnnouncer(clock, subscriptions, () =>
    sentinelViewOf(cluster(), configuration.sentinelName),
  )
  node.events = eventListener(feed, queues, counters)
  return {
    tracking: tracking.table,
    counters,
    subscriptions,
    bus,
    reservations,
    pubsub: {
      startListening: () => {
        sentinel.start()
        return feed.startListening()
      },
      names: (kind, glob) => bus.names(kind, glob),
      counts: (kind, names) => bus.counts(kind, names),
      receivers,
      shareNotificationFlags: () => bus.shareNotificationFlags(),
    },
    blocked: new BlockedClients({
      clock,
      random: node.world.random,
      peers,
      groupOf: (key) =>
        node.cluster.catalog === null ? null : groupOfSlot(node.cluster.catalog, slotOf(key)),
      placement: () => node.cluster.catalog,
      leaderOf: (group) => node.routers?.keys.leaderOf(group)?.leader ?? null,
    }),
    stop: () => {
      feed.stop()
      queues.stop()
      reservations.stop()
      sentinel.stop()
      tracking.stop()
    },
  }
}

function eventListener(feed: EventFeed, queues: WaitQueues, counters: RedisCounters): EventListener {
  return {
    isWanted: () => feed.isWanted || !queues.isEmpty,
    onEvents: (group, applied) => {
      for (const event of applied.events)
        if (event.kind === 'key' && event.eventClass === 'x') counters.expiredKeys += 1
      if (!queues.isEmpty) queues.onEvents(applied.events)
      feed.onApplied(group, applied)
    },
  }
}
