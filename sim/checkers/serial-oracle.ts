/**
 * An online exactly-once checker. One client appends serial numbers to a value, over one connection at a
 * time, and every value read must be consistent with the replies that it received.
 *
 * An acknowledged append is present once, and a refused one is absent. One with an unknown outcome is present
 * at most once, and never before an append that was acknowledged before it was sent. The requests of one
 * connection take effect in order, even if pipelined, provided that peer connections preserve order
 * (`keepsOrder`). The value only grows. Each acknowledgement reports the value's length, which fixes the byte
 * position of its number.
 *
 * Each read costs one pass over the value, so unlike a linearizability search the checker handles runs of any
 * length.
 */
import assert from 'node:assert/strict'

export type Fate =
  | { readonly kind: 'acknowledged'; readonly length: number }
  | { readonly kind: 'refused' | 'unknown' }

export class SerialOracle {
  readonly name: string
  readonly #keepsOrder: boolean
  readonly #fates = new Map<number, Fate>()
  /** For each serial, the last serial whose outcome was known when it was sent. */
  readonly #toldBefore: number[] = [0]
  #lastSerial = 0
  #lastTold = 0
  /** The acknowledged serials, ascending. */
  readonly #acknowledged: number[] = []
  /** The longest value that was read. */
  #seen = ''
  reads = 0

  constructor(name: string, keepsOrder: boolean) {
    this.name = name
    this.#keepsOrder = keepsOrder
  }

  get acknowledged(): number {
    return this.#acknowledged.length
  }

  get length(): number {
    return this.#lastSerial
  }

  /** Returns the next value to append. */
  next(): { readonly serial: number; readonly text: string } {
    this.#lastSerial += 1
    this.#toldBefore.push(this.#lastTold)
    return { serial: this.#lastSerial, text: `${this.#lastSerial},` }
  }

  told(serial: number, fate: Fate): void {
    assert(
      serial === this.#lastTold + 1 && serial <= this.#lastSerial,
      `${serial} is not the next to be told`,
    )
    this.#lastTold = serial
    this.#fates.set(serial, fate)
    if (fate.kind !== 'acknowledged') return
    this.#acknowledged.push(serial)
    this.#mustHold(
      fate.length >= this.#seen.length + String(serial).length + 1,
      `the value had ${this.#seen.length} bytes, and ${fate.length} after ${serial} was appended`,
    )
  }

  /** Checks the result of a read that began after the outcome of every append was reported. */
  read(value: string): void {
    assert(this.#lastTold === this.#lastSerial, `${this.#lastSerial} is on its way`)
    this.reads += 1
    this.#mustHold(value.startsWith(this.#seen), `what was read before is gone: ${shorten(value)}`)
    const found = new Set<number>()
    let next = 0
    let at = 0
    for (const text of value.split(',').slice(0, -1)) {
      const serial = Number(text)
      at += text.length + 1
      const fate = this.#fates.get(serial)
      this.#mustHold(fate !== undefined, `${text} was never asked for`)
      this.#mustHold(!found.has(serial), `${serial} took effect twice`)
      this.#mustHold(fate?.kind !== 'refused', `${serial} was refused and took effect`)
      found.add(serial)
      const missing = this.#acknowledged[next] ?? Number.POSITIVE_INFINITY
      const last = this.#keepsOrder ? serial - 1 : (this.#toldBefore[serial] as number)
      this.#mustHold(missing > last, `${serial} is there before ${missing}`)
      if (fate?.kind !== 'acknowledged') continue
      this.#mustHold(fate.length === at, `${serial} ends at ${at}, and its answer said ${fate.length}`)
      while (found.has(this.#acknowledged[next] ?? 0)) next += 1
    }
    this.#mustHold(at === value.length, `the value ends in the middle: ${shorten(value)}`)
    const lost = this.#acknowledged[next]
    this.#mustHold(lost === undefined, `${lost} was acknowledged and is gone`)
    this.#seen = value
  }

  #mustHold(holds: boolean, what: string): void {
    if (!holds) throw new Error(`${this.name}: ${what}`)
  }
}

function shorten(text: string): string {
  return text.length > 100 ? `${text.slice(0, 40)}…${text.slice(-40)}` : text
}
