/**
 * Shares the view worker between long tasks and incoming messages. A task starts at once, so a short one never waits for a long
 * one. If it outlasts its time slice, it continues in later iterations of the event loop.
 */
import { Queue } from '../base/queue.ts'
import type { Task } from '../collections/task.ts'

const SLICE_MS = 1
/** The longest time that a stream of messages can keep suspended tasks from running. */
const STARVATION_MS = 3
/** A task counts as long after this many slices. One is too few: a garbage collection or preemption can use it up. */
const SHORT_SLICES_MAX = 8
/** Only this many of the oldest long tasks take turns, which bounds the memory of their intermediate results. */
const RUNNING_MAX = 8

type Suspended = { readonly task: Task<void>; readonly isExempt: boolean; slices: number }

export class TaskScheduler {
  /** Round-robin order. */
  readonly #runnable = new Queue<Suspended>()
  /** Long tasks beyond `RUNNING_MAX`, oldest first. */
  readonly #waiting = new Queue<Suspended>()
  readonly #afterSlice: () => void
  #longCount = 0
  #resumedMs = 0
  #isScheduled = false

  constructor(afterSlice: () => void) {
    this.#afterSlice = afterSlice
  }

  get suspendedCount(): number {
    return this.#runnable.length + this.#waiting.length
  }

  /** The task must handle its own errors. An exempt task never counts as long, so it keeps no other task waiting. */
  start(task: Task<void>, isExempt = false): void {
    if (runSlice(task)) return
    if (this.suspendedCount === 0) this.#resumedMs = performance.now()
    this.#runnable.push({ task, isExempt, slices: 1 })
    this.#schedule()
  }

  /** Call after handling a message, because a port delivers many in one iteration of the event loop. */
  resumeIfStarved(): void {
    if (this.suspendedCount > 0 && performance.now() - this.#resumedMs >= STARVATION_MS) this.#resume()
  }

  finishAll(): void {
    while (this.suspendedCount > 0) this.#resume()
  }

  #resume(): void {
    const next = this.#runnable.shift()
    if (next === undefined) return
    if (!runSlice(next.task)) {
      if (!next.isExempt) next.slices += 1
      const mustWait = next.slices === SHORT_SLICES_MAX && ++this.#longCount > RUNNING_MAX
      if (mustWait) this.#waiting.push(next)
      else this.#runnable.push(next)
    } else if (next.slices >= SHORT_SLICES_MAX) {
      this.#longCount -= 1
      const admitted = this.#waiting.shift()
      if (admitted !== undefined) this.#runnable.push(admitted)
    }
    this.#resumedMs = performance.now()
    this.#afterSlice()
  }

  #schedule(): void {
    if (this.#isScheduled || this.suspendedCount === 0) return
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
