/**
 * The current phase of a process with several steps, such as a snapshot transfer. A table lists the valid transitions.
 *
 * Any other transition is a bug and fails an assertion. So a table must cover everything that a peer's message, a timeout or
 * a disk fault can cause, and the owner must reject an unexpected message before it enters a phase.
 */
import assert from 'node:assert/strict'

type Named = { readonly name: string }

/** For each phase, the phases that may follow it. */
export type Transitions<Step extends Named> = Readonly<Record<Step['name'], readonly Step['name'][]>>

/** `Step` is a union with one member per phase, which holds the data that exists only in that phase. */
export class Phase<Step extends Named> {
  readonly #subject: string
  readonly #transitions: Transitions<Step>
  #current: Step

  /** `subject` names the process in a failed assertion. */
  constructor(subject: string, transitions: Transitions<Step>, first: NoInfer<Step>) {
    this.#subject = subject
    this.#transitions = transitions
    this.#current = first
  }

  get current(): Step {
    return this.#current
  }

  is(name: Step['name']): boolean {
    return this.#current.name === name
  }

  enter(next: Step): void {
    const from: Step['name'] = this.#current.name
    assert(
      this.#transitions[from].includes(next.name),
      `${this.#subject} cannot go from ${from} to ${next.name}`,
    )
    this.#current = next
  }
}
