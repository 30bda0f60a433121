/**
 * Client-side caching on one node: which clients may have cached which keys, and the invalidations that they are sent.
 * Keys are tracked by name in all databases, as in Redis. See docs/internals/design/client-tracking.md.
 *
 * Memory is bounded: beyond its limits the table invalidates and forgets the oldest keys.
 */

import type { ByteString } from '../../base/bytes.ts'
import type { Principal } from '../../state/auth/access.ts'
import { encodePush } from '../resp/resp-encoder.ts'
import type { Subscriber } from '../subscriptions.ts'
import { OwnWrites } from './own-writes.ts'

const TRACKING_BYTES_MAX = 128 * 1024 * 1024
/** The estimated memory for tracking one key for one client, excluding the key's bytes. */
const ITEM_BYTES = 256
/**
 * Eviction shrinks the table to this fraction of its limit. It frees a batch at a time, because finding the oldest entry of
 * a Map is slow after many deletions.
 */
const EVICTION_TARGET = 15 / 16
const MESSAGE_KEYS_MAX = 1_024
const INVALIDATION_CHANNEL = '__redis__:invalidate'

export type TrackingSession = Subscriber & {
  readonly id: number
  readonly principal: Principal | null
  tracker: Tracker | null
}

export type TrackingMode = 'default' | 'optin' | 'optout' | 'bcast'

export type TrackingOptions = {
  readonly mode: TrackingMode
  readonly isNoLoop: boolean
  /** The connection that receives the invalidations. Null: the tracking connection itself. */
  readonly redirect: TrackingSession | null
  /** Only in `bcast` mode. No prefix is a prefix of another. */
  readonly prefixes: readonly ByteString[]
}

export type Tracker = {
  readonly session: TrackingSession
  options: TrackingOptions
  /** CLIENT CACHING applies to the next command or transaction. */
  hasCachingOverride: boolean
  isRedirectBroken: boolean
  readonly keys: Set<ByteString>
}

export type TrackingTableOptions = {
  /** `tracking-table-max-keys`; 0 leaves only the byte limit. */
  readonly keysMax: () => number
  /** Whether a broadcast may reveal the key's name to the client. */
  readonly maySee: (session: TrackingSession, key: ByteString) => boolean
  /** Called when the first client starts tracking, and when the last one stops. */
  readonly onActive: (isActive: boolean) => void
}

export class TrackingTable {
  readonly ownWrites = new OwnWrites<Tracker>()
  readonly #options: TrackingTableOptions
  readonly #trackers = new Set<Tracker>()
  /** Oldest first. */
  readonly #byKey = new Map<ByteString, Set<Tracker>>()
  readonly #byPrefix = new Map<ByteString, Set<Tracker>>()
  readonly #closed = new WeakSet<TrackingSession>()
  #items = 0
  #bytes = 0

  constructor(options: TrackingTableOptions) {
    this.#options = options
  }

  get totals(): Readonly<Record<'clients' | 'keys' | 'items' | 'prefixes', number>> {
    const [clients, keys, prefixes] = [this.#trackers.size, this.#byKey.size, this.#byPrefix.size]
    return { clients, keys, items: this.#items, prefixes }
  }

  /** Starts tracking, or changes its options. The new prefixes must include the old ones. */
  enable(session: TrackingSession, options: TrackingOptions): Tracker {
    const tracker = session.tracker ?? {
      session,
      options,
      hasCachingOverride: false,
      isRedirectBroken: false,
      keys: new Set<ByteString>(),
    }
    tracker.options = options
    tracker.hasCachingOverride = false
    tracker.isRedirectBroken = false
    for (const prefix of options.prefixes) addTo(this.#byPrefix, prefix, tracker)
    if (this.#trackers.size === 0) this.#options.onActive(true)
    this.#trackers.add(tracker)
    session.tracker = tracker
    return tracker
  }

  disable(session: TrackingSession): void {
    const { tracker } = session
    if (tracker === null) return
    session.tracker = null
    for (const key of tracker.keys) this.#forget(tracker, key)
    for (const prefix of tracker.options.prefixes) removeFrom(this.#byPrefix, prefix, tracker)
    this.#trackers.delete(tracker)
    if (this.#trackers.size > 0) return
    this.ownWrites.clear()
    this.#options.onActive(false)
  }

  /** Call for every closed connection, because another one may redirect to it. */
  closed(session: TrackingSession): void {
    this.#closed.add(session)
  }

  /** Call before the read executes, so that no change between its execution and its reply is missed. */
  remember(tracker: Tracker, keys: readonly ByteString[]): void {
    for (const key of keys) {
      if (tracker.keys.has(key)) continue
      tracker.keys.add(key)
      addTo(this.#byKey, key, tracker)
      this.#items += 1
      this.#bytes += key.length + ITEM_BYTES
    }
    if (!this.#exceeds(1)) return
    for (const [key, trackers] of this.#byKey) {
      if (!this.#exceeds(EVICTION_TARGET)) break
      for (const each of trackers) this.invalidateFor(each, key)
    }
  }

  /** Reports committed changes, one element per change of a key. */
  invalidate(keys: readonly ByteString[]): void {
    const broadcasts = new Map<Tracker, Set<ByteString>>()
    for (const key of keys) {
      const authors = this.ownWrites.takeAuthors(key)
      for (const tracker of this.#byKey.get(key) ?? [])
        if (!authors.includes(tracker)) this.invalidateFor(tracker, key)
      for (const [prefix, trackers] of this.#byPrefix) {
        if (!key.startsWith(prefix)) continue
        for (const tracker of trackers)
          if (!authors.includes(tracker) && this.#options.maySee(tracker.session, key))
            addTo(broadcasts, tracker, key)
      }
    }
    for (const [tracker, changed] of broadcasts) this.#send(tracker, [...changed])
  }

  /** Invalidates the key for one client, if that client may have cached it. */
  invalidateFor(tracker: Tracker, key: ByteString): void {
    if (tracker.keys.has(key)) this.#forget(tracker, key)
    else if (!tracker.options.prefixes.some((prefix) => key.startsWith(prefix))) return
    this.#send(tracker, [key])
  }

  /**
   * Invalidates all tracked keys. For a `flush`, clients are sent a null message, as in Redis. After a `gap`, in which
   * changes may have been missed, they are sent all their keys instead, because node-redis keeps the value of a read that is
   * in flight when a null message arrives.
   */
  invalidateAll(cause: 'flush' | 'gap'): void {
    this.ownWrites.clear()
    this.#byKey.clear()
    this.#items = 0
    this.#bytes = 0
    // Empty the table before sending the first invalidation, because a push can close a connection.
    const cached = [...this.#trackers].map((tracker) => ({ tracker, keys: [...tracker.keys] }))
    for (const { tracker } of cached) tracker.keys.clear()
    for (const { tracker, keys } of cached) {
      if (cause === 'flush' || tracker.options.mode === 'bcast') this.clearCacheOf(tracker)
      else
        for (let at = 0; at < keys.length; at += MESSAGE_KEYS_MAX)
          this.#send(tracker, keys.slice(at, at + MESSAGE_KEYS_MAX))
    }
  }

  clearCacheOf(tracker: Tracker): void {
    this.#send(tracker, null)
  }

  #exceeds(share: number): boolean {
    const keysMax = this.#options.keysMax()
    return (
      this.#bytes > TRACKING_BYTES_MAX * share ||
      (keysMax > 0 && this.#byKey.size > Math.ceil(keysMax * share))
    )
  }

  #forget(tracker: Tracker, key: ByteString): void {
    tracker.keys.delete(key)
    removeFrom(this.#byKey, key, tracker)
    this.#items -= 1
    this.#bytes -= key.length + ITEM_BYTES
  }

  /** A push follows the connection's pending replies, so it never overtakes the read that it invalidates. */
  #send(tracker: Tracker, keys: readonly ByteString[] | null): void {
    const { session, options } = tracker
    const target = options.redirect ?? session
    if (this.#closed.has(target)) {
      tracker.isRedirectBroken = true
      if (session.protocol === 3) session.push(encodePush(['tracking-redir-broken', target.id], 3))
    } else if (target.protocol === 3) target.push(encodePush(['invalidate', keys], 3))
    else if (options.redirect !== null && target.subscribed !== null)
      target.push(encodePush(['message', INVALIDATION_CHANNEL, keys], 2))
  }
}

function addTo<Key, Value>(map: Map<Key, Set<Value>>, key: Key, value: Value): void {
  const values = map.get(key)
  if (values === undefined) map.set(key, new Set([value]))
  else values.add(value)
}

function removeFrom<Key, Value>(map: Map<Key, Set<Value>>, key: Key, value: Value): void {
  const values = map.get(key)
  if (values?.delete(value) === true && values.size === 0) map.delete(key)
}
