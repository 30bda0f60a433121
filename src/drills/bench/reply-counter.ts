/**
 * Counts the replies in a RESP2 stream without allocating them. The load generator shares a host with the
 * server that it measures, so it must be cheap.
 *
 * The counts do not depend on how the stream is split into chunks. Invalid RESP ends the run.
 */
import assert from 'node:assert/strict'

const LINE_FEED = 0x0a
const MINUS = 0x2d
const ZERO = 0x30
const SIMPLE = 0x2b
const ERROR = 0x2d
const INTEGER = 0x3a
const BULK = 0x24
const ARRAY = 0x2a
const CRLF_BYTES = 2
const ERROR_CHARS_MAX = 200

export class ReplyCounter {
  #errors = 0
  #nulls = 0
  #firstError: string | null = null
  #lastInteger = 0
  /** Elements still missing from the current reply; 0 between replies. */
  #missing = 0
  /** Remaining bytes of the current bulk string, including its CRLF. */
  #skip = 0
  /** The first byte of the current line; 0 between lines. */
  #kind = 0
  #number = 0
  #isNegative = false
  #errorText = ''

  get errors(): number {
    return this.#errors
  }

  get nulls(): number {
    return this.#nulls
  }

  get firstError(): string | null {
    return this.#firstError
  }

  get lastInteger(): number {
    return this.#lastInteger
  }

  /** How many replies end in the first `length` bytes of `chunk`. */
  receive(chunk: Uint8Array, length: number): number {
    let completed = 0
    let at = 0
    while (at < length) {
      if (this.#skip > 0) {
        const step = Math.min(this.#skip, length - at)
        this.#skip -= step
        at += step
        if (this.#skip === 0) completed += this.#elementDone()
      } else {
        const byte = chunk[at] as number
        at += 1
        if (this.#kind === 0) this.#beginLine(byte)
        else if (byte === LINE_FEED) completed += this.#endLine()
        else this.#continueLine(byte)
      }
    }
    return completed
  }

  #beginLine(byte: number): void {
    if (byte !== SIMPLE && byte !== ERROR && byte !== INTEGER && byte !== BULK && byte !== ARRAY)
      throw new Error(`the server reply is not RESP: it begins with byte ${byte}`)
    if (this.#missing === 0) this.#missing = 1
    this.#kind = byte
    this.#number = 0
    this.#isNegative = false
    this.#errorText = ''
  }

  #continueLine(byte: number): void {
    if (this.#kind === ERROR) {
      if (this.#errorText.length < ERROR_CHARS_MAX && byte >= 0x20)
        this.#errorText += String.fromCharCode(byte)
    } else if (byte === MINUS) this.#isNegative = true
    else if (byte >= ZERO && byte <= ZERO + 9) this.#number = this.#number * 10 + (byte - ZERO)
  }

  /** Returns 1 if the line completes a reply. */
  #endLine(): number {
    const kind = this.#kind
    this.#kind = 0
    if (kind === BULK && !this.#isNegative) {
      this.#skip = this.#number + CRLF_BYTES
      return 0
    }
    if (kind === ARRAY && !this.#isNegative) {
      this.#missing += this.#number
      return this.#elementDone()
    }
    if (kind === BULK || kind === ARRAY) this.#nulls += 1
    if (kind === INTEGER) this.#lastInteger = this.#isNegative ? -this.#number : this.#number
    if (kind === ERROR) {
      this.#errors += 1
      this.#firstError ??= this.#errorText
    }
    return this.#elementDone()
  }

  #elementDone(): number {
    this.#missing -= 1
    assert(this.#missing >= 0)
    return this.#missing === 0 ? 1 : 0
  }
}
