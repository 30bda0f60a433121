/**
 * Injects faults into the peer protocol above TCP: a node's frames are dropped, duplicated, reordered, or
 * replayed long after they were sent.
 *
 * TCP does none of this within a connection, but a proxy, a bug in a lower layer, or a node that returns with
 * old state can look the same to the receiver. Consensus must tolerate all of it
 * (docs/internals/formats/peer-messages.md). Handshakes and pings pass unchanged, because a connection
 * without them would simply be closed.
 *
 * A bounded history of sent frames survives process restarts, so that frames of an earlier incarnation can be
 * replayed.
 */
import { Buffer } from 'node:buffer'
import type { ByteString } from '../../src/base/bytes.ts'
import type { Connection, Network } from '../../src/env/network.ts'
import { FrameType } from '../../src/replica/transport/frame.ts'
import { NO_REQUEST } from '../../src/replica/transport/peer-connection.ts'
import type { SimRandom } from '../world/random.ts'
import { eventTag, type Scheduler } from '../world/scheduler.ts'
import { TappedConnection } from './tapped-connection.ts'

/** Each value is the probability of that fault per frame. */
export type FrameFaults = {
  readonly drop: number
  readonly duplicate: number
  readonly overtake: number
  readonly replay: number
}

/** The frames that one connection sent to a peer, starting with its hello. */
export type Recording = {
  readonly host: string
  readonly port: number
  readonly frames: Buffer[]
  bytes: number
}

/** How many consecutive ports, from the first peer port on, carry the peer protocol. */
export const PEER_PORTS = 16

const HELD = eventTag('frames.held')
const HELD_MS_MAX = 50
const TYPE_OFFSET = 12
const RECORDINGS_MAX = 8
const RECORDING_BYTES_MAX = 128 * 1024
const FRAMES_REMEMBERED = 256
const REMEMBERED_FRAME_BYTES_MAX = 64 * 1024
const TOUCHED: ReadonlySet<number> = new Set([
  FrameType.raft,
  FrameType.notice,
  FrameType.request,
  FrameType.response,
])
/** The frame types that may be replayed. They have no response, so they may arrive on any connection at any time. */
const REPLAYED: ReadonlySet<number> = new Set([FrameType.raft, FrameType.notice])

export class FrameFaultInjector {
  readonly #scheduler: Scheduler
  readonly #random: SimRandom
  readonly #peerPort: number
  readonly #remembers: boolean
  #faults: FrameFaults | null = null
  #recordings: Recording[] = []
  /** The newest frames sent to each host, unordered. */
  readonly #sent = new Map<string, Buffer[]>()
  #sentCount = 0

  /** `remembers` enables recording frames for replay. */
  constructor(scheduler: Scheduler, random: SimRandom, peerPort: number, remembers: boolean) {
    this.#scheduler = scheduler
    this.#random = random
    this.#peerPort = peerPort
    this.#remembers = remembers
  }

  get recordings(): readonly Recording[] {
    return this.#recordings
  }

  setFaults(faults: FrameFaults | null): void {
    this.#faults = faults
  }

  /**
   * Discards the recorded frames. Called when another host takes over this name: its connections announce a new identity, so
   * old frames must not be replayed on them.
   */
  forgetSent(): void {
    this.#sent.clear()
  }

  wrap(network: Network): Network {
    return {
      listen: (address, onConnection) =>
        network.listen(address, (connection) => {
          const isPeer = this.#isPeerPort(address.port)
          onConnection(isPeer ? this.#meddled(connection, null) : connection)
        }),
      connect: (address, options) => {
        const connection = network.connect(address, options)
        if (!this.#isPeerPort(address.port)) return connection
        const recording = { ...address, frames: [], bytes: 0 }
        this.#recordings = [...this.#recordings.slice(1 - RECORDINGS_MAX), recording]
        return this.#meddled(connection, recording)
      },
    }
  }

  #isPeerPort(port: number): boolean {
    return port >= this.#peerPort && port < this.#peerPort + PEER_PORTS
  }

  #meddled(connection: Connection, recording: Recording | null): Connection {
    let held: Uint8Array[] = []
    const release = (): void => {
      const frames = held
      held = []
      for (const frame of frames) connection.write(frame)
    }
    const hold = (frame: Uint8Array): void => {
      held.push(frame)
      this.#scheduler.after(this.#random.next() * HELD_MS_MAX, HELD, release)
    }
    const write = (bytes: Uint8Array | ByteString): void => {
      if (typeof bytes === 'string') {
        connection.write(bytes)
        return
      }
      if (recording !== null) this.#record(recording, bytes)
      const faults = this.#faults
      const type = bytes[TYPE_OFFSET] ?? 0
      // A request without an ID opens the authentication.
      const isOpening = type === FrameType.request && bytes[TYPE_OFFSET + 1] === NO_REQUEST
      if (faults === null || !TOUCHED.has(type) || isOpening) connection.write(bytes)
      else if (this.#random.chance(faults.drop)) return
      else if (this.#random.chance(faults.overtake)) hold(bytes)
      else {
        connection.write(bytes)
        if (this.#random.chance(faults.duplicate)) connection.write(bytes)
        if (recording !== null && this.#random.chance(faults.replay)) this.#replay(connection, recording.host)
      }
    }
    return new TappedConnection(connection, write)
  }

  #replay(connection: Connection, host: string): void {
    const frames = this.#sent.get(host) ?? []
    if (frames.length > 0) connection.write(this.#random.pick(frames))
  }

  #record(recording: Recording, bytes: Uint8Array): void {
    if (!this.#remembers || bytes.length > REMEMBERED_FRAME_BYTES_MAX) return
    // No copy is needed, because written bytes never change.
    const frame = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes)
    if (recording.bytes + frame.length <= RECORDING_BYTES_MAX) {
      recording.frames.push(frame)
      recording.bytes += frame.length
    }
    if (!REPLAYED.has(frame[TYPE_OFFSET] ?? 0)) return
    const sent = this.#sent.get(recording.host)
    if (sent === undefined) this.#sent.set(recording.host, [frame])
    else if (sent.length < FRAMES_REMEMBERED) sent.push(frame)
    else sent[this.#sentCount % FRAMES_REMEMBERED] = frame
    this.#sentCount += 1
  }
}
