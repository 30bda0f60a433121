/** The channels and patterns that a node's clients subscribe to, and the delivery of messages to those clients. */
import type { ByteString } from '../base/bytes.ts'
import { matchesGlob } from '../state/keys/keyspace/glob.ts'
import { type ErrorReply, error } from '../state/keys/reply.ts'
import { encodePush, type RespVersion } from './resp/resp-encoder.ts'

export const SUBSCRIPTION_KINDS = ['channel', 'pattern', 'shard'] as const
export type SubscriptionKind = (typeof SUBSCRIPTION_KINDS)[number]

export type Message = {
  readonly channel: ByteString
  readonly payload: ByteString
  readonly isSharded: boolean
}

/** Counts the subscribers of channels across all nodes. */
export interface Receivers {
  /** Resolves when `count` includes the subscriptions made before this call. Null: it already does. */
  refresh(): Promise<void> | null
  /** The reply of PUBLISH: the number of receivers, or the reason why the message is withheld. */
  count(message: Message): number | ErrorReply
}

export type Subscriber = {
  protocol: RespVersion
  /** Null while the client has no subscription. */
  subscribed: Subscribed | null
  /** Sends encoded bytes after the pending replies. May close the connection. */
  push: (bytes: ByteString) => void
}

type Audience = readonly [head: readonly ByteString[], ReadonlySet<Subscriber>]
type Subscribed = Readonly<Record<SubscriptionKind, Set<ByteString>>> & { readonly sinceMs: number }

const SENTINEL_CHANNELS: ReadonlySet<ByteString> = new Set(['+reboot', '+sentinel', '+switch-master'])
/**
 * Matches a `+sentinel` payload of the form `type id host port`. The rueidis client adds that sentinel even though the
 * message contains no service name.
 */
const BARE_SENTINEL_EVENT = /^[^ ]* [^ ]* [^ ]* [^ ]+$/
const FORGED_EVENT = error(
  "ERR this message would redirect the cluster's Sentinel clients and was not published; use another channel",
)

/** `args` are those of PUBLISH or SPUBLISH, with the name in lower case. */
export function messageOf([name, channel = '', payload = '']: readonly ByteString[]): Message {
  return { channel, payload, isSharded: name === 'spublish' }
}

export class Subscriptions {
  readonly #byName: Readonly<Record<SubscriptionKind, Map<ByteString, Set<Subscriber>>>> = {
    channel: new Map(),
    pattern: new Map(),
    shard: new Map(),
  }
  readonly #sentinelName: string
  #subscribers = 0
  /** Called after the subscribers of a name have changed. */
  onChange: (kind: SubscriptionKind, name: ByteString) => void = () => {}

  constructor(sentinelName: string) {
    this.#sentinelName = sentinelName
  }

  get isEmpty(): boolean {
    return this.#subscribers === 0
  }

  names(kind: SubscriptionKind): readonly ByteString[] {
    return [...this.#byName[kind].keys()]
  }

  count(kind: SubscriptionKind, name: ByteString): number {
    return this.#byName[kind].get(name)?.size ?? 0
  }

  add(subscriber: Subscriber, kind: SubscriptionKind, name: ByteString, wallMs: number): void {
    if (subscriber.subscribed === null) this.#subscribers += 1
    subscriber.subscribed ??= { channel: new Set(), pattern: new Set(), shard: new Set(), sinceMs: wallMs }
    subscriber.subscribed[kind].add(name)
    const subscribers = this.#byName[kind].get(name) ?? new Set()
    this.#byName[kind].set(name, subscribers.add(subscriber))
    this.onChange(kind, name)
  }

  remove(subscriber: Subscriber, kind: SubscriptionKind, name: ByteString): void {
    const { subscribed } = subscriber
    if (subscribed?.[kind].delete(name) !== true) return
    const subscribers = this.#byName[kind].get(name) as Set<Subscriber>
    subscribers.delete(subscriber)
    if (subscribers.size === 0) this.#byName[kind].delete(name)
    this.onChange(kind, name)
    if (SUBSCRIPTION_KINDS.some((each) => subscribed[each].size > 0)) return
    subscriber.subscribed = null
    this.#subscribers -= 1
  }

  removeAll(subscriber: Subscriber): void {
    for (const kind of SUBSCRIPTION_KINDS)
      for (const name of subscriber.subscribed?.[kind] ?? []) this.remove(subscriber, kind, name)
  }

  /**
   * Returns an error for a client's message that imitates a Sentinel event of this service. Sentinel clients connect to the
   * addresses in those events, so only the node itself may publish them.
   */
  refusalOf({ channel, payload, isSharded }: Message): ErrorReply | null {
    if (isSharded || !SENTINEL_CHANNELS.has(channel)) return null
    const namesService = ` ${payload} `.includes(` ${this.#sentinelName} `)
    return namesService || (channel === '+sentinel' && BARE_SENTINEL_EVENT.test(payload))
      ? FORGED_EVENT
      : null
  }

  /** The number of deliveries that a message on this channel would cause on this node. */
  receivers(channel: ByteString, isSharded: boolean): number {
    let count = 0
    for (const [, subscribers] of this.#audiences(channel, isSharded)) count += subscribers.size
    return count
  }

  /** Returns the number of deliveries. Clients that subscribed after `latestMs` are skipped. */
  deliver(message: Message, latestMs = Number.POSITIVE_INFINITY): number {
    // Check for forged Sentinel events again, because messages from transactions were not filtered.
    if (this.refusalOf(message) !== null) return 0
    const { channel, payload, isSharded } = message
    let count = 0
    for (const [head, subscribers] of this.#audiences(channel, isSharded)) {
      const encoded: Partial<Record<RespVersion, ByteString>> = {}
      for (const subscriber of subscribers) {
        if ((subscriber.subscribed as Subscribed).sinceMs > latestMs) continue
        const bytes =
          encoded[subscriber.protocol] ?? encodePush([...head, channel, payload], subscriber.protocol)
        encoded[subscriber.protocol] = bytes
        subscriber.push(bytes)
        count += 1
      }
    }
    return count
  }

  /**
   * Delivers an event that the node itself publishes. It does not match wildcard patterns, which applications use for their
   * own channels.
   */
  announce({ channel, payload }: Message): void {
    for (const [head, subscribers] of this.#audiences(channel, false)) {
      if (/[*?]/.test(head[1] ?? '')) continue
      for (const { push, protocol } of subscribers) push(encodePush([...head, channel, payload], protocol))
    }
  }

  /** Yields each set of subscribers to the channel, with the message elements that precede the channel name. */
  *#audiences(channel: ByteString, isSharded: boolean): Iterable<Audience> {
    const direct = this.#byName[isSharded ? 'shard' : 'channel'].get(channel)
    if (direct !== undefined) yield [[isSharded ? 'smessage' : 'message'], direct]
    if (isSharded) return
    for (const [pattern, subscribers] of this.#byName.pattern)
      if (matchesGlob(pattern, channel)) yield [['pmessage', pattern], subscribers]
  }
}
