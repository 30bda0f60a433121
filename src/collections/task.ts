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

/** Calls `checkCancelled` before each further step. If it throws, so does the task. */
export function* cancellable<Result>(task: Task<Result>, checkCancelled: () => void): Task<Result> {
  try {
    let step = task.next()
    while (step.done !== true) {
      try {
        yield
        checkCancelled()
      } catch (error) {
        step = task.throw(error)
        continue
      }
      step = task.next()
    }
    return step.value
  } finally {
    task.return(undefined as Result)
  }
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

/** As `finishWithin`, but yields between the steps, and returns `otherwise` if the task needs more. */
export function* withinSteps<Result>(task: Task<Result>, stepsMax: number, otherwise: Result): Task<Result> {
  let steps = 0
  return (yield* runWhile(task, () => steps++ < stepsMax)) ?? otherwise
}
