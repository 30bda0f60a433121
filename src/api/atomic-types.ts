/** The types of `db.atomic()`. Part of the public API: see docs/guide/atomic.md. */

import type { Job, JobOptions } from './queue-types.ts'
import type { Selection } from './schema-types.ts'
import type { Argument, CommandReply, Id, Row } from './value-types.ts'

/** Changes with every write to a key. Null: the key does not exist. */
export type Revision = number | null

export type CommitResult =
  /** `replies` has one entry for each `set`, `setJson`, `delete`, `command`, `enqueue` and `complete`, in order. */
  | { readonly ok: true; readonly replies: CommandReply[] }
  /** Nothing was written. `failedChecks` lists the keys whose revisions differed. */
  | { readonly ok: false; readonly failedChecks: Argument[] }

/** Collects checks and changes, which `commit` applies together or not at all. */
export interface AtomicOperation {
  /** Commits only if the key still has this revision, as read by `keys.revision`. */
  check(key: Argument, revision: Revision): this
  set(key: Argument, value: Argument, options?: { readonly ttlMs?: number }): this
  setJson(key: Argument, value: unknown, options?: { readonly ttlMs?: number }): this
  delete(key: Argument): this
  /** Adds any Redis command that takes explicit keys, except scripts. If it fails, nothing is written. */
  command(name: string, ...args: Argument[]): this
  /**
   * Inserts or replaces whole rows, which must have their primary keys. Pass a collection handle instead of a name to have
   * the rows type-checked.
   */
  upsertRows<R extends object = Row>(
    collection: string | { readonly name: string; readonly upsert: (rows: readonly R[]) => unknown },
    rows: readonly NoInfer<R>[],
  ): this
  /** A filter matches the rows as they were before the commit, so it never deletes a row that the commit writes. */
  deleteRows(collection: string | { readonly name: string }, rows: Selection<Id>): this
  /** Adds a job; its reply is the job's ID. Pass a queue handle instead of a name to have the data type-checked. */
  enqueue<T = unknown>(
    queue: string | { readonly name: string; readonly add: (data: T) => unknown },
    data: NoInfer<T>,
    options?: JobOptions,
  ): this
  /** Completes the job of a handler. If its lease is lost, `commit` rejects with `leaseLost` and writes nothing. */
  complete(job: Job<unknown>): this
  /** Resolves when the commit is durable or a check has failed. Rejects on any other failure. */
  commit(): Promise<CommitResult>
}
