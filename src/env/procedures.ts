/**
 * The part of the host that runs the code of procedures (docs/internals/design/tables/procedures.md). That code comes from the
 * operator, and may be faulty, so the host records which call is running and attributes each error to the call that caused it.
 */

/** One call of a procedure. It also owns the timers and promises that its code creates, which may outlive it. */
export type ProcedureRun = {
  readonly procedure: string
  /** Covers the database, the tenant and the argument. With `procedure`, it identifies the call when it is sent again. */
  readonly identity: string
  /** Receives an exception or a rejection that the code has not handled. Returns false if that is too late to fail the call. */
  onUnhandled(error: unknown): boolean
  /** Fails the call whatever its code does next. `problem` continues a sentence that starts with the procedure's name. */
  abandon(problem: string): void
}

export interface ProcedureHost {
  /**
   * Runs a task to its end. Between two steps, it lets all pending microtasks run. After a step that resolves a promise, the next
   * step therefore finds the code of the procedure either ended or waiting.
   */
  drive<Result>(task: Generator<void, Result, void>): Promise<Result>
  /** Whether the task has run for so long that it should end its step, so that the thread can serve other requests. */
  isSliceOver(): boolean
  /** Runs the first part of a call's code. Returns a function which announces that the code continues after the current step. */
  start(run: ProcedureRun, code: () => void): () => void
  /** Delays the next step until unhandled rejections have been reported, which takes a turn of the event loop. */
  awaitRejections(): void
  /** Why the call must not run, in the form of `abandon`. Null unless an earlier call has forced a restart of the thread. */
  refusalOf(run: ProcedureRun): string | null
  /** Logs an error that indicates a bug in a procedure. */
  report(procedure: string, error: unknown): void
}
