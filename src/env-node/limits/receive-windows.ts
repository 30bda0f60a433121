/**
 * The HTTP/2 flow control windows of one gRPC connection. The default window carries only 64 KiB per round trip, but a wide one
 * would let every queued call buffer that much outside the memory budget, and Node.js cannot set the window of a single stream.
 * So the window is wide only while the connection receives requests that the upload queue has admitted, and all of its incomplete
 * requests share the admitted size.
 *
 * Failure model: a smaller window applies only once the client acknowledges it. A client that keeps sending instead is disconnected.
 */
import type { ServerHttp2Session } from 'node:http2'
import type { Socket } from 'node:net'
import type { ConnectionSlot } from './connection-slot.ts'

const WINDOW_BYTES_MIN = 65_535
const WINDOW_BYTES_MAX = 4 * 1024 * 1024
/** A correct client sends at most one connection window before it acknowledges a SETTINGS frame. */
const UNACKNOWLEDGED_BYTES_MAX = 4 * WINDOW_BYTES_MAX
const ACKNOWLEDGEMENT_POLL_MS = 50

export class ReceiveWindows {
  readonly #session: ServerHttp2Session
  readonly #socket: Socket
  readonly #slot: ConnectionSlot
  /** The admitted size of each incomplete request; zero until it is admitted. */
  readonly #requests = new Map<object, number>()
  #admittedBytes = 0
  #windowBytes = WINDOW_BYTES_MIN
  /** An update is scheduled, or awaits its acknowledgement. */
  #isUpdating = false
  #poll: NodeJS.Timeout | undefined

  constructor(session: ServerHttp2Session, socket: Socket, slot: ConnectionSlot) {
    this.#session = session
    this.#socket = socket
    this.#slot = slot
    socket.once('close', () => clearInterval(this.#poll))
  }

  /** Widens the connection's window. That needs no memory, because the windows of the streams bound the unread bytes. */
  onAuthenticated(): void {
    this.#session.setLocalWindowSize(WINDOW_BYTES_MAX)
  }

  onRequestStart(call: object): void {
    this.#requests.set(call, 0)
    this.#scheduleUpdate()
  }

  onRequestAdmitted(call: object, bytes: number): void {
    if (this.#requests.get(call) !== 0) return
    this.#requests.set(call, bytes)
    this.#admittedBytes += bytes
    this.#scheduleUpdate()
  }

  /** The request is complete, or its stream has closed. */
  onRequestEnd(call: object): void {
    this.#admittedBytes -= this.#requests.get(call) ?? 0
    if (this.#requests.delete(call)) this.#scheduleUpdate()
  }

  /** Rounded down to a power of two, so that few changes need a SETTINGS frame. */
  get #targetBytes(): number {
    const shareBytes = this.#admittedBytes / Math.max(1, this.#requests.size)
    if (shareBytes <= 2 * WINDOW_BYTES_MIN) return WINDOW_BYTES_MIN
    return Math.min(WINDOW_BYTES_MAX, 2 ** Math.floor(Math.log2(shareBytes)))
  }

  #scheduleUpdate(): void {
    if (this.#isUpdating || this.#targetBytes === this.#windowBytes) return
    this.#isUpdating = true
    setImmediate(() => this.#update())
  }

  #update(): void {
    const isOpen = !this.#session.destroyed && !this.#socket.destroyed
    this.#isUpdating = isOpen && this.#targetBytes !== this.#windowBytes
    if (!this.#isUpdating) return
    this.#windowBytes = this.#targetBytes
    const readBytesMax = this.#socket.bytesRead + UNACKNOWLEDGED_BYTES_MAX
    this.#poll = setInterval(() => {
      if (this.#socket.bytesRead > readBytesMax) this.#slot.refuse('unacknowledged-settings')
    }, ACKNOWLEDGEMENT_POLL_MS).unref()
    this.#session.settings({ initialWindowSize: this.#windowBytes }, () => {
      clearInterval(this.#poll)
      this.#isUpdating = false
      this.#scheduleUpdate()
    })
  }
}
