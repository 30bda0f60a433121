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
  /** Delays each packet by its own size. Packets do not wait for each other, so this does not limit the throughput. */
  readonly bytesPerMs: number
  /** The throughput that all connections over this link share. Packets queue for it in the order in which they were sent. */
  readonly bandwidthBytesPerMs: number
  /** The TCP window size, which models the combined kernel buffers of both hosts for one direction. */
  readonly windowBytes: number
  /** The probability that a packet arrives with one bit flipped. */
  readonly corruptProbability: number
  /** A larger packet never arrives, nor does the rest of its connection's data, as on a path with a wrong MTU. */
  readonly dropsAboveBytes: number
  /** New connections over this link are refused. */
  readonly refusesConnections: boolean
}

export const DEFAULT_CONDITIONS: LinkConditions = {
  minLatencyMs: 0.05,
  maxLatencyMs: 0.5,
  tailProbability: 0.01,
  tailLatencyMs: 20,
  bytesPerMs: 1_000_000,
  bandwidthBytesPerMs: Number.POSITIVE_INFINITY,
  windowBytes: 256 * 1024,
  corruptProbability: 0,
  dropsAboveBytes: Number.POSITIVE_INFINITY,
  refusesConnections: false,
}

/** Senders retransmit within this time after a link is unblocked. */
const MAX_RETRANSMIT_MS = 200
/** A packet occupies a link of limited bandwidth for at most this long, so a large write arrives gradually. */
const PACKET_MS_MAX = 10

export class Link {
  readonly from: string
  readonly to: string
  conditions: LinkConditions
  /** The payload bytes that have reached an open connection at the other end. */
  deliveredBytes = 0
  /** When the last queued packet will have left. */
  #busyUntilMs = 0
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

  get hasLimitedBandwidth(): boolean {
    return Number.isFinite(this.conditions.bandwidthBytesPerMs)
  }

  get packetBytesMax(): number {
    return Math.ceil(PACKET_MS_MAX * this.conditions.bandwidthBytesPerMs)
  }

  /** Queues a packet behind the earlier ones, and returns the time at which its last byte leaves. */
  enqueue(nowMs: number, byteCount: number): number {
    this.#busyUntilMs = Math.max(this.#busyUntilMs, nowMs) + byteCount / this.conditions.bandwidthBytesPerMs
    return this.#busyUntilMs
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
