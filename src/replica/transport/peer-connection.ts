/**
 * One connection to another node, in either direction: hello first, then the authentication, then frames, with requests
 * matched to their responses.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type { ByteReader } from '../../base/byte-reader.ts'
import { MalformedBytes } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import { type ByteString, bytesToUtf8, utf8ToBytes } from '../../base/bytes.ts'
import { FORMAT_VERSIONS } from '../../base/format-versions.ts'
import { isNodeId, makeReplicaId, type NodeId, type ReplicaId } from '../../base/ids.ts'
import type { Address, Connection } from '../../env/network.ts'
import type { ClockReading, ClusterClock } from './cluster-clock.ts'
import { FRAME_BYTES_MAX, FrameError, FrameSplitter, FrameType, HELLO_BYTES_MAX, makeFrame } from './frame.ts'

/** `body` is null if the request was rejected or the connection closed before the response. */
export type OnResponse = (body: ByteReader | null) => void

export const PROTOCOL_VERSION: number = FORMAT_VERSIONS.peerProtocol
/**
 * `onLargePart` is called once this much of an incomplete frame is buffered. Smaller frames do not delay the heartbeats
 * queued behind them long enough to matter.
 */
const LARGE_PART_BYTES = 256 * 1024
/** While a large frame arrives, the receiver shows that it is alive this often. */
const SILENT_MS_MAX = 1_000
/** Request IDs start at 1. */
export const NO_REQUEST = 0
/** The chunks of a frame, the frame, and its decoded contents. */
const RECEIVED_COPIES = 3
const STATUS_ANSWERED = 0
const STATUS_REFUSED = 1

export type Hello = {
  readonly clusterId: string
  readonly from: ReplicaId | null
  /** The incarnation of the sender's process: see incarnations.ts. */
  readonly incarnation: number
  readonly nodeId: NodeId
  readonly address: Address
}

/** The authentication of a connection: see peer-handshake.ts. */
export interface Handshake {
  /** Whether the peer has proved a secret. */
  readonly isProven: boolean
  readonly ticketFrame?: Uint8Array
  hasTicket?(ticket: ByteString): boolean
  onHelloSent?(): void
  onHello?(hello: Hello): void
  /** Receives every frame after the peer's `hello`. Returns false, without reading it, if the frame is not part of the handshake. */
  onFrame(type: number, body: ByteReader, hello: Hello): boolean
}

/** The connection, as its handshake uses it. */
export type HandshakeLink = {
  readonly remoteHost: string
  /** The hello that this end has sent. */
  readonly ownHello: () => Hello
  readonly send: (frame: Uint8Array) => void
  /** Accepts the peer's frames from now on, unless the callback `admit` objects. */
  readonly admit: (hello: Hello) => void
  readonly report: (problem: string) => void
  /** Reports the problem and closes the connection. */
  readonly refuse: (problem: string) => void
}

export type PeerConnectionCallbacks = {
  /** Returns null if this end does not authenticate, and so admits the peer at its hello. */
  readonly authenticate: (link: HandshakeLink) => Handshake | null
  /** Validates the hello after the authentication, and before any other frame is processed. Returning a reason closes the connection. */
  readonly admit: (hello: Hello) => string | null
  readonly onHello: (hello: Hello) => void
  /** Outgoing connections only. Called for the hello, before `onHello`, and for every pong. */
  readonly onClock?: (hello: Hello, reading: ClockReading) => void
  /** Receives every frame other than hello, ping, pong and response. Returning false closes the connection. */
  readonly onFrame: (type: number, body: ByteReader) => boolean
  /** More of a large frame has arrived. No other frame can arrive until it is complete. */
  readonly onLargePart?: () => void
  readonly onClosed: (wasUp: boolean) => void
  readonly onProblem: (problem: string) => void
}

/** The local end of a connection. */
export type LocalEnd = {
  readonly hello: () => Hello
  /** Receives every hello of the other side, including one that is then rejected. */
  readonly observe?: (hello: Hello) => void
  /** Receives the size of the buffers of each large frame that is sent or received. */
  readonly onAllocated?: ((bytes: number) => void) | undefined
  readonly clock: Pick<ClusterClock, 'ownWallMs' | 'monotonicMs'>
}

export class PeerConnection {
  readonly #connection: Connection
  readonly #localEnd: LocalEnd
  /** Monotonic time of creation. On an outgoing connection, the peer sent its hello after this. */
  readonly #beganMs: number
  readonly #callbacks: PeerConnectionCallbacks
  readonly #splitter = new FrameSplitter()
  readonly #requests = new Map<number, OnResponse>()
  #lastRequestId = 0
  readonly #handshake: Handshake | null
  #ownHello: Hello
  /** The peer's hello and clock as they arrived. Nothing may act on them until the peer is admitted. */
  #claim: { readonly hello: Hello; readonly wallMs: number } | null = null
  #hello: Hello | null = null
  #isClosed = false
  /** The peer violated the protocol, so the rest of its input is ignored. */
  #isRefused = false
  #receivedChunks = 0
  /** When this end last answered a ping, or sent a substitute for that answer. */
  #answeredMs = 0
  #receivedMs = 0
  /** When this end sent its first request or ping after the last input. */
  #askedMs: number | null = null
  #neverUp: (() => void) | null = null

  constructor(
    connection: Connection,
    direction: 'outgoing' | 'incoming',
    localEnd: LocalEnd,
    callbacks: PeerConnectionCallbacks,
  ) {
    this.#connection = connection
    this.#localEnd = localEnd
    this.#beganMs = Math.floor(localEnd.clock.monotonicMs())
    this.#callbacks = callbacks
    this.#splitter.bytesMax = HELLO_BYTES_MAX
    this.#ownHello = localEnd.hello()
    this.#handshake = callbacks.authenticate({
      get remoteHost() {
        return connection.remote.host
      },
      ownHello: () => this.#ownHello,
      send: (frame) => this.send(frame),
      admit: (hello) => this.#admit(hello),
      report: callbacks.onProblem,
      refuse: (problem) => this.#refuse(problem),
    })
    connection.handle({
      onOpen: () => {
        if (direction === 'outgoing') this.#sendHello()
      },
      onData: (chunk) => this.#onData(chunk),
      onClose: () => this.#onClose(),
    })
    if (direction === 'incoming') this.#sendHello()
  }

  /** The peer's hello, or null until the peer is admitted. */
  get hello(): Hello | null {
    return this.#hello
  }

  /** The dialed address of an outgoing connection, or the source address of an incoming one. */
  get remote(): Address {
    return this.#connection.remote
  }

  get isUp(): boolean {
    return this.#hello !== null && !this.#isClosed
  }

  /** Whether the peer was admitted without proving a secret. */
  get isUnproven(): boolean {
    return this.isUp && this.#handshake?.isProven !== true
  }

  hasTicket(ticket: ByteString): boolean {
    return this.#handshake?.hasTicket?.(ticket) === true
  }

  /** The frames that open a keepalive connection to the same peer. */
  keepaliveGreeting(): Uint8Array {
    return Buffer.concat([this.#helloFrame(), this.#handshake?.ticketFrame ?? Buffer.alloc(0)])
  }

  /** The number of chunks received. If it stops increasing despite pings, the peer is gone. */
  get receivedChunks(): number {
    return this.#receivedChunks
  }

  /** The time since the last input. Valid once the connection is up. */
  get silentMs(): number {
    return this.#localEnd.clock.monotonicMs() - this.#receivedMs
  }

  /** How long a request or ping has waited without any input. 0 if none was sent since the last input. */
  get unansweredMs(): number {
    return this.#askedMs === null ? 0 : this.#localEnd.clock.monotonicMs() - this.#askedMs
  }

  get bufferedBytes(): number {
    return this.#connection.bufferedBytes
  }

  /** Called instead of onHello when the connection closes before it was up. */
  onNeverUp(run: () => void): void {
    this.#neverUp = run
  }

  send(frame: Uint8Array): void {
    if (frame.length >= LARGE_PART_BYTES) this.#localEnd.onAllocated?.(frame.length)
    if (!this.#isClosed) this.#connection.write(frame)
  }

  request(kind: number, write: (writer: ByteWriter) => void, onResponse: OnResponse): void {
    assert(this.isUp, 'a request requires an established connection')
    this.#lastRequestId += 1
    const id = this.#lastRequestId
    this.#requests.set(id, onResponse)
    this.#askedMs ??= this.#localEnd.clock.monotonicMs()
    this.send(
      makeFrame(FrameType.request, (writer) => {
        writer.varint(id)
        writer.u8(kind)
        write(writer)
      }),
    )
  }

  /** Requests a pong, which proves liveness (see `receivedChunks`) and carries the peer's clock. */
  ping(): void {
    this.#askedMs ??= this.#localEnd.clock.monotonicMs()
    const ageMs = Math.floor(this.#localEnd.clock.monotonicMs()) - this.#beganMs
    this.send(makeFrame(FrameType.ping, (writer) => writer.varint(ageMs)))
  }

  respond(id: number, write: ((writer: ByteWriter) => void) | null): void {
    const frame = makeFrame(FrameType.response, (writer) => {
      writer.varint(id)
      writer.u8(write === null ? STATUS_REFUSED : STATUS_ANSWERED)
      if (write !== null) write(writer)
    })
    if (frame.length <= FRAME_BYTES_MAX) {
      this.send(frame)
      return
    }
    // Reject the request instead of sending an oversized frame. The peer would close the connection, which would fail all other
    // requests on it.
    this.#callbacks.onProblem(`rejected a response of ${frame.length} bytes that exceeds the frame limit`)
    this.respond(id, null)
  }

  close(): void {
    if (!this.#isClosed) this.#connection.destroy()
  }

  /** Closes the connection and ignores all further input, including buffered frames. */
  abandon(): void {
    this.#isRefused = true
    this.close()
  }

  #onData(chunk: Buffer): void {
    if (this.#isClosed || this.#isRefused) return
    this.#receivedChunks += 1
    this.#askedMs = null
    this.#receivedMs = this.#localEnd.clock.monotonicMs()
    try {
      this.#splitter.feed(chunk, (frame) => this.#onFrame(frame.type, frame.body))
      // Use the frame's full size, because on a slow link its first part can take longer than an election timeout.
      if (this.#splitter.awaitedBytes >= LARGE_PART_BYTES) this.#onLargePart()
    } catch (error) {
      if (!(error instanceof FrameError || error instanceof MalformedBytes)) throw error
      this.#refuse(`closing a peer connection: ${error.message}`)
    }
  }

  /**
   * The peer's pings are queued behind the large frame, and it closes a connection that stays silent. A frame that travels for
   * longer would never arrive, so this end sends a response to no request, which every release ignores.
   */
  #onLargePart(): void {
    this.#callbacks.onLargePart?.()
    if (this.#receivedMs - Math.max(this.#beganMs, this.#answeredMs) < SILENT_MS_MAX) return
    this.#answeredMs = this.#receivedMs
    this.respond(NO_REQUEST, null)
  }

  #onFrame(type: number, body: ByteReader): void {
    if (this.#isClosed || this.#isRefused) return
    if (type === FrameType.hello) {
      if (this.#claim === null) this.#onHelloFrame(body)
      else this.#refuse('closing a peer connection: a second hello')
      return
    }
    if (this.#claim === null) {
      this.#refuse('closing a peer connection: it did not begin with a hello')
      return
    }
    if (this.#handshake?.onFrame(type, body, this.#claim.hello) === true) return
    if (this.#hello === null) {
      this.#refuse(`closing a peer connection: node ${this.#claim.hello.nodeId} has not authenticated`)
      return
    }
    if (body.remaining >= LARGE_PART_BYTES) this.#localEnd.onAllocated?.(body.remaining * RECEIVED_COPIES)
    if (type === FrameType.ping) this.#onPingFrame(body)
    else if (type === FrameType.pong) this.#onPongFrame(this.#hello, body)
    else if (type === FrameType.response) this.#onResponseFrame(body)
    else if (!this.#callbacks.onFrame(type, body))
      this.#refuse(`closing a peer connection: unexpected frame type ${type}`)
  }

  #onHelloFrame(body: ByteReader): void {
    const hello = decodeHello(body)
    const wallMs = body.u64()
    body.expectEnd()
    this.#localEnd.observe?.(hello)
    const ours = this.#localEnd.hello()
    const isForeign = hello.clusterId !== '' && ours.clusterId !== '' && hello.clusterId !== ours.clusterId
    if (isForeign) {
      this.#isRefused = true
      this.#callbacks.onProblem(
        `closing a peer connection: node ${hello.nodeId} belongs to cluster ${hello.clusterId}, this node to ${ours.clusterId}`,
      )
      // The peer needs this end's hello to report the mismatch too, and `close` would drop it if it is still queued.
      this.#connection.end()
      return
    }
    this.#claim = { hello, wallMs }
    if (this.#handshake === null) this.#admit(hello)
    else this.#handshake.onHello?.(hello)
  }

  #admit(hello: Hello): void {
    // The connection may have closed while the handshake waited for the hash of the password.
    if (this.#isClosed || this.#isRefused || this.#claim === null) return
    const problem = this.#callbacks.admit(hello)
    if (problem !== null) {
      this.#refuse(`closing a peer connection: ${problem}`)
      return
    }
    this.#hello = hello
    this.#splitter.bytesMax = FRAME_BYTES_MAX
    this.#neverUp = null
    this.#callbacks.onClock?.(hello, { wallMs: this.#claim.wallMs, askedMs: this.#beganMs })
    this.#callbacks.onHello(hello)
  }

  #onPingFrame(body: ByteReader): void {
    const ageMs = body.varint()
    body.expectEnd()
    this.#answeredMs = this.#receivedMs
    this.send(
      makeFrame(FrameType.pong, (writer) => {
        writer.varint(ageMs)
        this.#writeClock(writer)
      }),
    )
  }

  #onPongFrame(hello: Hello, body: ByteReader): void {
    const askedMs = this.#beganMs + body.varint()
    const wallMs = body.u64()
    body.expectEnd()
    if (askedMs <= this.#localEnd.clock.monotonicMs()) this.#callbacks.onClock?.(hello, { wallMs, askedMs })
  }

  /** Writes the local wall clock time, clamped to zero because a wrong clock may show a time before 1970. */
  #writeClock(writer: ByteWriter): void {
    writer.u64(Math.max(0, this.#localEnd.clock.ownWallMs()))
  }

  #onResponseFrame(body: ByteReader): void {
    const id = body.varint()
    const status = body.u8()
    const onResponse = this.#requests.get(id)
    if (onResponse === undefined) return
    this.#requests.delete(id)
    onResponse(status === STATUS_ANSWERED ? body : null)
  }

  #onClose(): void {
    this.#isClosed = true
    const requests = [...this.#requests.values()]
    this.#requests.clear()
    for (const onResponse of requests) onResponse(null)
    this.#neverUp?.()
    this.#neverUp = null
    this.#callbacks.onClosed(this.#hello !== null)
  }

  #refuse(problem: string): void {
    this.#isRefused = true
    this.#callbacks.onProblem(problem)
    this.close()
  }

  #sendHello(): void {
    this.#ownHello = this.#localEnd.hello()
    this.send(this.#helloFrame())
    this.#handshake?.onHelloSent?.()
  }

  #helloFrame(): Uint8Array {
    const { clusterId, from, incarnation, nodeId, address } = this.#ownHello
    return makeFrame(FrameType.hello, (writer) => {
      writer.u8(PROTOCOL_VERSION)
      writer.byteString(clusterId)
      writer.varint(from ?? 0)
      writer.varint(incarnation)
      writer.byteString(nodeId)
      writer.byteString(utf8ToBytes(address.host))
      writer.u16(address.port)
      this.#writeClock(writer)
    })
  }
}

function decodeHello(body: ByteReader): Hello {
  const version = body.u8()
  if (version !== PROTOCOL_VERSION)
    throw new MalformedBytes(`peer speaks protocol version ${version}, this node ${PROTOCOL_VERSION}`)
  const clusterId = body.byteString()
  const from = body.varint()
  const incarnation = body.varint()
  const nodeId = body.byteString()
  const host = bytesToUtf8(body.byteString())
  const port = body.u16()
  if (from !== 0 && clusterId === '') throw new MalformedBytes('hello of a member without a cluster')
  if (!isNodeId(nodeId)) throw new MalformedBytes('hello with an invalid node id')
  const replica = from === 0 ? null : makeReplicaId(from)
  return { clusterId, from: replica, incarnation, nodeId, address: { host, port } }
}
