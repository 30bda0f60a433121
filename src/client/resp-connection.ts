/**
 * A pipelining RESP2 connection. Commands issued in one event loop iteration are sent in one socket write.
 *
 * Failure model: a failure is permanent. The connection never resends or reconnects; that is left to its owner.
 */
import type { Socket } from 'node:net'
import type { ByteString } from '../base/bytes.ts'
import { Queue } from '../base/containers/queue.ts'
import { isRespError, ReplyParser, type RespReply } from './resp-parser.ts'

export class ConnectionClosedError extends Error {}

/** The server refused one command; the connection still works. The name is that of ioredis' error. */
export class ReplyError extends Error {
  override readonly name = 'ReplyError'
}

/** Output is flushed early at this size, so that it never forms one huge string. */
const FLUSH_BYTES = 256 * 1024

/** The text between two words, by the length of the second. Building it for each word would double the cost of a command. */
const SEPARATORS = Array.from({ length: 256 }, (_, length) => separatorOf(length))

type Waiter = { readonly resolve: (reply: never) => void; readonly reject: (error: Error) => void }

export class RespConnection {
  /** Receives the replies that no `call` waits for. */
  onReply: (reply: RespReply) => void = () => this.close(new Error('the server sent an unexpected reply'))
  onClose: (cause: Error) => void = () => {}
  /** Increases whenever bytes arrive. */
  chunksReceived = 0
  /** Called before each socket write. */
  onWrite: () => void = () => {}
  readonly #parser = new ReplyParser((reply) => this.#receive(reply))
  readonly #socket: Socket
  readonly #waiters = new Queue<Waiter>()
  #output: ByteString = ''
  #failure: Error | null = null

  /** The socket may still be connecting. */
  constructor(socket: Socket) {
    this.#socket = socket
    socket.setNoDelay(true)
    socket.on('data', (chunk: Buffer) => {
      this.chunksReceived += 1
      try {
        this.#parser.receive(chunk)
      } catch (error) {
        this.close(error as Error)
      }
    })
    socket.on('error', (error) => this.close(error))
    socket.on('close', () => this.close())
  }

  /** Increases while the node sends heartbeats or a large reply, behind which other replies may wait. */
  get backlogSignals(): number {
    return this.#parser.backlogSignals
  }

  /** Null while the connection is usable. */
  get failure(): Error | null {
    return this.#failure
  }

  /** Fails the connection if it is silent for this long while a `call` waits. 0: never. */
  setTimeout(timeoutMs: number): this {
    this.#socket.removeAllListeners('timeout').setTimeout(timeoutMs)
    this.#socket.on('timeout', () => {
      if (this.#waiters.length > 0) this.close(new Error('timed out'))
    })
    return this
  }

  /** Rejects with a `ReplyError` for an error reply. */
  call<Reply extends RespReply = RespReply>(words: readonly ByteString[]): Promise<Reply> {
    if (this.#failure !== null) return Promise.reject(this.#failure)
    this.send(words)
    return new Promise((resolve, reject) => this.#waiters.push({ resolve, reject }))
  }

  /** The reply goes to `onReply`. `prefix`: words that precede `words`. */
  send(words: readonly ByteString[], prefix?: readonly ByteString[]): void {
    if (this.#output === '') process.nextTick(this.#flush)
    const start = `*${(prefix?.length ?? 0) + words.length}`
    const output = `${this.#output}${withWords(prefix === undefined ? start : withWords(start, prefix), words)}\r\n`
    this.#output = output
    if (output.length >= FLUSH_BYTES) this.#flush()
  }

  close(cause: Error = new ConnectionClosedError('the connection was closed')): void {
    if (this.#failure !== null) return
    this.#failure = cause
    this.#socket.destroy()
    for (const { reject } of this.#waiters.takeAll()) reject(cause)
    this.onClose(cause)
  }

  readonly #flush = (): void => {
    if (this.#output !== '' && this.#failure === null) {
      this.onWrite()
      this.#socket.write(this.#output, 'latin1')
    }
    this.#output = ''
  }

  #receive(reply: RespReply): void {
    if (this.#failure !== null) return
    const waiter = this.#waiters.shift()
    if (waiter === undefined) this.onReply(reply)
    else if (isRespError(reply)) waiter.reject(new ReplyError(reply.text))
    else waiter.resolve(reply as never)
  }
}

function separatorOf(length: number): ByteString {
  return `\r\n$${length}\r\n`
}

/** Appends words to a command. The last one still lacks its line ending. */
function withWords(start: ByteString, words: readonly ByteString[]): ByteString {
  let text = start
  for (let at = 0; at < words.length; at++) {
    const word = words[at] as ByteString
    text +=
      word.length < SEPARATORS.length ? (SEPARATORS[word.length] as ByteString) : separatorOf(word.length)
    text += word
  }
  return text
}
