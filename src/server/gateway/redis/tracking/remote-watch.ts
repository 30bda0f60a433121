/** Follows the changed keys of a group through another node's journal (change-journal.ts). */
import type { ReplicaId } from '../../../../base/ids.ts'
import type { Clock, Timer } from '../../../../env/clock.ts'
import type { GatewayPeers } from '../gateway-peers.ts'
import { type Cursor, decodeChanges } from './change-journal.ts'
import type { OnChanges } from './replica-watch.ts'

const RETRY_MS = 200

export type RemoteWatchOptions = {
  readonly clock: Clock
  readonly peers: GatewayPeers
  readonly peer: ReplicaId
  readonly group: number
  readonly onChanges: OnChanges
}

export class RemoteWatch {
  /** Every change that was committed before this time has been reported. */
  confirmedMs = Number.NEGATIVE_INFINITY
  servedSlots: number | null = null
  readonly #options: RemoteWatchOptions
  /** No journal has this epoch, so the first response invalidates whatever clients read before it. */
  #cursor: Cursor = { epoch: '', next: 0 }
  #retry: Timer | null = null
  #isStopped = false

  constructor(options: RemoteWatchOptions) {
    this.#options = options
    this.#poll()
  }

  stop(): void {
    this.#isStopped = true
    this.#retry?.cancel()
  }

  #poll(): void {
    const { clock, peers, peer, group, onChanges } = this.#options
    const sentMs = clock.monotonicMs()
    void peers.call(peer, 'changes', [group, this.#cursor.epoch, this.#cursor.next]).then((reply) => {
      if (this.#isStopped) return
      if (reply === undefined || reply === null) {
        this.#retry = clock.setTimer(RETRY_MS, () => this.#poll())
        return
      }
      const { cursor, keys, ageMs, servedSlots } = decodeChanges(reply)
      this.#cursor = cursor
      this.servedSlots = servedSlots
      if (ageMs !== null) this.confirmedMs = Math.max(this.confirmedMs, sentMs - ageMs)
      this.#poll()
      onChanges(keys ?? 'gap')
    })
  }
}
