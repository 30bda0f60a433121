/**
 * The background work of a node's views, in short steps (docs/internals/design/tables/view-maintenance.md). Tasks, such as compactions, run
 * one at a time and in order. Between their steps, the views take turns at analyzing their new texts.
 */
import { Queue } from '../../base/containers/queue.ts'
import { finish, type Task } from '../../state/tables/common/task.ts'
import type { ShardView } from '../../state/tables/view/shard-view.ts'

/** `resolve` is due when `TextIndexer.processedRows` reaches `rows`. */
type Waiter = { readonly rows: number; readonly resolve: () => void }

export class ViewMaintenance {
  readonly #tasks = new Queue<Task<void>>()
  /** The views that have finished loading. Analysis would delay a load, and be wasted on rows that its later records replace. */
  readonly #loaded = new Map<ShardView, Waiter | null>()
  /** In round-robin order. */
  readonly #analyzing = new Set<ShardView>()
  #schedule: (steps: Task<void>) => void = finish
  #isScheduled = false

  /** `schedule` must run the steps, between other calls on the views. Without it, the call that causes work completes it. */
  runWith(schedule: (steps: Task<void>) => void): void {
    this.#schedule = schedule
  }

  /** There is work, whose steps have been passed to `schedule`. */
  get isScheduled(): boolean {
    return this.#isScheduled
  }

  add(task: Task<void>): void {
    this.#tasks.push(task)
    this.#wake()
  }

  /** Resolves once the view's current rows are analyzed and the queued tasks have ended, or the view is closed. */
  finishLoad(view: ShardView): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#loaded.set(view, { rows: view.texts.processedRows + view.texts.pendingRows, resolve })
    if (view.texts.pendingRows > 0) this.changed(view)
    else this.#release(view)
    return promise
  }

  changed(view: ShardView): void {
    if (!this.#loaded.has(view) || view.texts.pendingRows === 0) return
    this.#analyzing.add(view)
    this.#wake()
  }

  close(view: ShardView): void {
    this.#loaded.get(view)?.resolve()
    this.#loaded.delete(view)
    this.#analyzing.delete(view)
  }

  /** Runs one step of the oldest task. False if there is none. */
  stepTask(): boolean {
    const task = this.#tasks.first
    if (task?.next().done === true) this.#tasks.shift()
    return task !== undefined
  }

  #stepAnalysis(): boolean {
    const [view] = this.#analyzing
    if (view === undefined) return false
    this.#analyzing.delete(view)
    // A compaction may have passed the rows that would be analyzed now.
    const isUnfinished = view.compactor.isActive || view.unlessCorrupt(() => view.texts.step()) === true
    if (isUnfinished) this.#analyzing.add(view)
    if (!isUnfinished || view.texts.processedRows >= (this.#loaded.get(view)?.rows ?? 0)) this.#release(view)
    return true
  }

  #release(view: ShardView): void {
    const waiter = this.#loaded.get(view) ?? null
    this.#loaded.set(view, null)
    if (waiter !== null) this.add(callLater(waiter.resolve))
  }

  #wake(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#schedule(this.#steps())
  }

  *#steps(): Task<void> {
    while (this.#tasks.length + this.#analyzing.size > 0) {
      if (this.stepTask()) yield
      if (this.#stepAnalysis()) yield
    }
    this.#isScheduled = false
  }
}

function* callLater(call: () => void): Task<void> {
  yield
  call()
}
