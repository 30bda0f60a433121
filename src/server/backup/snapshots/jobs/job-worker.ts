/** Runs the unfinished tasks of one claimed job, reports their states, and publishes the result. Rejects if a task fails. */
import type { Job, Lane } from '../../../../state/tables/jobs/job.ts'
import type { JobKind, JobPlan, Task } from './job-kind.ts'
import { type RetryContext, retryTask } from './retry-task.ts'

/** The maximum number of a job's tasks that run concurrently, which bounds its memory use. */
const PARALLEL_LANES = 2
/** The minimum interval between progress reports, each of which is a log entry of the control group. */
const REPORT_MS = 250

export type WorkerContext = RetryContext & {
  readonly onProgress: () => void
  readonly onTaskCompleted: (tookMs: number) => void
}

export class JobWorker<Kind extends Job> {
  readonly #kind: JobKind<Kind>
  readonly #job: Kind
  readonly #context: WorkerContext
  readonly #fractions = new Map<Task, number>()
  #lanes: Lane[] = []
  #reportedMs = 0

  constructor(kind: JobKind<Kind>, job: Kind, context: WorkerContext) {
    this.#kind = kind
    this.#job = job
    this.#context = context
  }

  async run(): Promise<void> {
    const context = this.#context
    const plan = await retryTask(context, () => this.#kind.plan(this.#job, context.signal))
    this.#lanes = plan.lanes.map((tasks, at) => {
      const completed = this.#job.lanes[at]?.completed ?? 0
      for (const [index, task] of tasks.entries()) this.#fractions.set(task, index < completed ? 1 : 0)
      return { tasks: tasks.length, completed, isStarted: false }
    })
    const queue = plan.lanes.keys()
    const drain = async (): Promise<void> => {
      for (const at of queue) await this.#runLane(plan, at)
    }
    await Promise.all(Array.from({ length: PARALLEL_LANES }, drain))
    await retryTask(context, () => this.#report())
    await retryTask(context, () => plan.publish())
  }

  async #runLane(plan: JobPlan, at: number): Promise<void> {
    const context = this.#context
    const tasks = plan.lanes[at] as readonly Task[]
    for (let { completed } = this.#lanes[at] as Lane; completed < tasks.length; completed++) {
      const task = tasks[completed] as Task
      const startedMs = context.clock.monotonicMs()
      this.#lanes[at] = { tasks: tasks.length, completed, isStarted: true }
      await retryTask(context, () => this.#report())
      await retryTask(context, () => task.run(context.signal, (fraction) => this.#advance(task, fraction)))
      this.#lanes[at] = { tasks: tasks.length, completed: completed + 1, isStarted: false }
      await this.#advance(task, 1)
      context.onTaskCompleted(context.clock.monotonicMs() - startedMs)
    }
  }

  async #advance(task: Task, fraction: number): Promise<void> {
    const context = this.#context
    this.#fractions.set(task, fraction)
    context.onProgress()
    if (context.clock.monotonicMs() - this.#reportedMs >= REPORT_MS)
      await retryTask(context, () => this.#report())
  }

  #report(): Promise<void> {
    this.#reportedMs = this.#context.clock.monotonicMs()
    let [done, total] = [0, 0]
    for (const [{ weight }, fraction] of this.#fractions) {
      done += weight * fraction
      total += weight
    }
    const progress = total === 0 ? 0 : Math.floor((100 * done) / total)
    const { id, epoch } = this.#job
    return this.#kind.update(id, { kind: 'report', epoch, lanes: [...this.#lanes], progress })
  }
}
