/** The messages that `connect()` and a node exchange in HOLDFAST.CALL (docs/internals/formats/library-calls.md). */
import type { ErrorFields } from '../holdfast-error.ts'
import type { Retry } from '../operations/table.ts'

/** The maximum size of a call's encoded arguments, which is enough for the largest transaction. */
export const CALL_BYTES_MAX = 160 * 1024 * 1024

/**
 * The result of the operation `hello`. The node sends the retry rules of its operations and commands, so that the client need not load the
 * modules that define them.
 */
export type Hello = {
  /** The node's wall clock. A node refuses request IDs whose time is far from its own. */
  readonly timeMs: number
  readonly operations: Readonly<Record<string, Retry>>
  /**
   * The commands that a client may send as plain Redis commands instead of through HOLDFAST.CALL, by name or
   * `container|subcommand`.
   */
  readonly commands: Readonly<Record<string, Exclude<Retry, 'idempotent'>>>
}

/** The result of the message `placement`: the shard key of a table, and the group of each of its shards. */
export type TablePlacement = { readonly shardKey: string | null; readonly groups: readonly (number | null)[] }

/** `unavailable`: not executed, and a retry may succeed. `unknown`: perhaps executed. `rejected`: a retry would fail too. */
export type FailureVerdict = 'unavailable' | 'unknown' | 'rejected'

/** `isFinal`: the group has recorded the rejection under the request ID, so no other attempt was or will be applied. */
export type Outcome =
  | readonly [verdict: 'answered', result: unknown]
  | readonly [FailureVerdict, ErrorFields & { readonly isFinal?: true }]
