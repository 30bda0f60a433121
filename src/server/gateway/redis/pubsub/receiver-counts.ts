/**
 * Counts the receivers of a channel in the whole cluster without sending a message, for PUBLISH in transactions and scripts.
 *
 * A node keeps a copy of each peer's subscriber counts. `refresh` asks the peers for their changes since the last refresh, so one
 * round trip serves any number of channels, and a cluster that never publishes this way sends nothing.
 *
 * Failure model: the last known counts are used for a peer that is slow to answer, and a disconnected peer is not counted.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import type { ReplicaId } from '../../../../base/ids.ts'
import type { Clock } from '../../../../env/clock.ts'
import {
  type Message,
  type Receivers,
  SUBSCRIPTION_KINDS,
  type SubscriptionKind,
  type Subscriptions,
} from '../../../../redis/subscriptions.ts'
import { matchesGlob } from '../../../../state/keys/keyspace/glob.ts'
import type { ErrorReply, Reply } from '../../../../state/keys/reply.ts'
import { asList, asNumber, asText, type GatewayPeers } from '../gateway-peers.ts'
import { asKind } from './message-bus.ts'

/** The timeout of a refresh. It is short, because a script that waits for a refresh blocks the writes of its group. */
const WAIT_MS_MAX = 250
/** The number of subscription changes kept for incremental refreshes. A peer that is further behind receives all counts. */
const CHANGES_KEPT = 4_096

type Change = readonly [SubscriptionKind, ByteString]
/** `epoch` identifies the peer's process, and `version` is the number of its changes. */
type Copy = { readonly epoch: string; version: number } & Record<SubscriptionKind, Map<ByteString, number>>

export class ReceiverCounts implements Receivers {
  readonly #clock: Clock
  readonly #peers: GatewayPeers
  readonly #subscriptions: Subscriptions
  readonly #epoch: string
  readonly #changes: Change[] = []
  #version = 0
  readonly #copies = new Map<ReplicaId, Copy>()
  /** Peers that have not answered since they missed the deadline. A refresh does not wait for them. */
  readonly #slow = new Set<ReplicaId>()
  #nextRefresh: Promise<void> | null = null

  constructor(clock: Clock, peers: GatewayPeers, subscriptions: Subscriptions) {
    this.#clock = clock
    this.#peers = peers
    this.#subscriptions = subscriptions
    this.#epoch = `${clock.wallMs()} ${clock.monotonicMs()}`
    subscriptions.onChange = (kind, name) => {
      this.#version += 1
      if (this.#changes.push([kind, name]) === 2 * CHANGES_KEPT) this.#changes.splice(0, CHANGES_KEPT)
    }
    peers.handle('subscribers', ([epoch, version]) => this.#changesSince(asText(epoch), asNumber(version)))
  }

  refresh(): Promise<void> | null {
    if (this.#peers.others().length === 0) return null
    this.#nextRefresh ??= new Promise((resolve) =>
      this.#clock.endOfTurn(() => {
        this.#nextRefresh = null
        this.#askPeers(resolve)
      }),
    )
    return this.#nextRefresh
  }

  count(message: Message): number | ErrorReply {
    const refusal = this.#subscriptions.refusalOf(message)
    if (refusal !== null) return refusal
    const { channel, isSharded } = message
    let count = this.#subscriptions.receivers(channel, isSharded)
    for (const peer of this.#peers.others()) {
      const copy = this.#copies.get(peer)
      count += copy?.[isSharded ? 'shard' : 'channel'].get(channel) ?? 0
      if (isSharded) continue
      for (const [pattern, subscribers] of copy?.pattern ?? [])
        if (matchesGlob(pattern, channel)) count += subscribers
    }
    return count
  }

  #askPeers(onDone: () => void): void {
    const others = this.#peers.others()
    for (const peer of this.#copies.keys()) if (!others.includes(peer)) this.#copies.delete(peer)
    const awaited = new Set(others.filter((peer) => !this.#slow.has(peer)))
    const deadline = this.#clock.setTimer(WAIT_MS_MAX, () => {
      for (const peer of awaited) this.#slow.add(peer)
      onDone()
    })
    const finishIfAnswered = (): void => {
      if (awaited.size > 0) return
      deadline.cancel()
      onDone()
    }
    for (const peer of others) {
      const { epoch = '', version = 0 } = this.#copies.get(peer) ?? {}
      void this.#peers.call(peer, 'subscribers', [epoch, version]).then((response) => {
        if (response !== undefined) this.#update(peer, asList(response))
        awaited.delete(peer)
        finishIfAnswered()
      })
    }
    finishIfAnswered()
  }

  #changesSince(epoch: string, version: number): Reply {
    const subscriptions = this.#subscriptions
    const from = this.#changes.length - (this.#version - version)
    const isWhole = epoch !== this.#epoch || from < 0
    const changes = isWhole
      ? SUBSCRIPTION_KINDS.flatMap((kind) => subscriptions.names(kind).map((name): Change => [kind, name]))
      : this.#changes.slice(from)
    const counts = changes.map(([kind, name]) => [kind, name, subscriptions.count(kind, name)])
    return [this.#epoch, this.#version, Number(isWhole), counts]
  }

  #update(peer: ReplicaId, response: readonly Reply[]): void {
    const [epoch, version, isWhole] = [asText(response[0]), asNumber(response[1]), response[2] === 1]
    this.#slow.delete(peer)
    const known = this.#copies.get(peer)
    // Ignore a response that is older than the stored copy, which can happen because refreshes overlap.
    if (known?.epoch === epoch ? version <= known.version : !isWhole) return
    const copy: Copy =
      known === undefined || isWhole
        ? { epoch, version, channel: new Map(), pattern: new Map(), shard: new Map() }
        : known
    copy.version = version
    for (const [kind, name, count] of asList(response[3]).map(asList)) {
      if (count === 0) copy[asKind(kind)].delete(asText(name))
      else copy[asKind(kind)].set(asText(name), asNumber(count))
    }
    this.#copies.set(peer, copy)
  }
}
