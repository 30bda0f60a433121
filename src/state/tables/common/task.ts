/** Long computations that yield between steps, so that their caller can run other work or cancel them. */

/** The caller must run a started task to its end, or end it early, so that it releases what it holds. */
export type Task<Result> = Generator<void, Result, void>

/** Runs all remaining steps. */
export function finish<Result>(task: Task<Result>): Result {
  for (;;) {
    const step = task.next()
    if (step.done === true) return step.value
  }
}

/** Runs at most `stepsMax` steps. If the task needs more, ends it and returns null. */
export function finishWithin<Result>(task: Task<Result | null>, stepsMax: number): Result | null {
  for (let steps = 0; steps < stepsMax; steps++) {
    const step = task.next()
    if (step.done === true) return step.value
  }
  task.return(null)
  return null
}

/** Ends the task and returns null as soon as `isWanted` is false before a step. */
export function* runWhile<Result>(task: Task<Result | null>, isWanted: () => boolean): Task<Result | null> {
  try {
    while (isWanted()) {
      const step = task.next()
      if (step.done === true) return step.value
      yield
    }
    return null
  } finally {
    task.return(null)
  }
}

export type TaskBudget = {
  readonly stepsMax: number
  /** The limit on the time inside the task's steps. The pauses between them do not count. */
  readonly workMsMax: number
  readonly monotonicMs: () => number
}

/** Ends the task and returns `otherwise` if it needs a further step after it has spent either part of its budget. */
export function* withinBudget<Result>(
  task: Task<Result>,
  budget: TaskBudget,
  otherwise: Result,
): Task<Result> {
  const { stepsMax, workMsMax, monotonicMs } = budget
  try {
    for (let steps = 1, workMs = 0; ; steps++) {
      const startedMs = monotonicMs()
      const step = task.next()
      if (step.done === true) return step.value
      workMs += monotonicMs() - startedMs
      if (steps === stepsMax || workMs >= workMsMax) return otherwise
      yield
    }
  } finally {
    task.return(otherwise)
  }
}
