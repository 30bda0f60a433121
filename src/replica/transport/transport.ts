/**
 * Connections to the other nodes: one persistent outgoing connection per peer, and the incoming ones.
 *
 * Delivery is best effort. A message to a disconnected or slow peer is dropped and reported (`onUnreachable`). Requests
 * fail at once or when their connection closes, so none outlives its connection. `timedRequest` adds a
 * timeout.
 */

import assert from 'node:assert/strict'
import type { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import type { GroupId, NodeId, ReplicaId } from '../../base/ids.ts'
import { isFenced, NO_FENCE, type NodeFence } from '../../base/node-fence.ts'
import { readGroupId } from '../../base/read-group-id.ts'
import type { DurationSummary } from '../../base/recent-durations.ts'
import type { Address, Connection, Listener, Network } from '../../env/network.ts'
import { type ForeignPeer, ForeignPeers } from './foreign-peers.ts'
import { FrameType, makeFrame } from './frame.ts'
import { Incarnations, type PeerProcess } from './incarnations.ts'
import type { OnResponse } from './peer-connection.ts'
import { type Hello, type LocalEnd, PeerConnection, type PeerConnectionCallbacks } from './peer-connection.ts'
import {
  ALL_FRAMES,
  CallerHandshake,
  ListenerHandshake,
  NO_FRAMES,
  type Scope,
  scopeOfRequest,
} from './peer-handshake.ts'
import type { TransportWorld } from './peer-link.ts'
import { type LinkStatus, PeerLink } from './peer-link.ts'
import { NoticeKind, RequestKind } from './request-kinds.ts'

export type TransportIdentity = {
  /** Empty until the node belongs to a cluster. */
  readonly clusterId: string
  readonly replicaId: ReplicaId | null
  readonly nodeId: NodeId
  /** The incarnation of this process, greater than that of any earlier one in the same data directory. */
  readonly incarnation: number
  /** Where peers reach this node. */
  readonly address: Address
}

export type RequestHandler = (from: ReplicaId | null, body: ByteReader, respond: Respond) => void
/** Pass null to reject the request. */
export type Respond = (write: ((writer: ByteWriter) => void) | null) => void

export type TransportCallbacks = {
  readonly onRaftMessages: (group: GroupId, from: ReplicaId, messages: readonly Uint8Array[]) => void
  readonly onNotice: (kind: number, from: ReplicaId, body: ByteReader) => void
  /** A connection to or from this peer closed after it had been up. */
  readonly onPeerClosed: (peer: ReplicaId) => void
  /** The peer has restarted. No further message of its earlier process will be delivered. */
  readonly onPeerRestarted: (peer: ReplicaId) => void
  readonly onUnreachable: (peer: ReplicaId) => void
  /** A large frame is arriving from the peer, so it is alive. Called periodically until the frame is complete. */
  readonly onReceiving: (peer: ReplicaId) => void
  readonly onAllocated?: LocalEnd['onAllocated']
  readonly onPeerAddress: (peer: ReplicaId, nodeId: NodeId, address: Address) => void
}

export class Transport {
  readonly #world: TransportWorld
  readonly #network: Network
  readonly #callbacks: TransportCallbacks
  readonly #handlers = new Map<number, RequestHandler>()
  readonly #links = new Map<ReplicaId, PeerLink>()
  readonly #incoming = new Set<PeerConnection>()
  readonly #incarnations = new Incarnations()
  readonly #localEnd: LocalEnd
  readonly #foreignPeers: ForeignPeers
  /** The temporary connections that `requestAt` has opened. */
  readonly #temporary = new Set<PeerConnection>()
  #identity: TransportIdentity
  #fence = NO_FENCE
  #listener: Listener | null = null
  #isStopped = false

  constructor(world: TransportWorld, identity: TransportIdentity, callbacks: TransportCallbacks) {
    this.#world = world
    this.#network = world.peerNetwork ?? world.network
    this.#identity = identity
    this.#callbacks = callbacks
    this.#foreignPeers = new ForeignPeers(world.clock)
    this.#localEnd = {
      hello: () => this.#hello(),
      observe: (hello) => this.#foreignPeers.observe(hello, this.#identity.clusterId),
      clock: world.clock,
      onAllocated: callbacks.onAllocated,
    }
    this.handle(RequestKind.silence, (_from, body, respond) => {
      const silentMs = this.#silentMsOf(body.varint())
      respond((writer) => writer.varint(silentMs))
    })
  }

  get foreignPeers(): readonly ForeignPeer[] {
    return this.#foreignPeers.list(this.#identity.clusterId)
  }

  /** The peer address that this node advertises. */
  get address(): Address {
    return this.#identity.address
  }

  get links(): readonly LinkStatus[] {
    return [...this.#links.values()].map((link) => link.status)
  }

  newestProcess(replicaId: ReplicaId): PeerProcess | null {
    return this.#incarnations.newest(this.#identity.clusterId, replicaId)
  }

  async listen(address: Address): Promise<Address> {
    assert(this.#listener === null)
    this.#listener = await this.#network.listen(address, (connection) => this.#accept(connection))
    return this.#listener.address
  }

  /** Call when the node learns its address or becomes a member. Reconnects the outgoing connections. */
  identify(identity: TransportIdentity): void {
    this.#identity = identity
    for (const link of this.#links.values()) link.reconnect()
  }

  /** Closes all connections of the fenced nodes, and refuses their hellos from now on. No further frame of theirs is delivered. */
  setFence(fence: NodeFence): void {
    this.#fence = fence
    for (const connection of [...this.#incoming, ...this.#temporary])
      if (isFenced(fence, connection.hello?.from ?? Number.POSITIVE_INFINITY)) connection.abandon()
    for (const [peer, link] of this.#links)
      if (isFenced(fence, peer)) link.dropEarlier(Number.POSITIVE_INFINITY)
  }

  /** Whether a peer that proved no secret is connected. */
  get hasUnproven(): boolean {
    return this.#unproven().length > 0
  }

  closeUnproven(): void {
    for (const connection of this.#unproven()) connection.abandon()
  }

  handle(kind: number, handler: RequestHandler): void {
    assert(!this.#handlers.has(kind), `two handlers for requests of kind ${kind}`)
    this.#handlers.set(kind, handler)
  }

  /** Keeps a connection to exactly these peers. */
  setPeers(peers: ReadonlyMap<ReplicaId, Address>): void {
    if (this.#isStopped) return
    for (const [peer, link] of this.#links) {
      if (peers.has(peer)) continue
      link.stop()
      this.#links.delete(peer)
      this.#world.clock.forget(peer)
    }
    for (const [peer, address] of peers) {
      if (peer === this.#identity.replicaId || isFenced(this.#fence, peer)) continue
      const link = this.#links.get(peer)
      if (link === undefined) this.#links.set(peer, this.#makeLink(peer, address))
      else link.setAddress(address)
    }
  }

  /**
   * Whether the cluster time is uncertain after a local clock jump, until the peers next report their clocks: see
   * `ClusterClock.isInDoubt`.
   */
  get isTimeUncertain(): boolean {
    return this.#world.clock.isInDoubt()
  }

  isConnected(peer: ReplicaId): boolean {
    return this.#links.get(peer)?.isUp ?? false
  }

  isResponsive(peer: ReplicaId): boolean {
    return this.#links.get(peer)?.isResponsive ?? false
  }

  /** See `PeerLink.isOverdue`. */
  isOverdue(peer: ReplicaId): boolean {
    return this.#links.get(peer)?.isOverdue ?? false
  }

  probe(peer: ReplicaId): void {
    this.#links.get(peer)?.probe()
  }

  sinceKeepaliveMs(peer: ReplicaId): number {
    return this.#links.get(peer)?.sinceKeepaliveMs ?? Number.POSITIVE_INFINITY
  }

  /** The round-trip times of recent pings on the current connection; null if there are none. */
  roundTrip(peer: ReplicaId): DurationSummary | null {
    return this.#links.get(peer)?.roundTrip ?? null
  }

  sendRaft<Message>(
    group: GroupId,
    to: ReplicaId,
    messages: readonly Message[],
    encode: (message: Message, writer: ByteWriter) => void,
  ): void {
    const link = this.#links.get(to)
    // Skip encoding for a disconnected peer: every heartbeat takes this path while it is down.
    if (link?.isUp !== true) {
      this.#callbacks.onUnreachable(to)
      return
    }
    const frame = makeFrame(FrameType.raft, (writer) => {
      writer.varint(group)
      writer.varint(messages.length)
      for (const message of messages) writer.sized(message, encode)
    })
    if (!link.send(frame)) this.#callbacks.onUnreachable(to)
  }

  /** Returns false if the notice was dropped. */
  notify(kind: number, to: ReplicaId, write: (writer: ByteWriter) => void): boolean {
    const frame = makeFrame(FrameType.notice, (writer) => {
      writer.u8(kind)
      write(writer)
    })
    return this.#links.get(to)?.send(frame) ?? false
  }

  /** False when bulk data (a snapshot) should wait because the peer reads slowly. */
  hasCapacity(to: ReplicaId): boolean {
    return this.#links.get(to)?.hasCapacity ?? false
  }

  request(kind: number, to: ReplicaId, write: (writer: ByteWriter) => void, onResponse: OnResponse): void {
    const link = this.#links.get(to)
    if (link === undefined) this.#world.clock.endOfTurn(() => onResponse(null))
    else link.request(kind, write, onResponse)
  }

  /**
   * Sends a request to an address over a temporary connection. Returns a cancel function, which closes the connection;
   * `onResponse` then gets null unless it was already called. `onProblem` first receives the reason of a failed handshake.
   */
  requestAt(
    kind: number,
    address: Address,
    write: (writer: ByteWriter) => void,
    onResponse: OnResponse,
    onProblem: (problem: string) => void = () => {},
  ): () => void {
    const writer = new ByteWriter()
    writer.u8(kind)
    write(writer)
    const request = writer.takeBytes()
    // Omit the replica ID from the hello. Otherwise the peer would treat the closing of this connection as a hint that this node
    // died.
    const anonymous = { ...this.#localEnd, hello: () => ({ ...this.#hello(), from: null }) }
    const connection: PeerConnection = this.#connect(address, anonymous, {
      scopeFor: () => scopeOfRequest(request),
      onProblem,
      onHello: () =>
        connection.request(
          kind,
          (frame) => frame.raw(request.subarray(1)),
          (body) => {
            onResponse(body)
            connection.close()
          },
        ),
      onClosed: () => this.#temporary.delete(connection),
    })
    this.#temporary.add(connection)
    connection.onNeverUp(() => onResponse(null))
    return () => connection.close()
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    for (const link of this.#links.values()) link.stop()
    this.#links.clear()
    for (const connection of [...this.#incoming, ...this.#temporary]) connection.close()
    this.#incoming.clear()
    await this.#listener?.close()
  }

  #unproven(): PeerConnection[] {
    const outgoing = [...this.#links.values()].flatMap(({ connection }) => connection ?? [])
    return [...this.#incoming, ...this.#temporary, ...outgoing].filter(({ isUnproven }) => isUnproven)
  }

  #makeLink(peer: ReplicaId, address: Address): PeerLink {
    const onClock: PeerConnectionCallbacks['onClock'] = ({ from }, reading) => {
      if (from !== peer || !this.#links.has(peer)) return
      this.#world.clock.hear(peer, reading)
      this.#links.get(peer)?.onPong(reading.askedMs)
    }
    const scopeFor = ({ from }: Hello): Scope => (from === peer ? ALL_FRAMES : NO_FRAMES)
    return new PeerLink(peer, address, this.#world, {
      connect: (to, callbacks) => this.#connect(to, this.#localEnd, { ...callbacks, onClock, scopeFor }),
      askSilence: (to, onAnswer) =>
        this.requestAt(
          RequestKind.silence,
          to,
          (writer) => writer.varint(this.#identity.replicaId ?? 0),
          (body) => body !== null && onAnswer(body.varint()),
        ),
      sourceHost: () => this.#incomingFrom(peer).at(-1)?.remote.host,
      onClosed: () => this.#callbacks.onPeerClosed(peer),
    })
  }

  /** The open connections from the peer that have passed the handshake, oldest first. */
  #incomingFrom(peer: number): PeerConnection[] {
    return [...this.#incoming].filter(({ hello }) => hello?.from === peer)
  }

  /** The time since any connection from the peer last received data. */
  #silentMsOf(peer: number): number {
    return Math.floor(Math.min(SILENT_MS_MAX, ...this.#incomingFrom(peer).map(({ silentMs }) => silentMs)))
  }

  #connect(
    address: Address,
    localEnd: LocalEnd,
    callbacks: Pick<PeerConnectionCallbacks, 'onHello' | 'onClock' | 'onClosed'> &
      Partial<Pick<PeerConnectionCallbacks, 'onProblem'>> & { readonly scopeFor: (listener: Hello) => Scope },
  ): PeerConnection {
    const { credentials } = this.#world
    const connection = this.#network.connect(address, { timeoutMs: CONNECT_TIMEOUT_MS })
    return new PeerConnection(connection, 'outgoing', localEnd, {
      ...callbacks,
      authenticate: (link) =>
        credentials === undefined ? null : new CallerHandshake(credentials, link, callbacks.scopeFor),
      admit: (hello) => this.#admit(hello),
      onHello: (hello) => {
        callbacks.onHello(hello)
        this.#learnAddress(hello)
      },
      onFrame: (type) => {
        this.#world.logger.warning('peer sent an unexpected frame on this connection', {
          type,
          address,
        })
        return false
      },
      onProblem: (problem) => {
        this.#world.logger.warning(problem, { address })
        callbacks.onProblem?.(problem)
      },
    })
  }

  #accept(connection: Connection): void {
    const helloTimer = this.#world.clock.setTimer(HELLO_TIMEOUT_MS, () => {
      if (peer.hello !== null) return
      connection.limits?.report('handshake-timeout')
      peer.close()
    })
    let loggedMs = Number.NEGATIVE_INFINITY
    const { credentials } = this.#world
    const findTicket = (ticket: string): Hello | null =>
      [...this.#incoming].find((one) => one.hasTicket(ticket))?.hello ?? null
    const peer: PeerConnection = new PeerConnection(connection, 'incoming', this.#localEnd, {
      authenticate: (link) =>
        credentials === undefined ? null : new ListenerHandshake(credentials, link, findTicket),
      admit: (hello) =>
        hello.from !== null && hello.from === this.#identity.replicaId
          ? 'the caller has the replica ID of this node'
          : this.#admit(hello),
      onHello: (hello) => {
        helloTimer.cancel()
        this.#learnAddress(hello)
      },
      onFrame: (type, body) => this.#onIncomingFrame(peer, type, body),
      onLargePart: () => {
        const nowMs = this.#world.clock.monotonicMs()
        const from = peer.hello?.from ?? null
        if (from === null || nowMs - loggedMs < RECEIVING_MS) return
        loggedMs = nowMs
        this.#callbacks.onReceiving(from)
      },
      onClosed: (wasUp) => {
        helloTimer.cancel()
        this.#incoming.delete(peer)
        const from = peer.hello?.from ?? null
        if (wasUp && from !== null && !this.#isStopped) this.#callbacks.onPeerClosed(from)
      },
      onProblem: (problem) => this.#world.logger.warning(problem, { remote: connection.remote }),
    })
    this.#incoming.add(peer)
    connection.limits?.attach({ isAuthenticated: () => peer.hello !== null })
  }

  /**
   * Reports a peer's address, but only for members of this node's cluster. A node that has not joined yet accepts hellos
   * from any cluster, and replica IDs of different clusters would be confused.
   */
  #learnAddress({ from, clusterId, nodeId, address }: Hello): void {
    const { replicaId, clusterId: ownClusterId } = this.#identity
    if (from === null || from === replicaId || clusterId !== ownClusterId) return
    this.#callbacks.onPeerAddress(from, nodeId, address)
  }

  /** Closes the connections of a peer's earlier incarnations before any frame of a later one is processed. */
  #admit({ clusterId, from, incarnation, nodeId, address }: Hello): string | null {
    if (from === null) return null
    if (isFenced(this.#fence, from)) return `node ${nodeId} (replica ${from}) was declared lost`
    const handshakeKind = this.#incarnations.meet(clusterId, { replicaId: from, incarnation, address })
    if (from === this.#identity.replicaId) return null
    if (handshakeKind === 'outdated') {
      return `node ${nodeId} (replica ${from}) sent a stale incarnation; if this persists, its data directory was restored from an older copy`
    }
    if (handshakeKind !== 'restarted') return null
    for (const peer of this.#incoming) {
      if (peer.hello?.from === from && peer.hello.incarnation < incarnation) peer.abandon()
    }
    this.#links.get(from)?.dropEarlier(incarnation)
    this.#callbacks.onPeerRestarted(from)
    return null
  }

  #onIncomingFrame(peer: PeerConnection, type: number, body: ByteReader): boolean {
    const from = peer.hello?.from ?? null
    if (type === FrameType.request) return this.#onRequest(peer, from, body)
    if (from === null) return false
    if (type === FrameType.raft) {
      const group = readGroupId(body)
      const count = body.varint()
      const messages: Uint8Array[] = []
      for (let at = 0; at < count; at++) messages.push(body.bytes())
      this.#callbacks.onRaftMessages(group, from, messages)
      return true
    }
    if (type !== FrameType.notice) return false
    const kind = body.u8()
    if (kind === NoticeKind.receiving) this.#links.get(from)?.onKeepalive()
    this.#callbacks.onNotice(kind, from, body)
    return true
  }

  #onRequest(peer: PeerConnection, from: ReplicaId | null, body: ByteReader): boolean {
    const id = body.varint()
    const handler = this.#handlers.get(body.u8())
    if (handler === undefined) peer.respond(id, null)
    else handler(from, body, (write) => peer.respond(id, write))
    return true
  }

  #hello(): Hello {
    const { replicaId: from, ...rest } = this.#identity
    return { from, ...rest }
  }
}

const CONNECT_TIMEOUT_MS = 2_000
/** The silence that is reported for a peer without a connection. */
const SILENT_MS_MAX = 60_000
/** The interval of `onReceiving`: a fraction of the shortest election timeout. */
const RECEIVING_MS = 20
/** An incoming connection is closed if it is not admitted within this time. */
const HELLO_TIMEOUT_MS = 5_000
