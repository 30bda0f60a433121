/**
 * Serves the changed keys of this node's replicas to gateways without a usable replica, by long polling. A journal
 * exists only while it is polled, and holds a bounded number of recent keys.
 *
 * Failure model: a gateway whose cursor is unknown or too old is told so, and invalidates everything.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import type { Clock, Timer } from '../../../../env/clock.ts'
import type { Reply } from '../../../../state/keys/reply.ts'
import { asList, asNumber, asText, type GatewayPeers } from '../gateway-peers.ts'
import { type DataGroup, ReplicaWatch } from './replica-watch.ts'

const JOURNAL_BYTES_MAX = 4 * 1024 * 1024
const KEY_OVERHEAD_BYTES = 48
/** How long a poll waits for a change. */
const HOLD_MS = 250
const IDLE_MS = 5_000

/** A position in a journal. `epoch` is unique, and changes whenever the journal stops being continuous. */
export type Cursor = { readonly epoch: ByteString; readonly next: number }

export type Changes = {
  readonly cursor: Cursor
  /** Null: changes before `cursor` were missed. */
  readonly keys: readonly ByteString[] | null
  /** How long ago the replica was last known to be up to date. Null: not yet. */
  readonly ageMs: number | null
  readonly servedSlots: number | null
}

export function decodeChanges(reply: Reply): Changes {
  const [epoch, next, keys, ageMs, servedSlots] = asList(reply)
  return {
    cursor: { epoch: asText(epoch), next: asNumber(next) },
    keys: keys === null ? null : asList(keys).map(asText),
    ageMs: ageMs === null ? null : asNumber(ageMs),
    servedSlots: servedSlots === null ? null : asNumber(servedSlots),
  }
}

export type ChangeJournalsOptions = {
  readonly clock: Clock
  readonly peers: GatewayPeers
  /** Null unless this node has a replica that serves reads. */
  readonly localGroup: (group: number) => DataGroup | null
  /** Unique among all processes of this node. */
  readonly newEpoch: () => ByteString
}

class Journal {
  readonly watch: ReplicaWatch
  idleTimer: Timer | null = null
  readonly #options: ChangeJournalsOptions
  readonly #waiting = new Set<() => void>()
  #epoch: ByteString
  #keys: ByteString[] = []
  /** The sequence number of `#keys[0]`. */
  #first = 0
  #bytes = 0

  constructor(options: ChangeJournalsOptions, group: DataGroup) {
    this.#options = options
    this.#epoch = options.newEpoch()
    this.watch = new ReplicaWatch(options.clock, group, (changes) =>
      this.#append(typeof changes === 'string' ? null : changes),
    )
  }

  async poll({ epoch, next }: Cursor): Promise<Reply> {
    this.watch.confirm()
    if (epoch === this.#epoch && next === this.#end) await this.#nextChange()
    const isContinuous = epoch === this.#epoch && next >= this.#first
    const { confirmedMs, servedSlots } = this.watch
    const ageMs = Math.ceil(this.#options.clock.monotonicMs() - confirmedMs)
    const keys = isContinuous ? this.#keys.slice(next - this.#first) : null
    return [this.#epoch, this.#end, keys, Number.isFinite(ageMs) ? ageMs : null, servedSlots]
  }

  get #end(): number {
    return this.#first + this.#keys.length
  }

  #nextChange(): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#waiting.delete(wake)
        timer.cancel()
        resolve()
      }
      const timer = this.#options.clock.setTimer(HOLD_MS, wake)
      this.#waiting.add(wake)
    })
  }

  #append(keys: readonly ByteString[] | null): void {
    if (keys === null) this.#epoch = this.#options.newEpoch()
    for (const key of keys ?? []) {
      this.#keys.push(key)
      this.#bytes += key.length + KEY_OVERHEAD_BYTES
    }
    if (this.#bytes > JOURNAL_BYTES_MAX) this.#trim()
    for (const wake of this.#waiting) wake()
  }

  #trim(): void {
    let dropped = 0
    while (this.#bytes > JOURNAL_BYTES_MAX / 2)
      this.#bytes -= (this.#keys[dropped++] as ByteString).length + KEY_OVERHEAD_BYTES
    this.#keys = this.#keys.slice(dropped)
    this.#first += dropped
  }
}

export class ChangeJournals {
  readonly #options: ChangeJournalsOptions
  readonly #journals = new Map<number, Journal>()
  #isStopped = false

  constructor(options: ChangeJournalsOptions) {
    this.#options = options
    options.peers.handle('changes', ([group, epoch, next]) =>
      this.#poll(asNumber(group), { epoch: asText(epoch), next: asNumber(next) }),
    )
  }

  stop(): void {
    this.#isStopped = true
    for (const id of this.#journals.keys()) this.#drop(id)
  }

  #poll(id: number, cursor: Cursor): Promise<Reply> | null {
    const group = this.#isStopped ? null : this.#options.localGroup(id)
    if (this.#journals.get(id)?.watch.group !== group) this.#drop(id)
    if (group === null) return null
    const journal = this.#journals.get(id) ?? new Journal(this.#options, group)
    this.#journals.set(id, journal)
    journal.idleTimer?.cancel()
    journal.idleTimer = this.#options.clock.setTimer(IDLE_MS, () => this.#drop(id))
    return journal.poll(cursor)
  }

  #drop(id: number): void {
    const journal = this.#journals.get(id)
    journal?.watch.stop()
    journal?.idleTimer?.cancel()
    this.#journals.delete(id)
  }
}
