/**
 * Feeds the tracking table with the changed keys of every data group, while any client of this node tracks. Each group
 * has one source: the local replica if it is up to date, or else another node's.
 *
 * Failure model: all caches are invalidated when a source is replaced, and every second for as long as some slot has
 * no source that was recently confirmed. See docs/internals/design/client-tracking.md.
 */
import { type ReplicaId, SLOT_COUNT } from '../../../../base/ids.ts'
import type { Clock, Timer } from '../../../../env/clock.ts'
import type { GroupRecord } from '../../../../state/cluster/catalog.ts'
import type { GatewayPeers } from '../gateway-peers.ts'
import { RemoteWatch } from './remote-watch.ts'
import { type DataGroup, type OnChanges, ReplicaWatch } from './replica-watch.ts'

const CHECK_MS = 250
/** A source that has not been confirmed as up to date for this long may be missing changes. */
const LAG_MS_MAX = 2_000
const INVALIDATE_EVERY_MS = 1_000
/**
 * The minimum time on a remote source. Switching back to the local replica invalidates all caches, so it must not happen
 * often.
 */
const REMOTE_MS_MIN = 30_000

export type ChangeFeedOptions = {
  readonly clock: Clock
  readonly peers: GatewayPeers
  readonly groups: () => readonly GroupRecord[]
  /** Null unless this node has a replica that serves reads. */
  readonly localGroup: (group: number) => DataGroup | null
  readonly onChanges: OnChanges
}

type Source = {
  readonly watch: ReplicaWatch | RemoteWatch
  /** Null for the local replica. */
  readonly peer: ReplicaId | null
  readonly sinceMs: number
}

export class ChangeFeed {
  readonly #options: ChangeFeedOptions
  readonly #sources = new Map<number, Source>()
  #timer: Timer | null = null
  /** Every change that was committed before this time has been reported, or all caches were invalidated since. */
  #safeMs = 0
  #attempts = 0

  constructor(options: ChangeFeedOptions) {
    this.#options = options
  }

  start(): void {
    this.#safeMs = this.#options.clock.monotonicMs()
    // No client has cached anything yet, so the first sources need no invalidation.
    this.#updateSources()
    this.#schedule()
  }

  stop(): void {
    this.#timer?.cancel()
    for (const { watch } of this.#sources.values()) watch.stop()
    this.#sources.clear()
  }

  #schedule(): void {
    this.#timer = this.#options.clock.setTimer(CHECK_MS, () => {
      this.#schedule()
      const nowMs = this.#options.clock.monotonicMs()
      this.#safeMs = Math.max(this.#safeMs, this.#confirmedMs())
      const isLagging = nowMs - this.#safeMs > LAG_MS_MAX
      if (isLagging) this.#safeMs = nowMs - LAG_MS_MAX + INVALIDATE_EVERY_MS
      if (this.#updateSources() || isLagging) this.#options.onChanges('gap')
    })
  }

  /**
   * The time before which the changes of all slots have been reported. It counts the covered slots to detect a group that is
   * missing from a stale catalog.
   */
  #confirmedMs(): number {
    let confirmedMs = Number.POSITIVE_INFINITY
    let covered = 0
    for (const { group, slots } of this.#options.groups()) {
      const watch = this.#sources.get(group)?.watch
      const served = watch?.servedSlots ?? slots.reduce((sum, [first, last]) => sum + last - first + 1, 0)
      if (watch === undefined || served === 0) continue
      covered += served
      confirmedMs = Math.min(confirmedMs, watch.confirmedMs)
    }
    return covered === SLOT_COUNT ? confirmedMs : Number.NEGATIVE_INFINITY
  }

  /**
   * Replaces unusable sources, and returns true if changes may have been missed. A new remote source reports its own gap
   * once it is connected.
   */
  #updateSources(): boolean {
    const groups = this.#options.groups()
    let hasGap = false
    for (const [id, { watch }] of this.#sources) {
      if (groups.some(({ group }) => group === id)) continue
      watch.stop()
      this.#sources.delete(id)
      hasGap = true
    }
    for (const record of groups) {
      const old = this.#sources.get(record.group)
      const source = old !== undefined && this.#isUsable(record, old) ? old : this.#open(record, old)
      if (source === null) continue
      if (source.watch instanceof ReplicaWatch) source.watch.confirm()
      if (source === old) continue
      old?.watch.stop()
      this.#sources.set(record.group, source)
      hasGap ||= source.peer === null
    }
    return hasGap
  }

  #isUsable({ group }: GroupRecord, { watch, peer, sinceMs }: Source): boolean {
    const { clock, peers, localGroup } = this.#options
    const nowMs = clock.monotonicMs()
    if (nowMs - Math.max(sinceMs, watch.confirmedMs) > LAG_MS_MAX) return false
    const local = localGroup(group)
    if (watch instanceof ReplicaWatch) return watch.group === local
    const mayReturn = nowMs - sinceMs > REMOTE_MS_MIN && local?.readsPromptly === true && local.isRecent
    return !mayReturn && peers.isReachable(peer as ReplicaId)
  }

  /** Null if there is no replica to follow. */
  #open({ group, replicas }: GroupRecord, old: Source | undefined): Source | null {
    const { clock, peers, localGroup, onChanges } = this.#options
    const sinceMs = clock.monotonicMs()
    const local = localGroup(group)
    const others = peers.others().filter((peer) => replicas.includes(peer))
    const peer = others[this.#attempts++ % others.length]
    const hasLagged = old?.watch instanceof ReplicaWatch && old.watch.group === local
    if (peer !== undefined && (local === null || hasLagged || !local.isRecent))
      return { watch: new RemoteWatch({ clock, peers, peer, group, onChanges }), peer, sinceMs }
    return local === null ? null : { watch: new ReplicaWatch(clock, local, onChanges), peer: null, sinceMs }
  }
}
