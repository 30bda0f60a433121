/** Maintains one outgoing connection to one peer. Reconnects with exponential backoff, and drops messages that it cannot send. */
import { backoff } from '../../base/backoff.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import type { ReplicaId } from '../../base/ids.ts'
import { type DurationSummary, RecentDurations } from '../../base/recent-durations.ts'
import type { Timer } from '../../env/clock.ts'
import type { Keepalive } from '../../env/keepalive.ts'
import type { Logger } from '../../env/logger.ts'
import type { Address, Network } from '../../env/network.ts'
import type { Random } from '../../env/random.ts'
import type { ClusterClock } from './cluster-clock.ts'
import { FrameType, makeFrame } from './frame.ts'
import type { Hello, OnResponse, PeerConnection, PeerConnectionCallbacks } from './peer-connection.ts'
import type { PeerCredentials } from './peer-proofs.ts'
import { NoticeKind } from './request-kinds.ts'

export type TransportWorld = {
  readonly network: Network
  /** If set, peer connections use this instead of `network`. */
  readonly peerNetwork?: Network
  readonly keepalive?: Keepalive
  /** Absent: the transport neither proves a secret nor asks for one, like a release before 0.12. */
  readonly credentials?: PeerCredentials
  /** Receives the readings of the peers' clocks. */
  readonly clock: ClusterClock
  readonly random: Random
  readonly logger: Logger
}

/** The initial reconnect delay. It doubles up to the maximum, with full jitter. */
const RECONNECT_MS_MIN = 20
const RECONNECT_MS_MAX = 500
/** The ping interval. */
const PING_MS = 500
const ROUND_TRIP_SAMPLES = 16
/** The shortest interval between the extra pings of `probe`. */
const PROBE_MS = 50
/** An answer is overdue after this time plus `OVERDUE_ROUND_TRIPS` median round trips. */
const OVERDUE_MS = 150
const OVERDUE_ROUND_TRIPS = 3
/**
 * A connection is closed after this many pings without any input, including the hello. A host that lost power sends
 * nothing, and TCP alone would retry for 15 minutes.
 */
const SILENT_PINGS_MAX = 6
/** Replaces `SILENT_PINGS_MAX` while the peer sends keepalives, which show that it is alive but has not read the pings yet. */
const BUSY_PINGS_MAX = 20
/** A connection with an unanswered ping is replaced if the peer has received nothing on it for this long. */
const LOST_MS = 400
/** Above this many unsent bytes, messages are dropped and requests fail: the peer is reading too slowly. */
const BUFFERED_BYTES_MAX = 128 * 1024 * 1024
/** Bulk transfers wait while more than this many bytes are unsent. */
const BULK_BUFFERED_BYTES_MAX = 1024 * 1024
const IP_ADDRESS = /^[\d.]+$|:/
const LOOPBACK_ADDRESS = /^127\.|^::1$/

export type PeerLinkCallbacks = {
  readonly connect: (
    address: Address,
    callbacks: Pick<PeerConnectionCallbacks, 'onHello' | 'onClosed' | 'onProblem'>,
  ) => PeerConnection
  /** Asks the peer, over a new connection, how long it has received nothing from this node. Returns a cancel function. */
  readonly askSilence: (address: Address, onAnswer: (silentMs: number) => void) => () => void
  /** The IP address from which the peer opened its newest connection to this node, if one is open. */
  readonly sourceHost: () => string | undefined
  readonly onClosed: () => void
}

export type LinkStatus = {
  readonly peer: ReplicaId
  /** The address that the peer advertises. */
  readonly address: Address
  readonly isUp: boolean
  /** Why the last connection was rejected; null if nothing answered, or the peer closed it. */
  readonly rejection: string | null
}

export class PeerLink {
  readonly #peer: ReplicaId
  readonly #world: TransportWorld
  readonly #callbacks: PeerLinkCallbacks
  #address: Address
  /** The source address that was last dialed instead of `#address`. It is not dialed again until the link has been up. */
  #triedSourceHost: string | undefined
  #connection: PeerConnection | null = null
  #timer: Timer | null = null
  #failures = 0
  #rejection: string | null = null
  #pingTimer: Timer | null = null
  /** When the last ping on this connection was sent; null before the first. */
  #pingedMs: number | null = null
  #roundTrips = new RecentDurations(ROUND_TRIP_SAMPLES)
  #silentPings = 0
  #keepaliveMs = Number.NEGATIVE_INFINITY
  #chunksAtPing = 0
  #isPeerBusy = false
  #stopKeepalives: (() => void) | undefined
  #cancelCheck: (() => void) | undefined
  #isStopped = false

  constructor(peer: ReplicaId, address: Address, world: TransportWorld, callbacks: PeerLinkCallbacks) {
    this.#peer = peer
    this.#address = address
    this.#world = world
    this.#callbacks = callbacks
    this.#connect()
  }

  get isUp(): boolean {
    return this.#connection?.isUp ?? false
  }

  /** The peer has sent something within the last two ping intervals. */
  get isResponsive(): boolean {
    return this.isUp && this.#silentPings < 2
  }

  /**
   * The peer owes an answer, and has sent neither data nor a keepalive for much longer than a round trip. This is a weaker
   * suspicion than `!isResponsive`: a long request causes it too, unless its sender calls `probe`.
   */
  get isOverdue(): boolean {
    const silentMs = Math.min(this.#connection?.unansweredMs ?? 0, this.sinceKeepaliveMs)
    return (
      silentMs >= OVERDUE_MS && silentMs >= OVERDUE_MS + OVERDUE_ROUND_TRIPS * (this.roundTrip?.medianMs ?? 0)
    )
  }

  /** Sends an extra ping. A healthy peer answers it even while it works on a long request. */
  probe(): void {
    const isDue = this.#pingedMs === null || this.#world.clock.monotonicMs() - this.#pingedMs >= PROBE_MS
    if (isDue && this.#connection?.isUp === true) this.#sendPing(this.#connection)
  }

  get status(): LinkStatus {
    return { peer: this.#peer, address: this.#address, isUp: this.isUp, rejection: this.#rejection }
  }

  get hasCapacity(): boolean {
    return this.#connection !== null && this.isUp && this.#connection.bufferedBytes < BULK_BUFFERED_BYTES_MAX
  }

  get roundTrip(): DurationSummary | null {
    return this.#roundTrips.summary(this.#world.clock.monotonicMs())
  }

  /**
   * Records a round-trip time. A pong echoes the ping's time in whole milliseconds, so the exact send time is used instead
   * if it answers the last ping.
   */
  onPong(askedMs: number): void {
    if (this.#pingedMs === null) return
    const sentMs = Math.abs(this.#pingedMs - askedMs) <= 1 ? this.#pingedMs : askedMs
    this.#roundTrips.add(this.#world.clock.monotonicMs() - sentMs, sentMs)
  }

  setAddress(address: Address): void {
    if (address.host === this.#address.host && address.port === this.#address.port) return
    this.#address = address
    this.reconnect()
  }

  get connection(): PeerConnection | null {
    return this.#connection
  }

  /** Closes the connection if it leads to an earlier incarnation of the peer. */
  dropEarlier(incarnation: number): void {
    const known = this.#connection?.hello?.incarnation ?? incarnation
    if (known < incarnation) this.#connection?.abandon()
  }

  /** The time since the peer last showed that its event loop is stalled, but its process alive. */
  get sinceKeepaliveMs(): number {
    return this.#world.clock.monotonicMs() - this.#keepaliveMs
  }

  onKeepalive(): void {
    this.#keepaliveMs = this.#world.clock.monotonicMs()
    this.#isPeerBusy = true
  }

  reconnect(): void {
    this.#failures = 0
    if (this.#connection !== null) this.#connection.close()
  }

  /** Returns false if the message was dropped. */
  send(frame: Uint8Array): boolean {
    const connection = this.#connection
    if (connection === null || !connection.isUp || connection.bufferedBytes > BUFFERED_BYTES_MAX) return false
    connection.send(frame)
    return true
  }

  request(kind: number, write: (writer: ByteWriter) => void, onResponse: OnResponse): void {
    const connection = this.#connection
    const isTaken = connection !== null && connection.isUp && connection.bufferedBytes <= BUFFERED_BYTES_MAX
    if (!isTaken) this.#world.clock.endOfTurn(() => onResponse(null))
    else connection.request(kind, write, onResponse)
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#pingTimer?.cancel()
    this.#connection?.close()
  }

  /**
   * Returns the address from which the peer has connected, as an alternative to a host name that could not be reached. A replaced
   * pod keeps its name and gets a new IP address, and DNS caches return the old one for up to 30 s.
   *
   * Behind a NAT or a proxy the source address is not the peer's. It is therefore dialed only once, and the handshake checks
   * which node answers. A loopback address is that of a sidecar proxy, and would lead to this node.
   */
  #takeSourceAddress(): Address | null {
    const host = this.#callbacks.sourceHost()
    if (host === undefined || host === this.#triedSourceHost || host === this.#address.host) return null
    if (IP_ADDRESS.test(this.#address.host) || LOOPBACK_ADDRESS.test(host)) return null
    this.#triedSourceHost = host
    return { host, port: this.#address.port }
  }

  #connect(sourceAddress: Address | null = null): void {
    this.#timer = null
    let rejection: string | null = null
    this.#connection = this.#callbacks.connect(sourceAddress ?? this.#address, {
      onHello: (hello) => {
        if (hello.from !== this.#peer)
          rejection = `node ${hello.nodeId} (${hello.from === null ? 'starting' : `replica ${hello.from}`}) answers at that address`
        this.#onHello(hello)
      },
      onProblem: (problem) => {
        rejection = problem
      },
      onClosed: (wasUp) => {
        if (sourceAddress === null) this.#rejection = rejection
        this.#onClosed(wasUp)
      },
    })
    this.#silentPings = 0
    this.#chunksAtPing = 0
    this.#schedulePing()
  }

  #schedulePing(): void {
    this.#pingTimer = this.#world.clock.setTimer(PING_MS, () => this.#ping())
  }

  #ping(): void {
    const connection = this.#connection
    if (connection === null || this.#isStopped) return
    this.#silentPings = connection.receivedChunks === this.#chunksAtPing ? this.#silentPings + 1 : 0
    this.#chunksAtPing = connection.receivedChunks
    const silentPingsMax = this.#isPeerBusy ? BUSY_PINGS_MAX : SILENT_PINGS_MAX
    this.#isPeerBusy = false
    if (this.#silentPings > silentPingsMax) {
      connection.close()
      return
    }
    this.#cancelCheck?.()
    if (connection.isUp) {
      if (this.#silentPings > 0 && this.#pingedMs !== null) this.#closeIfLost(connection)
      this.#sendPing(connection)
    }
    this.#schedulePing()
  }

  #sendPing(connection: PeerConnection): void {
    this.#pingedMs = this.#world.clock.monotonicMs()
    connection.ping()
  }

  /**
   * A firewall or NAT that forgets a connection drops its packets, while a new connection works. An unanswered ping does not prove
   * that, because it may be queued behind other frames or the peer may be busy. In those cases the peer is still receiving data or
   * does not answer, and the connection stays open.
   */
  #closeIfLost(connection: PeerConnection): void {
    const { receivedChunks } = connection
    this.#cancelCheck = this.#callbacks.askSilence(connection.remote, (silentMs) => {
      if (silentMs < LOST_MS || connection.receivedChunks !== receivedChunks) return
      this.#world.logger.warning('a peer connection drops all data; reconnecting', { peer: this.#peer })
      connection.close()
    })
  }

  #onHello(hello: Hello): void {
    const connection = this.#connection as PeerConnection
    if (hello.from === this.#peer) {
      this.#failures = 0
      this.#triedSourceHost = undefined
      // The keepalive connection opens and closes together with this connection, because the peer treats any closed connection as
      // a hint that this node died.
      this.#stopKeepalives = this.#world.keepalive?.add({
        address: connection.remote,
        hello: connection.keepaliveGreeting(),
        message: makeFrame(FrameType.notice, (writer) => writer.u8(NoticeKind.receiving)),
      })
      return
    }
    // Log a node without a replica ID only at debug level: a joining node does not know its ID yet when its peers first learn of
    // it.
    this.#world.logger[hello.from === null ? 'debug' : 'warning']('unexpected node at a peer address', {
      address: connection.remote,
      expected: this.#peer,
      found: hello.from,
      nodeId: hello.nodeId,
    })
    connection.close()
  }

  #onClosed(wasUp: boolean): void {
    this.#connection = null
    this.#pingedMs = null
    if (wasUp) this.#roundTrips = new RecentDurations(ROUND_TRIP_SAMPLES)
    this.#stopKeepalives?.()
    this.#cancelCheck?.()
    this.#pingTimer?.cancel()
    if (this.#isStopped) return
    const ceilingMs = backoff(RECONNECT_MS_MIN, RECONNECT_MS_MAX, this.#failures)
    // The first attempt after a working connection always dials the advertised address.
    const hasFailed = !wasUp || this.#failures > 0
    this.#failures += 1
    this.#timer = this.#world.clock.setTimer(this.#world.random.next() * ceilingMs, () =>
      this.#connect(hasFailed ? this.#takeSourceAddress() : null),
    )
    if (wasUp) this.#callbacks.onClosed()
  }
}
