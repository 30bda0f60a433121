/** Publishes Sentinel's events to this node's subscribers. It polls the cluster view only while there are subscribers. */
import type { Clock, Timer } from '../../../env/clock.ts'
import { type SentinelView, sentinelEvents } from '../../../redis/sentinel-view.ts'
import type { Subscriptions } from '../../../redis/subscriptions.ts'

const POLL_MS = 200

export class SentinelAnnouncer {
  readonly #clock: Clock
  readonly #subscriptions: Subscriptions
  readonly #view: () => SentinelView | null
  #timer: Timer | null = null

  constructor(clock: Clock, subscriptions: Subscriptions, view: () => SentinelView | null) {
    this.#clock = clock
    this.#subscriptions = subscriptions
    this.#view = view
  }

  /** Call after each subscription. */
  start(): void {
    if (this.#timer !== null) return
    const view = this.#view()
    this.#poll(view, view)
  }

  stop(): void {
    this.#timer?.cancel()
  }

  #poll(announced: SentinelView | null, previous: SentinelView | null): void {
    this.#timer = this.#clock.setTimer(POLL_MS, () => {
      this.#timer = null
      if (this.#subscriptions.isEmpty) return
      const view = this.#view()
      // Announce a new master only if two polls in a row agree. During an election a node reports itself as the master, which
      // would make clients reconnect needlessly.
      const isStable = view !== null && view.master.id === previous?.master.id
      this.#poll(isStable ? view : announced, view)
      if (isStable && announced !== null)
        for (const event of sentinelEvents(announced, view)) this.#subscriptions.announce(event)
    })
  }
}
