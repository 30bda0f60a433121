/**
 * Orders the replies of one connection by request. Replies may complete late and in any order; each is
 * encoded in the RESP version that was active when its request was read. The common case, a reply to the
 * oldest request, appends to one output string and allocates no slot.
 *
 * At most `maxOutputBytes` is encoded ahead of the client; further replies wait unencoded. A large reply is
 * encoded in chunks over several event loop turns, as fast as the client reads.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../base/bytes.ts'
import type { Reply } from '../state/keys/reply.ts'
import { estimateReplyBytes, replyBytes } from '../state/keys/reply-size.ts'
import { appendReply, chunksOf, encodeScalar, isLarge, type RespVersion } from './resp/resp-encoder.ts'

/** Output is flushed early at this size, so that large replies never form one huge string. */
const SPILL_BYTES = 256 * 1024
/** The bytes of a large reply to encode per event loop turn: one or two milliseconds of CPU time. */
const LARGE_BYTES_PER_TURN = 256 * 1024

/** 0: the client asked for no reply. `encoded`: the reply is a string of RESP bytes. */
export type ReplyForm = RespVersion | 0 | 'encoded'

export type ReplyQueueOptions = {
  /** The bytes written but not yet passed to the operating system. */
  readonly bufferedBytes: () => number
  readonly write: (bytes: ByteString) => void
  /** Runs `run` once, in a later event loop turn. */
  readonly laterTurn: (run: () => void) => void
  /** Called after a chunk of a large reply was encoded in a separate turn. */
  readonly onChunk: () => void
  readonly maxOutputBytes: number
}

type HeldReply = { readonly reply: Reply; readonly form: ReplyForm; readonly bytes: number }

export class ReplyQueue {
  readonly #options: ReplyQueueOptions
  /** The sequence numbers of the next request (`#next`) and of the oldest request whose reply has not been appended (`#head`). */
  #next = 0
  #head = 0
  /** Replies that cannot be sent yet, by request number. */
  readonly #held = new Map<number, HeldReply>()
  #heldBytes = 0
  #output: ByteString = ''
  /** The remainder of the oldest request's reply, if that is large. */
  #large: Iterator<ByteString, void> | null = null
  #largeBytes = 0
  #isLargeScheduled = false
  #bufferedBytes = 0
  #isClosed = false

  constructor(options: ReplyQueueOptions) {
    assert(options.maxOutputBytes > 0)
    this.#options = options
  }

  /** Requests without a reply yet. */
  get owed(): number {
    return this.#next - this.#head
  }

  /** The size of the completed replies not yet passed to the operating system, as of the last `refresh`. */
  get waitingBytes(): number {
    return this.#output.length + this.#bufferedBytes + this.#heldBytes
  }

  /** The number of answered requests, which is also the sequence number of the oldest unanswered one. */
  get answered(): number {
    return this.#head
  }

  /** The current size of all unsent replies, including a large one that is being encoded. */
  get memoryBytes(): number {
    const largeBytes = this.#large === null ? 0 : this.#largeBytes
    return this.#output.length + this.#options.bufferedBytes() + this.#heldBytes + largeBytes
  }

  /**
   * Whether more than `bytesMax` of replies are waiting, and the backlog can shrink without another command starting.
   * `expectsReplies` is true if commands are in flight. Replies that are held behind an earlier request that has not started
   * do not count as a backlog, because delaying that request for them would deadlock.
   */
  isBacklogged(bytesMax: number, expectsReplies: boolean): boolean {
    if (this.#isClosed || this.memoryBytes <= bytesMax) return false
    if (expectsReplies || this.#large !== null || this.#held.has(this.#head)) return true
    return this.#output.length + this.#options.bufferedBytes() > bytesMax
  }

  /** Reserves the next position in the reply order for a request. */
  take(): number {
    return this.#next++
  }

  put(request: number, form: ReplyForm, reply: Reply): void {
    assert(request >= this.#head && request < this.#next, 'a request was answered twice')
    if (request === this.#head && !this.#isOverfull()) {
      this.#append(reply, form)
      if (this.#held.size > 0) this.#appendHeld()
    } else {
      assert(!this.#held.has(request), 'a request was answered twice')
      const bytes = replyBytes(reply)
      this.#held.set(request, { reply, form, bytes })
      this.#heldBytes += bytes
    }
  }

  /** Reads the socket's buffer level, and appends the held replies that fit. */
  refresh(): void {
    this.#bufferedBytes = this.#options.bufferedBytes()
    this.#appendHeld()
  }

  /** Writes the encoded output. Returns true if more could be encoded now. */
  flush(): boolean {
    this.#writeOutput()
    if (this.#large !== null && !this.#isOverfull()) this.#scheduleLarge()
    return this.#held.has(this.#head) && !this.#isOverfull()
  }

  /** Writes `bytes` between two replies. Does nothing while other output is on its way, or a large reply is half written. */
  writeIfQuiet(bytes: ByteString): void {
    if (this.#large !== null || this.#options.bufferedBytes() > 0) return
    this.#output += bytes
    this.#writeOutput()
  }

  /** Call when the socket has closed. */
  close(): void {
    this.#isClosed = true
    this.#held.clear()
    this.#heldBytes = 0
    this.#large = null
    this.#output = ''
  }

  #appendHeld(): void {
    while (this.#held.size > 0 && !this.#isOverfull()) {
      const held = this.#held.get(this.#head)
      if (held === undefined) return
      this.#held.delete(this.#head)
      this.#heldBytes -= held.bytes
      this.#append(held.reply, held.form)
    }
  }

  #append(reply: Reply, form: ReplyForm): void {
    if (form === 'encoded') {
      this.#head++
      this.#appendBytes(reply as ByteString)
      return
    }
    if (form !== 0 && isLarge(reply)) {
      this.#large = chunksOf(reply, form)
      this.#largeBytes = estimateReplyBytes(reply)
      this.#scheduleLarge()
      return
    }
    this.#head++
    if (form === 0) return
    const bytes = encodeScalar(reply, form)
    if (bytes !== null) this.#appendBytes(bytes)
    else appendReply(reply, form, (chunk) => this.#appendBytes(chunk))
  }

  #scheduleLarge(): void {
    if (this.#isLargeScheduled) return
    this.#isLargeScheduled = true
    this.#options.laterTurn(() => {
      this.#isLargeScheduled = false
      this.#appendLarge()
      this.#options.onChunk()
    })
  }

  #appendLarge(): void {
    this.#bufferedBytes = this.#options.bufferedBytes()
    for (let bytes = 0; bytes < LARGE_BYTES_PER_TURN && !this.#isOverfull();) {
      const chunk = this.#large?.next()
      if (chunk === undefined) return
      if (chunk.done === true) {
        this.#large = null
        this.#head++
        // Append the next replies in this event loop turn: the next turn may be far off, and the next reply may be large too.
        this.#appendHeld()
        continue
      }
      bytes += chunk.value.length
      this.#appendBytes(chunk.value)
    }
  }

  #appendBytes(bytes: ByteString): void {
    this.#output += bytes
    if (this.#output.length >= SPILL_BYTES) this.#writeOutput()
  }

  #writeOutput(): void {
    const output = this.#output
    if (output.length === 0 || this.#isClosed) return
    this.#output = ''
    this.#options.write(output)
    this.#bufferedBytes = this.#options.bufferedBytes()
  }

  #isOverfull(): boolean {
    return this.#output.length + this.#bufferedBytes > this.#options.maxOutputBytes
  }
}
