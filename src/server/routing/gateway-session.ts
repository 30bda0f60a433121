/**
 * The session under which this node forwards writes, so that a write sent twice executes once
 * (docs/internals/formats/keyspace.md, "Sessions"). A new session starts after `RENEW_MS`. A write keeps its original
 * session across all retries.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import type { Clock } from '../../env/clock.ts'
import type { Random } from '../../env/random.ts'
import type { DedupTag } from '../../state/keys/command.ts'

const SESSION_ID_BYTES = 16
const RENEW_MS = 6 * 3_600_000
/** Renews a session whose start time is this far in the future. A group accepts up to an hour (state/keys/sessions/session.ts). */
const AHEAD_MS_MAX = 10 * 60_000
/**
 * The maximum number of unacknowledged writes; further writes wait. It is well below the number of replies that a session
 * retains (state/keys/sessions/session.ts).
 */
export const OPEN_SEQUENCES_MAX = 2_048

export class GatewaySession {
  readonly #clock: Clock
  readonly #random: Random
  #id: ByteString
  #startedMs: number
  #renewAtMs: number
  #lastSequence = 0
  #lowest = 1
  readonly #released = new Set<number>()

  constructor(clock: Clock, random: Random) {
    this.#clock = clock
    this.#random = random
    this.#id = drawId(random)
    this.#startedMs = clock.wallMs()
    this.#renewAtMs = clock.monotonicMs() + RENEW_MS
  }

  get hasCapacity(): boolean {
    return this.#lastSequence + 1 - this.#lowest < OPEN_SEQUENCES_MAX
  }

  open(): DedupTag {
    assert(this.hasCapacity)
    if (this.#isOld()) this.renew()
    this.#lastSequence += 1
    return {
      id: this.#id,
      startedMs: this.#startedMs,
      sequence: this.#lastSequence,
      lowestUnacknowledged: this.#lowest,
    }
  }

  /** Checks both clocks: the monotonic one may stop while the host is suspended, and the wall clock may jump. */
  #isOld(): boolean {
    const ageMs = this.#clock.wallMs() - this.#startedMs
    const isAdjusted = ageMs >= RENEW_MS || ageMs <= -AHEAD_MS_MAX
    return isAdjusted || this.#clock.monotonicMs() >= this.#renewAtMs
  }

  owns(tag: DedupTag): boolean {
    return tag.id === this.#id
  }

  /** The tag for a retry, updated with the latest acknowledgements. */
  refresh(tag: DedupTag): DedupTag {
    return tag.id === this.#id ? { ...tag, lowestUnacknowledged: Math.min(this.#lowest, tag.sequence) } : tag
  }

  /** Acknowledges a write, so that the group can drop its stored reply. */
  release(tag: DedupTag): void {
    if (tag.id !== this.#id) return
    this.#released.add(tag.sequence)
    while (this.#released.delete(this.#lowest)) this.#lowest += 1
  }

  /** Starts a new session. Open writes keep the old ID, which the group expires once it is idle. */
  renew(): void {
    this.#id = drawId(this.#random)
    this.#startedMs = this.#clock.wallMs()
    this.#renewAtMs = this.#clock.monotonicMs() + RENEW_MS
    this.#lastSequence = 0
    this.#lowest = 1
    this.#released.clear()
  }
}

function drawId(random: Random): ByteString {
  let id = ''
  while (id.length < SESSION_ID_BYTES) {
    const word = random.u32()
    id += String.fromCharCode(word & 0xff, (word >>> 8) & 0xff, (word >>> 16) & 0xff, word >>> 24)
  }
  return id
}
