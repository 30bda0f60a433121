/**
 * Checks the calls of several handles on one append-only list. Every reply contains the list's length, which places the call in
 * the list's history, so no search is needed.
 *
 * A call must follow the earlier successful calls of its handle, and every call that ended before it began. An acknowledged
 * append is stored once, at the position that it reported; an unknown one at most once; a refused one never.
 */
import assert from 'node:assert/strict'

export type CallKind = 'read' | 'write'
export type CallOutcome = number | 'unknown' | 'refused'

export type ListCall = {
  /** Unique. A write appends it to the list. */
  readonly name: string
  readonly kind: CallKind
  readonly handle: string
  /** The greatest length that any call had returned when this one began. */
  readonly lengthMin: number
  outcome: CallOutcome | null
}

type Observation = { readonly name: string; readonly length: number }
type Handle = {
  readonly unchecked: ListCall[]
  /** The latest state that a checked call saw. */
  latest: Observation
}

export class CallOrderOracle {
  readonly #calls: ListCall[] = []
  readonly #handles = new Map<string, Handle>()
  #length = 0
  #longestRead: readonly string[] = []

  begin(handle: string, kind: CallKind, label: string): ListCall {
    const name = `${label}#${this.#calls.length}`
    const call = { name, kind, handle, lengthMin: this.#length, outcome: null }
    const start = { name: 'the start', length: 0 }
    const state = this.#handles.get(handle) ?? { unchecked: [], latest: start }
    this.#handles.set(handle, state)
    this.#calls.push(call)
    state.unchecked.push(call)
    return call
  }

  /** A number is the list's length after the call. */
  end(call: ListCall, outcome: CallOutcome): void {
    call.outcome = outcome
    if (typeof outcome === 'number') this.#length = Math.max(this.#length, outcome)
    const handle = this.#handles.get(call.handle) as Handle
    while ((handle.unchecked[0]?.outcome ?? null) !== null)
      checkOrder(handle, handle.unchecked.shift() as ListCall)
  }

  /** Checks that of any two reads, one is a prefix of the other. Returns the length. */
  checkRead(list: readonly string[]): number {
    const known = this.#longestRead
    const at = list.findIndex((element, index) => element !== (known[index] ?? element))
    assert(at === -1, `element ${at} of the list changed from ${known[at]} to ${list[at]}`)
    if (list.length > known.length) this.#longestRead = list
    return list.length
  }

  /** Returns the number of successful calls. */
  checkFinal(list: readonly string[]): number {
    assert(this.checkRead(list) >= this.#length, 'the list lost elements')
    for (const { name, kind, outcome } of this.#calls) {
      assert(outcome !== null, `${name} never ended`)
      if (kind === 'read') continue
      const at = list.indexOf(name)
      assert(at === list.lastIndexOf(name), `${name} was applied twice`)
      if (outcome === 'refused') assert(at === -1, `${name} was refused, but applied`)
      else if (outcome !== 'unknown')
        assert(at + 1 === outcome, `${name} reported position ${outcome}, but has ${at + 1}`)
    }
    return this.#calls.filter(({ outcome }) => typeof outcome === 'number').length
  }
}

function checkOrder(handle: Handle, call: ListCall): void {
  const { name, kind, outcome, lengthMin } = call
  if (typeof outcome !== 'number') return
  const seen = kind === 'read' ? outcome : outcome - 1
  const { latest } = handle
  assert(
    seen >= latest.length,
    `${call.handle} broke its call order: ${name} saw ${seen} elements after ${latest.name} returned ${latest.length}`,
  )
  assert(seen >= lengthMin, `${name} is stale: it saw ${seen} of ${lengthMin} elements`)
  if (outcome > latest.length) handle.latest = { name, length: outcome }
}
