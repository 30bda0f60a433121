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

export type AppendOutcome =
  { readonly kind: 'acknowledged'; readonly length: number } | { readonly kind: 'refused' | 'unknown' }

export class SerialOracle {
  readonly name: string
  readonly #keepsOrder: boolean
  readonly #outcomes = new Map<number, AppendOutcome>()
  /** For each serial, the last serial whose outcome was known when it was sent. */
  readonly #completedBefore: number[] = [0]
  #lastSerial = 0
  #lastCompleted = 0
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
    this.#completedBefore.push(this.#lastCompleted)
    return { serial: this.#lastSerial, text: `${this.#lastSerial},` }
  }

  completed(serial: number, outcome: AppendOutcome): void {
    assert(
      serial === this.#lastCompleted + 1 && serial <= this.#lastSerial,
      `the outcome of ${serial} is reported out of order`,
    )
    this.#lastCompleted = serial
    this.#outcomes.set(serial, outcome)
    if (outcome.kind !== 'acknowledged') return
    this.#acknowledged.push(serial)
    this.#mustHold(
      outcome.length >= this.#seen.length + String(serial).length + 1,
      `the value had ${this.#seen.length} bytes, and ${outcome.length} after ${serial} was appended`,
    )
  }

  /** Checks the result of a read that began after the outcome of every append was reported. */
  read(value: string): void {
    assert(this.#lastCompleted === this.#lastSerial, `${this.#lastSerial} is still pending`)
    this.reads += 1
    this.#mustHold(value.startsWith(this.#seen), `data from an earlier read is missing: ${shorten(value)}`)
    const found = new Set<number>()
    let next = 0
    let at = 0
    for (const text of value.split(',').slice(0, -1)) {
      const serial = Number(text)
      at += text.length + 1
      const outcome = this.#outcomes.get(serial)
      this.#mustHold(outcome !== undefined, `${text} was never sent`)
      this.#mustHold(!found.has(serial), `${serial} took effect twice`)
      this.#mustHold(outcome?.kind !== 'refused', `${serial} was refused, but took effect`)
      found.add(serial)
      const missing = this.#acknowledged[next] ?? Number.POSITIVE_INFINITY
      const last = this.#keepsOrder ? serial - 1 : (this.#completedBefore[serial] as number)
      this.#mustHold(missing > last, `${serial} appears before ${missing}`)
      if (outcome?.kind !== 'acknowledged') continue
      this.#mustHold(outcome.length === at, `${serial} ends at ${at}, but its reply said ${outcome.length}`)
      while (found.has(this.#acknowledged[next] ?? 0)) next += 1
    }
    this.#mustHold(at === value.length, `the value ends with a partial append: ${shorten(value)}`)
    const lost = this.#acknowledged[next]
    this.#mustHold(lost === undefined, `${lost} was acknowledged, but is missing`)
    this.#seen = value
  }

  #mustHold(holds: boolean, what: string): void {
    if (!holds) throw new Error(`${this.name}: ${what}`)
  }
}

function shorten(text: string): string {
  return text.length > 100 ? `${text.slice(0, 40)}…${text.slice(-40)}` : text
}
