/**
 * A linearizability checker (Herlihy and Wing, 1990): is there an order of the operations that explains every
 * response, in which each takes effect between its invocation and its response?
 *
 * It uses the Wing and Gong search with Lowe's memoization: take any operation that may come next, and
 * backtrack when nothing can follow it. Unanswered operations may take effect at any later time, or never.
 * They are tried only where no answered operation fits, and as late as possible: an order is pruned if such
 * an operation could equally follow its successor or be omitted. Early passes try only those that fix a
 * mismatch for the next response, and then only a few in a row.
 *
 * The search is deterministic. The problem is NP-complete, so `stepsMax` bounds each pass; a history that
 * needs more is `undecided`, which is not a pass.
 */
import assert from 'node:assert/strict'

export type Call<Input, Output> = {
  readonly client: string
  readonly input: Input
  readonly invokedAt: number
  /** Null if no response arrived, or the response said that the outcome is unknown. */
  readonly answer: { readonly at: number; readonly output: Output } | null
}

export type Model<State, Input, Output> = {
  readonly initial: State
  /** The state after the operation, or null if it cannot have returned `output`. An undefined output matches any. */
  readonly step: (state: State, input: Input, output: Output | undefined) => State | null
  /** Equal states have equal keys. */
  readonly keyOf: (state: State) => string
  /** Operations with equal names have the same effect. Null if unknown. */
  readonly nameOf?: (input: Input) => string | null
  /** A bit mask of the parts of the state that the operation touches. Operations with disjoint masks are independent. */
  readonly touches?: (input: Input) => number
  /** A bit mask of the parts of the state that contradict the output; 0 if `step` accepts the output. */
  readonly mismatchMask?: (state: State, input: Input, output: Output) => number
  /**
   * A pruning test built for the calls being checked. It only removes orders, so a bug in it cannot make a
   * history pass.
   */
  readonly isDeadEnd?: DeadEndTest
}

/**
 * Returns true if the calls linearized so far, of which `latest` is the last, cannot be extended to a valid order of all
 * calls. Calls are identified by index.
 */
export type DeadEndTest = (latest: number, isTaken: (call: number) => boolean) => boolean

export type Verdict = 'linearizable' | 'violated' | 'undecided'

/** The maximum number of operations that one search pass may linearize, including those undone by backtracking. */
const STEPS_MAX = 200_000
/** Which unanswered operations a search pass may take. The last pass is unrestricted. */
type SearchPass = {
  /** The maximum number of consecutive unanswered operations. */
  readonly runMax: number
  /** Take only operations that fix a mismatch between the state and the next response. */
  readonly onlyFixes: boolean
}
const SEARCH_PASSES: readonly SearchPass[] = [
  { runMax: Number.POSITIVE_INFINITY, onlyFixes: true },
  { runMax: 1, onlyFixes: false },
  { runMax: 4, onlyFixes: false },
  { runMax: Number.POSITIVE_INFINITY, onlyFixes: false },
]

export function checkLinearizability<State, Input, Output>(
  calls: readonly Call<Input, Output>[],
  model: Model<State, Input, Output>,
  stepsMax: number = STEPS_MAX,
): Verdict {
  let verdict: Verdict = 'undecided'
  for (const pass of SEARCH_PASSES) {
    if (pass.onlyFixes && model.mismatchMask === undefined) continue
    verdict = new Search(calls, model, stepsMax, pass).run()
    if (verdict === 'linearizable') break
  }
  return verdict
}

/** An invocation or response in the doubly linked list of events that are not yet linearized. */
type Event = {
  readonly at: number
  /** The call that this event invokes; -1 for a response. */
  readonly call: number
  /** The call that this event invokes or answers; -1 if none. */
  readonly owner: number
  readonly answer: Event | null
  previous: Event | null
  next: Event | null
}

const ALL_BITS = -1
const NO_CALLS: readonly number[] = []

/** The next candidate: an event of the list or, if that event is a response, an unanswered call. */
type Cursor = { readonly event: Event; readonly unanswered: number }
/** The unanswered calls taken since the last answered one, and the state before them. */
type Run<State> = { readonly before: State; readonly calls: readonly number[] }
type Taken<State> = { readonly cursor: Cursor; readonly state: State; readonly run: Run<State> }

class Search<State, Input, Output> {
  readonly #calls: readonly Call<Input, Output>[]
  readonly #model: Model<State, Input, Output>
  readonly #stepsMax: number
  readonly #runMax: number
  readonly #onlyFixes: boolean
  readonly #head: Event
  /** The unanswered calls, in order of invocation. */
  readonly #unanswered: readonly number[]
  /** For each call, the latest earlier unanswered call with the same effect; -1 if none. */
  readonly #twinBefore: Int32Array
  readonly #isTaken: Uint8Array
  /** Keyed by state and answered calls taken: the sets of unanswered calls with which the search has already failed. */
  readonly #visited = new Map<string, bigint[]>()
  #unansweredTaken = 0n
  readonly #bitOf: ReadonlyMap<number, bigint>
  #answersLeft = 0
  /** The mask that an unanswered call must touch to be tried at the current response. */
  #wanted = ALL_BITS
  /** The response for which `#wanted` was computed. Null if a call was taken or undone since. */
  #wantedFor: Event | null = null
  /** Hashes of the set of answered calls that are taken. */
  #hashA = 0
  #hashB = 0

  constructor(
    calls: readonly Call<Input, Output>[],
    model: Model<State, Input, Output>,
    stepsMax: number,
    { runMax, onlyFixes }: SearchPass,
  ) {
    this.#calls = calls
    this.#model = model
    this.#stepsMax = stepsMax
    this.#runMax = runMax
    this.#onlyFixes = onlyFixes
    this.#isTaken = new Uint8Array(calls.length)
    this.#head = makeEvents(calls)
    this.#unanswered = [...calls.keys()]
      .filter((index) => calls[index]?.answer === null)
      .sort((left, right) => this.#call(left).invokedAt - this.#call(right).invokedAt)
    this.#answersLeft = calls.length - this.#unanswered.length
    this.#bitOf = new Map(this.#unanswered.map((index, at) => [index, 1n << BigInt(at)]))
    this.#twinBefore = findTwins(this.#unanswered, (index) => model.nameOf?.(this.#call(index).input) ?? null)
  }

  run(): Verdict {
    const undo: Taken<State>[] = []
    let state = this.#model.initial
    let run: Run<State> = { before: state, calls: NO_CALLS }
    let cursor = this.#first()
    for (let steps = 0; steps < this.#stepsMax;) {
      if (this.#answersLeft === 0) return 'linearizable'
      assert(cursor !== null, 'a response always follows its invocation')
      const isAnswered = cursor.event.call >= 0
      const isDeadEnd = !isAnswered && !this.#mayTakeUnanswered(cursor, run.calls.length)
      if (isDeadEnd) {
        const last = undo.pop()
        if (last === undefined) return 'violated'
        this.#putBack(last.cursor)
        state = last.state
        run = last.run
        cursor = this.#after(last.cursor)
        continue
      }
      const next = this.#tryTake(cursor, state, run)
      if (next === null) {
        cursor = this.#after(cursor)
        continue
      }
      steps += 1
      undo.push({ cursor, state, run })
      state = next
      run = isAnswered
        ? { before: state, calls: NO_CALLS }
        : { before: run.before, calls: [...run.calls, this.#indexAt(cursor)] }
      cursor = this.#first()
    }
    return 'undecided'
  }

  #touched(index: number): number {
    return this.#model.touches?.(this.#call(index).input) ?? ALL_BITS
  }

  /**
   * The parts of the state that an unanswered call must touch to be worth trying before the response `answer`: those that
   * its operation touches, and those touched by any operation that may precede it and shares a part with it. The last pass
   * considers all calls.
   */
  #wantedAt(answer: Event): number {
    if (!Number.isFinite(this.#runMax)) return ALL_BITS
    const first = this.#touched(answer.owner)
    let wanted = first
    for (let event = this.#head.next; event !== null && event !== answer; event = event.next) {
      const touched = this.#touched(event.call)
      if ((touched & first) !== 0) wanted |= touched
    }
    return wanted
  }

  #call(index: number): Call<Input, Output> {
    return this.#calls[index] as Call<Input, Output>
  }

  #first(): Cursor | null {
    return this.#head.next === null ? null : { event: this.#head.next, unanswered: 0 }
  }

  #after({ event, unanswered }: Cursor): Cursor | null {
    if (event.call < 0) return { event, unanswered: unanswered + 1 }
    return event.next === null ? null : { event: event.next, unanswered: 0 }
  }

  /** False once every unanswered call that may precede this response has been tried. */
  #mayTakeUnanswered({ event, unanswered }: Cursor, run: number): boolean {
    if (this.#wantedFor !== event) {
      this.#wanted = this.#wantedAt(event)
      this.#wantedFor = event
    }
    const index = this.#unanswered[unanswered]
    return run < this.#runMax && index !== undefined && this.#call(index).invokedAt < event.at
  }

  /** The state after the candidate, or null if it does not fit or leads to a visited state. */
  #tryTake(cursor: Cursor, state: State, run: Run<State>): State | null {
    const { event } = cursor
    const index = this.#indexAt(cursor)
    if (this.#isTaken[index] === 1) return null
    if (event.call < 0 && (this.#touched(index) & this.#wanted) === 0) return null
    // Of two calls with the same effect, it suffices to try the earlier one.
    const twin = event.call >= 0 ? -1 : (this.#twinBefore[index] as number)
    if (twin >= 0 && this.#isTaken[twin] === 0) return null
    const call = this.#call(index)
    const next = this.#model.step(state, call.input, call.answer?.output)
    if (next === null) return null
    if (event.call < 0 && this.#onlyFixes && !this.#fixesMismatch(state, next, event.owner)) return null
    const key = this.#model.keyOf(next)
    // Skip an unanswered call that would not change the state now, because it may be needed later.
    if (call.answer === null && key === this.#model.keyOf(state)) return null
    if (run.calls.some((_, at) => this.#isTooEarly(run, at, index, key))) return null
    this.#flip(index)
    const isLimited = Number.isFinite(this.#runMax) && call.answer === null
    const runLength = isLimited ? run.calls.length + 1 : 0
    const isDeadEnd = this.#model.isDeadEnd?.(index, (other) => this.#isTaken[other] === 1) ?? false
    if (isDeadEnd || !this.#visit(`${this.#hashA},${this.#hashB},${runLength}/${key}`)) {
      this.#flip(index)
      return null
    }
    if (event.call >= 0) {
      unlink(event)
      unlink(event.answer as Event)
      this.#answersLeft -= 1
    }
    return next
  }

  /** Whether `next` fixes part of the mismatch between `state` and this call's response. */
  #fixesMismatch(state: State, next: State, call: number): boolean {
    const { input, answer } = this.#call(call)
    assert(answer !== null && this.#model.mismatchMask !== undefined)
    const wrong = this.#model.mismatchMask(state, input, answer.output)
    return (wrong & ~this.#model.mismatchMask(next, input, answer.output)) !== 0
  }

  /**
   * Records a visit to this state. Returns false if it was already visited with the same unanswered calls still available,
   * or a superset of them.
   */
  #visit(mark: string): boolean {
    const taken = this.#unansweredTaken
    const before = this.#visited.get(mark) ?? []
    if (before.some((other) => (other & ~taken) === 0n)) return false
    this.#visited.set(mark, [...before.filter((other) => (taken & ~other) !== 0n), taken])
    return true
  }

  /**
   * True if call `at` of the run need not precede `next`, which leads to the state `key`: omitting the call,
   * or moving it after `next`, reaches the same state.
   */
  #isTooEarly(run: Run<State>, at: number, next: number, key: string): boolean {
    const moved = run.calls[at] as number
    const isAnswered = this.#call(next).answer !== null
    let state: State | null = run.before
    for (const [place, index] of run.calls.entries()) {
      if (place !== at) state = state === null ? null : this.#step(state, index)
    }
    state = state === null ? null : this.#step(state, next)
    if (state === null) return false
    if (this.#model.keyOf(state) === key) return true
    // If two unanswered calls commute, only their order of invocation is explored.
    const isOrdered = at !== run.calls.length - 1 || this.#call(moved).invokedAt < this.#call(next).invokedAt
    if (!isAnswered && isOrdered) return false
    state = this.#step(state, moved)
    return state !== null && this.#model.keyOf(state) === key
  }

  #step(state: State, index: number): State | null {
    const call = this.#call(index)
    return this.#model.step(state, call.input, call.answer?.output)
  }

  #indexAt({ event, unanswered }: Cursor): number {
    return event.call >= 0 ? event.call : (this.#unanswered[unanswered] as number)
  }

  #putBack(cursor: Cursor): void {
    const { event } = cursor
    this.#flip(this.#indexAt(cursor))
    if (event.call < 0) return
    relink(event.answer as Event)
    relink(event)
    this.#answersLeft += 1
  }

  #flip(index: number): void {
    this.#wantedFor = null
    this.#isTaken[index] = 1 - (this.#isTaken[index] as number)
    const bit = this.#bitOf.get(index)
    if (bit !== undefined) {
      this.#unansweredTaken ^= bit
      return
    }
    this.#hashA ^= mix(index * 2 + 1)
    this.#hashB ^= mix(index * 2 + 2)
  }
}

function findTwins(unanswered: readonly number[], nameOf: (index: number) => string | null): Int32Array {
  const twins = new Int32Array(Math.max(0, ...unanswered) + 1).fill(-1)
  const last = new Map<string, number>()
  for (const index of unanswered) {
    const name = nameOf(index)
    if (name === null) continue
    twins[index] = last.get(name) ?? -1
    last.set(name, index)
  }
  return twins
}

function mix(word: number): number {
  let mixed = Math.imul(word, 0x9e37_79b1)
  mixed = Math.imul(mixed ^ (mixed >>> 15), 0x85eb_ca77)
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2_ae3d)
  return mixed ^ (mixed >>> 16)
}

/** Links the invocations and responses of the answered calls in time order, after a sentinel head. */
function makeEvents<Input, Output>(calls: readonly Call<Input, Output>[]): Event {
  const timed: { readonly order: number; readonly event: Event }[] = []
  calls.forEach(({ answer, invokedAt }, index) => {
    if (answer === null) return
    assert(answer.at >= invokedAt, 'a response precedes its invocation')
    const end: Event = { at: answer.at, call: -1, owner: index, answer: null, previous: null, next: null }
    timed.push({ order: 1, event: end })
    timed.push({
      order: 0,
      event: { at: invokedAt, call: index, owner: index, answer: end, previous: null, next: null },
    })
  })
  // At equal times invocations come first, so the operations overlap, which is the weaker constraint.
  timed.sort((left, right) => left.event.at - right.event.at || left.order - right.order)
  const head: Event = {
    at: Number.NEGATIVE_INFINITY,
    call: -1,
    owner: -1,
    answer: null,
    previous: null,
    next: null,
  }
  let last = head
  for (const { event } of timed) {
    last.next = event
    event.previous = last
    last = event
  }
  return head
}

function unlink(event: Event): void {
  if (event.previous !== null) event.previous.next = event.next
  if (event.next !== null) event.next.previous = event.previous
}

function relink(event: Event): void {
  if (event.previous !== null) event.previous.next = event
  if (event.next !== null) event.next.previous = event
}
