/**
 * The unanswered operations, in submission order, which is also deadline order.
 *
 * An intrusive linked list, so an answered operation is removed at once from any position. Nothing else may retain a
 * finished operation: at 100,000 per second, even 50 ms worth would survive the next garbage collection and be copied.
 */
import assert from 'node:assert/strict'

/** The list's fields in an operation. Only the list modifies them. */
export type ChainLink<Member> = {
  readonly bytes: number
  previous: Member | null
  next: Member | null
}

export class OpenOperations<Member extends ChainLink<Member>> {
  #first: Member | null = null
  #last: Member | null = null
  #count = 0
  #bytes = 0

  get count(): number {
    return this.#count
  }

  get bytes(): number {
    return this.#bytes
  }

  /** The operation with the earliest deadline. */
  get first(): Member | null {
    return this.#first
  }

  add(member: Member): void {
    assert(member.previous === null && member.next === null && member !== this.#first)
    if (this.#last === null) this.#first = member
    else {
      this.#last.next = member
      member.previous = this.#last
    }
    this.#last = member
    this.#count += 1
    this.#bytes += member.bytes
  }

  /** `member` must be in the list. */
  remove(member: Member): void {
    const { previous, next } = member
    assert(previous !== null || this.#first === member, 'the removed operation was not open')
    if (previous === null) this.#first = next
    else previous.next = next
    if (next === null) this.#last = previous
    else next.previous = previous
    member.previous = null
    member.next = null
    this.#count -= 1
    this.#bytes -= member.bytes
    assert(this.#count >= 0 && this.#bytes >= 0)
  }
}
