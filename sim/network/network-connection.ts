/**
 * One end of a simulated TCP connection.
 *
 *   write → queued (this turn) → unsent (window full, or not open yet) → in transit → inbox (paused) → onData
 *
 * Packets in one direction arrive in order, each as one event, and are split and merged at random. A packet
 * counts against the sender's window until the receiver's handler has it and the return link is unblocked, so
 * a paused, frozen or one-way partitioned reader makes `bufferedBytes` grow.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type { ByteString } from '../../src/base/bytes.ts'
import { crc32 } from '../../src/base/checksum.ts'
import {
  type Address,
  type Connection,
  type ConnectionHandler,
  HIGH_WATER_BYTES,
  NetworkFault,
} from '../../src/env/network.ts'
import type { Random } from '../../src/env/random.ts'
import type { Gate } from '../world/clock.ts'
import { eventTag, type Scheduled, type Scheduler } from '../world/scheduler.ts'
import type { Link } from './network-link.ts'

/** How long a connection waits for the other side to close after `end`, as in the real network adapter. */
const END_TIMEOUT_MS = 10_000
/** The retransmission interval towards a host that is down. */
const RETRY_MS = 400
const CUT_PROBABILITY = 0.2
const JOIN_PROBABILITY = 0.3

const ARRIVE = eventTag('network.arrive')
const CLOSED = eventTag('network.closed')
const ACKNOWLEDGED = eventTag('network.acknowledged')
const END_TIMEOUT = eventTag('network.endTimeout')

export type Packet =
  | { readonly kind: 'open' }
  | { readonly kind: 'data'; bytes: Buffer }
  | { readonly kind: 'fin' }
  | { readonly kind: 'reset' }

export type ConnectionWorld = {
  readonly scheduler: Scheduler
  readonly random: Random
  /** The process at this end. */
  readonly gate: Gate
  readonly out: Link
  readonly back: Link
  /** Whether the peer's host is up, regardless of its processes. */
  readonly isPeerMachineUp: () => boolean
  /**
   * Called when a connecting end's first packet reaches the other host. Returns whether a listener accepted
   * it.
   */
  readonly onOpenArrived: (connection: SimConnection) => boolean
  /** Called when this end is closed and can be released. */
  readonly onGone: (connection: SimConnection) => void
}

export class SimConnection implements Connection {
  readonly remote: Address
  /** The other end; null until it has accepted the connection. */
  peer: SimConnection | null = null
  readonly #world: ConnectionWorld
  #handler: ConnectionHandler | null = null
  #state: 'connecting' | 'open' | 'closed' = 'connecting'
  /** This end no longer exists, although the other end may not know it. */
  #isVanished = false
  #isEnded = false
  #isFinSent = false
  /** The other side has stopped sending, and the handler may keep writing. */
  #isInputEnded = false
  #isFinWaiting = false
  #isPaused = false
  #isInsideData = false
  #isFlushScheduled = false
  #isAwaitingDrain = false
  #queued: (Uint8Array | ByteString)[] = []
  #queuedBytes = 0
  #unsent: Buffer[] = []
  #unsentBytes = 0
  #windowUsedBytes = 0
  #inTransit: Packet[] = []
  /** The number of packets at the head of `#inTransit` that are due but held by a blocked link. */
  #dueCount = 0
  #isStalled = false
  #isSilenced = false
  #isRetrying = false
  #lastArrivalMs = 0
  #inbox: Buffer[] = []
  #endTimeout: Scheduled | null = null

  constructor(remote: Address, world: ConnectionWorld) {
    this.remote = remote
    this.#world = world
  }

  /** Called in the event loop turn in which the program receives the connection. */
  expectHandler(): void {
    this.#world.scheduler.endOfTurn(() =>
      assert(this.#handler !== null || this.#isDead(), 'connection left without a handler'),
    )
  }

  get isConnecting(): boolean {
    return this.#state === 'connecting'
  }

  get isVanished(): boolean {
    return this.#isVanished
  }

  get bufferedBytes(): number {
    return this.#queuedBytes + this.#unsentBytes
  }

  handle(handler: ConnectionHandler): void {
    assert(this.#handler === null, 'a connection has one handler')
    this.#handler = handler
  }

  write(bytes: Uint8Array | ByteString): void {
    if (this.#isDead() || this.#isEnded || bytes.length === 0) return
    this.#queued.push(bytes)
    this.#queuedBytes += bytes.length
    if (this.#isFlushScheduled || this.#isInsideData) return
    this.#isFlushScheduled = true
    this.#world.scheduler.flushAfterTurn(() =>
      this.#world.gate.deliver(() => {
        this.#isFlushScheduled = false
        this.#flush()
      }),
    )
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    if (!this.#isPaused) return
    this.#isPaused = false
    if (this.#inbox.length === 0 && !this.#isFinWaiting) return
    this.#world.scheduler.after(0, ARRIVE, () => this.#world.gate.deliver(() => this.#drainInbox()))
  }

  end(): void {
    if (this.#isDead() || this.#isEnded) return
    this.#flush()
    this.#isEnded = true
    this.#pump()
    if (this.#state === 'closed') return
    this.resume()
    this.#endTimeout = this.#world.scheduler.after(END_TIMEOUT_MS, END_TIMEOUT, () =>
      this.#world.gate.deliver(() => this.#finish(undefined)),
    )
  }

  destroy(): void {
    if (this.#isDead()) return
    const hasUnread = this.#inbox.length > 0
    const wasOpen = this.#state === 'open'
    this.#shut(wasOpen ? (hasUnread ? 'reset' : 'fin') : null)
    this.#announceClose(undefined)
  }

  /** Completes the handshake at the connecting end. */
  open(): void {
    assert(this.#state === 'connecting')
    this.#state = 'open'
    this.#transmit({ kind: 'open' })
    this.#pump()
    this.#world.gate.deliver(() => {
      if (this.#state === 'open') this.#handler?.onOpen?.()
    })
  }

  /** The accepting end is open from the start. */
  accept(peer: SimConnection): void {
    assert(this.#state === 'connecting' && this.peer === null)
    this.peer = peer
    peer.peer = this
    this.#state = 'open'
  }

  /** Closes this end with `errno`, without notifying the other. */
  fail(errno: string): void {
    if (this.#isDead()) return
    this.#shut(null)
    this.#announceClose(this.#fault(errno))
  }

  /**
   * The process at this end has exited. Packets in flight still arrive, followed by `finalPacket` if there is
   * one.
   */
  vanish(finalPacket: 'fin' | 'reset' | null): void {
    if (this.#isVanished) return
    this.#shut(this.#state === 'open' ? finalPacket : null)
    this.#world.onGone(this)
  }

  #isDead(): boolean {
    return this.#state === 'closed' || this.#world.gate.state === 'killed'
  }

  // From now on, any packet that arrives at this end is answered with a reset.
  #shut(finalPacket: 'fin' | 'reset' | null): void {
    assert(!this.#isVanished)
    this.#drop()
    this.#state = 'closed'
    this.#endTimeout?.cancel()
    if (finalPacket !== null && !this.#isFinSent) this.#transmit({ kind: finalPacket })
    this.#isVanished = true
  }

  #fault(errno: string): NetworkFault {
    return new NetworkFault(`connection with ${this.remote.host}:${this.remote.port}`, errno)
  }

  #drop(): void {
    this.#queued = []
    this.#queuedBytes = 0
    this.#unsent = []
    this.#unsentBytes = 0
    this.#inbox = []
  }

  #announceClose(fault: NetworkFault | undefined): void {
    this.#world.scheduler.after(0, CLOSED, () =>
      this.#world.gate.deliver(() => {
        this.#world.onGone(this)
        this.#handler?.onClose(fault)
      }),
    )
  }

  #flush(): void {
    if (this.#queuedBytes === 0) return
    const joined = join(this.#queued, this.#queuedBytes)
    this.#queued = []
    this.#queuedBytes = 0
    this.#unsent.push(joined)
    this.#unsentBytes += joined.length
    this.#pump()
    if (this.#unsentBytes >= HIGH_WATER_BYTES) this.#isAwaitingDrain = true
  }

  #pump(): void {
    if (this.#state !== 'open') return
    const { random, out } = this.#world
    for (let first = this.#unsent[0]; first !== undefined; first = this.#unsent[0]) {
      const windowFreeBytes = out.conditions.windowBytes - this.#windowUsedBytes
      if (windowFreeBytes <= 0) return
      let length = Math.min(first.length, windowFreeBytes, out.packetBytesMax)
      if (length > 1 && random.next() < CUT_PROBABILITY) length = 1 + (random.u32() % (length - 1))
      if (length === first.length) this.#unsent.shift()
      else this.#unsent[0] = first.subarray(length)
      this.#unsentBytes -= length
      this.#windowUsedBytes += length
      this.#send(length === first.length ? first : first.subarray(0, length))
    }
    assert(this.#unsentBytes === 0)
    if (this.#isEnded && !this.#isFinSent) {
      this.#isFinSent = true
      this.#transmit({ kind: 'fin' })
      if (!this.#isInputEnded) return
      this.#shut(null)
      this.#announceClose(undefined)
    }
  }

  #send(bytes: Buffer): void {
    const last = this.#inTransit.at(-1)
    // Joined bytes arrive with the earlier packet, which must not let them undercut the latency of a slow link.
    const earliestMs = this.#world.scheduler.nowMs + Math.floor(this.#world.out.conditions.minLatencyMs)
    const canJoin =
      last?.kind === 'data' && this.#lastArrivalMs >= earliestMs && this.#inTransit.length > this.#dueCount
    // They would also bypass the queue of a link with limited bandwidth.
    if (canJoin && !this.#world.out.hasLimitedBandwidth && this.#world.random.next() < JOIN_PROBABILITY) {
      last.bytes = Buffer.concat([last.bytes, bytes])
    } else {
      this.#transmit({ kind: 'data', bytes })
    }
  }

  #transmit(packet: Packet): void {
    if (this.#isVanished) return
    const { scheduler, random, out } = this.#world
    const byteCount = packet.kind === 'data' ? packet.bytes.length : 0
    const leftMs = out.enqueue(scheduler.nowMs, byteCount)
    const arrivalMs = Math.max(this.#lastArrivalMs, leftMs + out.latencyMs(random, byteCount))
    this.#lastArrivalMs = arrivalMs
    this.#inTransit.push(packet)
    scheduler.after(arrivalMs - scheduler.nowMs, ARRIVE, () => {
      this.#dueCount++
      this.#arrive()
    })
  }

  /** Drops every further packet in both directions, without notifying either end. */
  silence(): void {
    this.#isSilenced = true
    if (this.peer !== null) this.peer.#isSilenced = true
  }

  #arrive(): void {
    const { scheduler, random, out } = this.#world
    if (this.#isStalled || this.#isSilenced) return
    if (out.isBlocked) {
      this.#isStalled = true
      out.whenUnblocked(() =>
        scheduler.after(out.retransmitMs(random), ARRIVE, () => {
          this.#isStalled = false
          this.#arrive()
        }),
      )
      return
    }
    while (this.#dueCount > 0) {
      this.#dueCount--
      const packet = this.#inTransit.shift()
      assert(packet !== undefined)
      this.#isSilenced ||= packet.kind === 'data' && packet.bytes.length > out.conditions.dropsAboveBytes
      if (this.#isSilenced) return
      this.#deliverPacket(packet)
    }
  }

  #deliverPacket(packet: Packet): void {
    const { scheduler, random, out } = this.#world
    scheduler.trace(packet.kind === 'data' ? crc32(packet.bytes) : packet.kind.charCodeAt(0))
    if (packet.kind === 'open') {
      if (!this.#world.onOpenArrived(this)) this.#answerReset(packet)
      return
    }
    if (packet.kind === 'data' && random.next() < out.conditions.corruptProbability)
      packet.bytes = withFlippedBit(packet.bytes, random)
    const { peer } = this
    if (peer === null) return
    if (peer.isVanished) return this.#answerReset(packet)
    if (packet.kind === 'data') out.deliveredBytes += packet.bytes.length
    peer.#world.gate.deliver(() => peer.#receive(packet))
  }

  // A live host answers packets for an unknown connection with a reset. A host that is down stays silent
  // until it is back and the sender retransmits.
  #answerReset(packet: Packet): void {
    const { scheduler, random, back, gate } = this.#world
    if (packet.kind === 'reset' || this.#state === 'closed') return
    if (!this.#world.isPeerMachineUp()) {
      if (this.#isRetrying) return
      this.#isRetrying = true
      scheduler.after(RETRY_MS, ARRIVE, () => {
        this.#isRetrying = false
        this.#answerReset(packet)
      })
      return
    }
    const answer = (): void => {
      scheduler.after(back.latencyMs(random, 0), ARRIVE, () => {
        if (back.isBlocked) return back.whenUnblocked(answer)
        gate.deliver(() => this.fail('ECONNRESET'))
      })
    }
    answer()
  }

  #receive(packet: Packet): void {
    if (this.#state === 'closed') return
    if (packet.kind === 'reset') return this.#finish('ECONNRESET')
    if (packet.kind === 'fin') return this.#receiveFin()
    assert(packet.kind === 'data')
    if (this.#isPaused || this.#inbox.length > 0) this.#inbox.push(packet.bytes)
    else this.#take(packet.bytes)
  }

  #take(bytes: Buffer): void {
    this.#acknowledge(bytes.length)
    if (this.#isEnded) return
    this.#isInsideData = true
    try {
      this.#handler?.onData(bytes)
    } finally {
      this.#isInsideData = false
    }
    if (!this.#isDead() && !this.#isEnded) this.#flush()
  }

  #drainInbox(): void {
    while (!this.#isPaused && this.#state === 'open') {
      const bytes = this.#inbox.shift()
      if (bytes === undefined) break
      this.#take(bytes)
    }
    if (this.#isFinWaiting && this.#state === 'open') this.#receiveFin()
  }

  // Without `onEnd`, the connection closes when the other side does, and unsent data is dropped.
  #receiveFin(): void {
    this.#isFinWaiting = this.#isPaused || this.#inbox.length > 0
    if (this.#isFinWaiting) return
    if (this.#handler?.onEnd !== undefined && !this.#isEnded) {
      this.#isInputEnded = true
      this.#handler.onEnd()
      return
    }
    this.#drop()
    this.#isEnded = true
    this.#pump()
    this.#finish(undefined)
  }

  #finish(errno: string | undefined): void {
    if (this.#state === 'closed') return
    this.#shut(null)
    this.#world.onGone(this)
    this.#handler?.onClose(errno === undefined ? undefined : this.#fault(errno))
  }

  // Opens the sender's window for bytes that the receiver's handler has consumed, as soon as the return link is unblocked.
  #acknowledge(byteCount: number): void {
    const sender = this.peer
    assert(sender !== null)
    const { scheduler, random, out } = this.#world
    const open = (): void => {
      sender.#windowUsedBytes -= byteCount
      assert(sender.#windowUsedBytes >= 0)
      if (sender.#unsentBytes === 0) return
      scheduler.after(out.latencyMs(random, 0), ACKNOWLEDGED, () => sender.#continue())
    }
    if (out.isBlocked) out.whenUnblocked(open)
    else open()
  }

  // The kernel keeps sending while the process is frozen; only `onDrain` waits.
  #continue(): void {
    this.#pump()
    if (!this.#isAwaitingDrain || this.#unsentBytes * 2 >= HIGH_WATER_BYTES) return
    this.#isAwaitingDrain = false
    this.#world.gate.deliver(() => {
      if (this.#state === 'open') this.#handler?.onDrain?.()
    })
  }
}

/** Written bytes are never modified, so a single buffer is passed on without a copy. */
function join(chunks: readonly (Uint8Array | ByteString)[], byteCount: number): Buffer {
  const [only] = chunks
  if (chunks.length === 1 && Buffer.isBuffer(only)) return only
  return Buffer.concat(
    chunks.map((bytes) => (typeof bytes === 'string' ? Buffer.from(bytes, 'latin1') : bytes)),
    byteCount,
  )
}

/** Works on a copy, because the sender and other recipients share the original. */
function withFlippedBit(bytes: Buffer, random: Random): Buffer {
  const copy = Buffer.from(bytes)
  const index = random.u32() % copy.length
  copy[index] = (copy[index] ?? 0) ^ (1 << (random.u32() % 8))
  return copy
}
