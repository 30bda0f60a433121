/**
 * One direction between two simulated hosts, with its latency and faults.
 *
 * TCP hides packet loss, reordering and duplication from the reader, who sees only delay. A blocked link
 * therefore loses no data of an open connection: the bytes stall, and arrive after the link is unblocked and
 * the sender retransmits.
 */
import assert from 'node:assert/strict'
import type { Random } from '../../src/env/random.ts'

export type LinkConditions = {
  readonly minLatencyMs: number
  readonly maxLatencyMs: number
  /** The probability that a packet takes up to `tailLatencyMs` instead. */
  readonly tailProbability: number
  readonly tailLatencyMs: number
  readonly bytesPerMs: number
  /** The probability that a packet arrives with one bit flipped. */
  readonly corruptProbability: number
  /** New connections over this link are refused. */
  readonly refusesConnections: boolean
}

export const DEFAULT_CONDITIONS: LinkConditions = {
  minLatencyMs: 0.05,
  maxLatencyMs: 0.5,
  tailProbability: 0.01,
  tailLatencyMs: 20,
  bytesPerMs: 1_000_000,
  corruptProbability: 0,
  refusesConnections: false,
}

/** Senders retransmit within this time after a link is unblocked. */
const MAX_RETRANSMIT_MS = 200

export class Link {
  readonly from: string
  readonly to: string
  conditions: LinkConditions
  #isBlocked = false
  /** Callbacks to run once each, in order, when the link is unblocked. */
  #stalled: (() => void)[] = []

  constructor(from: string, to: string, conditions: LinkConditions) {
    this.from = from
    this.to = to
    this.conditions = conditions
  }

  get isBlocked(): boolean {
    return this.#isBlocked
  }

  block(): void {
    this.#isBlocked = true
  }

  unblock(): void {
    this.#isBlocked = false
    for (const resume of this.#stalled.splice(0)) resume()
  }

  whenUnblocked(resume: () => void): void {
    assert(this.#isBlocked)
    this.#stalled.push(resume)
  }

  latencyMs(random: Random, byteCount: number): number {
    const { minLatencyMs, maxLatencyMs, tailProbability, tailLatencyMs, bytesPerMs } = this.conditions
    assert(minLatencyMs >= 0 && maxLatencyMs >= minLatencyMs && bytesPerMs > 0)
    const isTail = tailProbability > 0 && random.next() < tailProbability
    const spread = isTail ? tailLatencyMs : maxLatencyMs - minLatencyMs
    return minLatencyMs + random.next() * spread + byteCount / bytesPerMs
  }

  retransmitMs(random: Random): number {
    return this.conditions.minLatencyMs + random.next() * MAX_RETRANSMIT_MS
  }
}
