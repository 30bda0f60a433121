/**
 * Paces the loading of shards. Each load holds an engine snapshot and a page of records, so a restart with thousands of shards
 * must not start all of them at once.
 */
import type { Clock } from '../../../env/clock.ts'
import { Latches } from '../../../env/latches.ts'

const CONCURRENT_LOADS_MAX = 16
/** After this time a load no longer counts as running, so that large shards and stalled engines do not block the others. */
const SLOT_MS = 1_000

/** Must not reject. */
type Load = () => Promise<void>

export class LoadQueue {
  /** By group. The size of a page is unknown until it is read, so only one page of a group is without a memory lease. */
  readonly pageReads: Latches = new Latches()
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #queued = new Map<object, Load>()
  readonly #running = new Set<{ readonly untilMs: number }>()

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  /** Replaces the owner's queued load, if it has one. */
  add(owner: object, load: Load): void {
    this.#queued.set(owner, load)
    this.poll()
  }

  cancel(owner: object): void {
    this.#queued.delete(owner)
  }

  /** Starts the owner's queued load regardless of the limit. */
  start(owner: object): void {
    const load = this.#queued.get(owner)
    if (load === undefined) return
    this.#queued.delete(owner)
    const slot = { untilMs: this.#clock.monotonicMs() + SLOT_MS }
    this.#running.add(slot)
    void load().then(() => {
      this.#running.delete(slot)
      this.poll()
    })
  }

  /** Call periodically. */
  poll(): void {
    const nowMs = this.#clock.monotonicMs()
    for (const slot of this.#running) if (slot.untilMs <= nowMs) this.#running.delete(slot)
    for (const owner of this.#queued.keys()) {
      if (this.#running.size >= CONCURRENT_LOADS_MAX) return
      this.start(owner)
    }
  }
}
