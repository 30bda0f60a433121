/**
 * Shares the view worker between long tasks and incoming messages. A task starts at once, so a short one never waits for a long
 * one. If it outlasts its time slice, it continues in later iterations of the event loop.
 */
import { finish, type Task } from '../vector/task.ts'

const SLICE_MS = 1
/** The longest time that a stream of messages can keep suspended tasks from running. */
const STARVATION_MS = 3
/** Only this many of the oldest tasks take turns, which bounds the memory of their intermediate results. */
const RUNNING_MAX = 8

export class TaskScheduler {
  readonly #suspended: Task<void>[] = []
  readonly #afterSlice: () => void
  #turn = 0
  #resumedMs = 0
  #isScheduled = false

  constructor(afterSlice: () => void) {
    this.#afterSlice = afterSlice
  }

  get suspendedCount(): number {
    return this.#suspended.length
  }

  /** The task must handle its own errors. */
  start(task: Task<void>): void {
    if (runSlice(task)) return
    if (this.#suspended.push(task) === 1) this.#resumedMs = performance.now()
    this.#schedule()
  }

  /** Call after handling a message, because a port delivers many in one iteration of the event loop. */
  resumeIfStarved(): void {
    if (this.#suspended.length > 0 && performance.now() - this.#resumedMs >= STARVATION_MS) this.#resume()
  }

  finishAll(): void {
    for (const task of this.#suspended.splice(0)) finish(task)
  }

  #resume(): void {
    if (this.#turn >= Math.min(RUNNING_MAX, this.#suspended.length)) this.#turn = 0
    const task = this.#suspended[this.#turn]
    if (task === undefined) return
    if (runSlice(task)) this.#suspended.splice(this.#turn, 1)
    else this.#turn += 1
    this.#resumedMs = performance.now()
    this.#afterSlice()
  }

  #schedule(): void {
    if (this.#isScheduled || this.#suspended.length === 0) return
    this.#isScheduled = true
    setImmediate(() => {
      this.#isScheduled = false
      this.#resume()
      this.#schedule()
    })
  }
}

/** True if the task has ended. */
function runSlice(task: Task<void>): boolean {
  const untilMs = performance.now() + SLICE_MS
  do {
    if (task.next().done === true) return true
  } while (performance.now() < untilMs)
  return false
}
