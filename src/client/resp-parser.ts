/** Parses a server's RESP2 replies. Strings are byte strings, so binary data survives. */
import { Buffer } from 'node:buffer'
import type { ByteString } from '../base/bytes.ts'

export type RespError = { readonly kind: 'error'; readonly text: ByteString }
/** An integer is a bigint only if it is not a safe integer. */
export type RespReply = ByteString | number | bigint | null | RespError | readonly RespReply[]

export class NotRespError extends Error {
  override readonly name = 'NotRespError'
  /** The first bytes of the invalid reply. */
  readonly received: ByteString

  constructor(received: ByteString) {
    super('the server does not speak the Redis protocol')
    this.received = received
  }
}

const LINE_BYTES_MAX = 64 * 1024
const BULK_BYTES_MAX = 512 * 1024 * 1024
/** The network may split a reply of any size, but a shorter string does not hold up the replies behind it. */
const LARGE_BULK_BYTES = 1024
const [CR, STATUS, ERROR, INTEGER, BULK, ARRAY, PUSH] = Buffer.from('\r+-:$*>')

export function isRespError(reply: unknown): reply is RespError {
  return (reply as Partial<RespError> | null | undefined)?.kind === 'error'
}

export class ReplyParser {
  /** Increases with each heartbeat, and with each chunk that continues a large string without completing it. */
  backlogSignals = 0
  readonly #onReply: (reply: RespReply) => void
  #chunks: Buffer[] = []
  #bufferedBytes = 0
  /** Parsing resumes once this much is buffered. */
  #neededBytes = 0
  /** The arrays that are being filled, outermost first. */
  readonly #open: { readonly items: RespReply[]; readonly length: number }[] = []

  constructor(onReply: (reply: RespReply) => void) {
    this.#onReply = onReply
  }

  /** Throws `NotRespError`. The caller may reuse the memory of `chunk` afterwards. */
  receive(chunk: Buffer): void {
    let bytes = chunk
    if (this.#bufferedBytes > 0) {
      this.#bufferedBytes += chunk.length
      if (this.#bufferedBytes < this.#neededBytes) {
        if (this.#neededBytes >= LARGE_BULK_BYTES) this.backlogSignals += 1
        this.#chunks.push(Buffer.from(chunk))
        return
      }
      bytes = Buffer.concat([...this.#chunks.splice(0), chunk])
    }
    let at = 0
    while (at < bytes.length) {
      const end = this.#parse(bytes, at)
      if (end === at) break
      at = end
    }
    this.#bufferedBytes = bytes.length - at
    if (at < bytes.length) this.#chunks.push(Buffer.from(bytes.subarray(at)))
  }

  /** Consumes one scalar or array header. Returns its end, or `at` if it is incomplete. */
  #parse(bytes: Buffer, at: number): number {
    const type = bytes[at]
    if (
      type !== BULK &&
      type !== STATUS &&
      type !== INTEGER &&
      type !== ARRAY &&
      type !== ERROR &&
      type !== PUSH
    )
      throw invalidAt(bytes, at)
    let lineEnd = at + 1
    while (lineEnd < bytes.length && bytes[lineEnd] !== CR) lineEnd++
    if (lineEnd - at > LINE_BYTES_MAX) throw invalidAt(bytes, at)
    const start = lineEnd + 2
    this.#neededBytes = 0
    if (start > bytes.length) return at
    if (type === STATUS || type === ERROR) {
      const text = bytes.latin1Slice(at + 1, lineEnd)
      this.#complete(type === STATUS ? text : { kind: 'error', text })
      return start
    }
    const number = parseInteger(bytes, at, lineEnd)
    if (type === PUSH) {
      // An empty push message is a heartbeat (redis/heartbeats.ts). RESP2 has no other.
      if (number !== 0) throw invalidAt(bytes, at)
      this.backlogSignals += 1
    } else if (type === INTEGER) this.#complete(number)
    else if (typeof number === 'bigint' || number > BULK_BYTES_MAX) throw invalidAt(bytes, at)
    else if (number < 0) this.#complete(null)
    else if (type === BULK) {
      this.#neededBytes = start + number + 2 - at
      if (bytes.length - at < this.#neededBytes) return at
      this.#complete(bytes.latin1Slice(start, start + number))
      return start + number + 2
    } else if (number === 0) this.#complete([])
    else this.#open.push({ items: [], length: number })
    return start
  }

  #complete(value: RespReply): void {
    let reply = value
    for (let parent = this.#open.at(-1); parent !== undefined; parent = this.#open.at(-1)) {
      if (parent.items.push(reply) < parent.length) return
      this.#open.pop()
      reply = parent.items
    }
    this.#onReply(reply)
  }
}

/** The digits between the type byte at `at` and `end`. */
function parseInteger(bytes: Buffer, at: number, end: number): number | bigint {
  const first = bytes[at + 1] === ERROR ? at + 2 : at + 1
  if (end === first || end - first > 20) throw invalidAt(bytes, at)
  let value = 0
  for (let index = first; index < end; index++) {
    const digit = (bytes[index] as number) - 0x30
    if (digit < 0 || digit > 9) throw invalidAt(bytes, at)
    value = value * 10 + digit
  }
  if (!Number.isSafeInteger(value)) return BigInt(bytes.latin1Slice(at + 1, end))
  return first === at + 1 ? value : -value
}

function invalidAt(bytes: Buffer, at: number): NotRespError {
  return new NotRespError(bytes.latin1Slice(at, Math.min(bytes.length, at + 16)))
}
