/**
 * Turns the events of applied commands into messages for subscribers: keyspace notifications, and publications from
 * transactions and scripts.
 *
 * A node takes a group's events from its own replica. If it has none, it subscribes to all other nodes with a renewable
 * lease, and those with a replica forward the messages. Positions in the Raft log remove the duplicates, so losing one
 * source loses nothing. Failure model: at most once. Entries that a replica skips by installing a Raft snapshot are not
 * announced.
 */
import type { GroupId, ReplicaId } from '../../../../base/ids.ts'
import type { Clock, Timer } from '../../../../env/clock.ts'
import { messagesOfEvent } from '../../../../redis/keyspace-notifications.ts'
import type { RedisConfiguration } from '../../../../redis/redis-configuration.ts'
import type { Message, Subscriptions } from '../../../../redis/subscriptions.ts'
import type { AppliedEvents } from '../../../../replica/apply/applier.ts'
import type { Reply } from '../../../../state/keys/reply.ts'
import { asList, asNumber, asText, type GatewayPeers } from '../gateway-peers.ts'
import { decodeMessage, encodeMessage } from './message-bus.ts'

const RENEW_MS = 500
const LEASE_MS = 3_000
/**
 * A replica that is catching up applies old entries. Their messages are not sent to clients that subscribed more than this
 * long after the entry's time.
 */
const CLOCK_TOLERANCE_MS = 1_000

export type EventFeedOptions = {
  readonly clock: Clock
  readonly peers: GatewayPeers
  readonly subscriptions: Subscriptions
  readonly configuration: RedisConfiguration
  /** The data groups without a working replica on this node. */
  readonly remoteGroups: () => readonly GroupId[]
}

type Position = Pick<AppliedEvents, 'ordinal' | 'timeMs'> & { readonly index: number }
type Lease = { readonly groups: ReadonlySet<number>; readonly flags: string; readonly untilMs: number }

export class EventFeed {
  readonly #options: EventFeedOptions
  readonly #delivered = new Map<number, Position>()
  readonly #leases = new Map<ReplicaId, Lease>()
  readonly #outgoing = new Map<ReplicaId, Reply[]>()
  #renewal: Timer | null = null
  #firstLease: Promise<void> | null = null

  constructor(options: EventFeedOptions) {
    this.#options = options
    options.peers.handle('listen', ([groups, flags], from) => {
      const untilMs = options.clock.monotonicMs() + LEASE_MS
      this.#leases.set(from, { groups: new Set(asList(groups).map(asNumber)), flags: asText(flags), untilMs })
      return 1
    })
    options.peers.handle('events', (batch) => {
      for (const [group, index, ordinal, timeMs, messages] of batch.map(asList)) {
        const position = { index: asNumber(index), ordinal: asNumber(ordinal), timeMs: asNumber(timeMs) }
        this.#deliver(asNumber(group), position, asList(messages).map(decodeMessage))
      }
      return 1
    })
  }

  get isWanted(): boolean {
    return !this.#options.subscriptions.isEmpty || this.#leases.size > 0
  }

  /** Call after each subscription. */
  startListening(): Promise<void> | null {
    if (this.#renewal === null)
      this.#firstLease =
        this.#renew()?.then(() => {
          this.#firstLease = null
        }) ?? null
    return this.#firstLease
  }

  stop(): void {
    this.#renewal?.cancel()
  }

  onApplied(group: GroupId, applied: AppliedEvents): void {
    const { subscriptions, configuration, clock } = this.#options
    const select = (flags: string): readonly Message[] =>
      applied.events.flatMap((event) => messagesOfEvent(event, flags))
    if (!subscriptions.isEmpty) this.#deliver(group, applied, select(configuration.notificationFlags))
    for (const [peer, { groups, flags, untilMs }] of this.#leases) {
      if (untilMs < clock.monotonicMs()) this.#leases.delete(peer)
      else if (groups.has(group)) this.#forward(peer, group, applied, select(flags))
    }
  }

  #renew(): Promise<unknown> | null {
    const { clock, peers, subscriptions, configuration, remoteGroups } = this.#options
    this.#renewal = subscriptions.isEmpty ? null : clock.setTimer(RENEW_MS, () => void this.#renew())
    const groups = subscriptions.isEmpty ? [] : remoteGroups()
    return groups.length === 0 ? null : peers.callOthers('listen', [groups, configuration.notificationFlags])
  }

  #deliver(group: number, { index, ordinal, timeMs }: Position, messages: readonly Message[]): void {
    if (messages.length === 0) return
    const last = this.#delivered.get(group)
    if (last !== undefined && (index - last.index || ordinal - last.ordinal) <= 0) return
    this.#delivered.set(group, { index, ordinal, timeMs })
    for (const message of messages) this.#options.subscriptions.deliver(message, timeMs + CLOCK_TOLERANCE_MS)
  }

  #forward(
    peer: ReplicaId,
    group: GroupId,
    { index, ordinal, timeMs }: Position,
    messages: readonly Message[],
  ): void {
    if (messages.length === 0) return
    const batch = this.#outgoing.get(peer) ?? []
    if (batch.length === 0) {
      this.#outgoing.set(peer, batch)
      this.#options.clock.endOfTurn(() => {
        this.#outgoing.delete(peer)
        void this.#options.peers.call(peer, 'events', batch)
      })
    }
    batch.push([group, index, ordinal, timeMs, messages.map(encodeMessage)])
  }
}
