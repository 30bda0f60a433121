/**
 * The interface between `procedure()` and the node that runs its result. A bundled module has its own copy of this package, so the
 * two sides share no class and no module state, and exchange only functions and plain data.
 */

import type { ByteString } from '../base/bytes.ts'
import type { ErrorFields } from './holdfast-error.ts'
import type { FieldHistory } from './operations/schema/alter-operations.ts'
import type { DeclaredConstraints } from './operations/schema/declared-constraints.ts'
import type { Statement } from './operations/transaction-statements.ts'

/** The property under which a procedure has its `ProcedureCode`. */
export const PROCEDURE_CODE: unique symbol = Symbol.for('holdfast.procedure')

export type ProcedureCode = {
  /** The release of the package that has built it. The form of a statement differs between releases. */
  readonly release: string
  readonly tables: readonly { readonly name: string; readonly constraints: DeclaredConstraints | undefined }[]
  readonly queues: readonly string[]
  /** Calls the application's function. It may return a promise, or throw. */
  run(session: ProcedureSession, argument: unknown): unknown
  /** Builds the `HoldfastError` that the function receives, as an instance of the class that the module has imported. */
  errorOf(fields: ErrorFields): Error
}

/** The node's side of one call. Each method throws a result of `errorOf`. */
export interface ProcedureSession {
  /** Equal for two calls if and only if their declared names refer to the same tables. */
  readonly tableIds: string
  /** Executes a statement, and returns its result or a promise of it. It keeps no reference to the statement. */
  run(statement: Statement): unknown
  /** Adds the commands of a queue to the commit. */
  enqueue(queue: string, commands: readonly (readonly ByteString[])[]): void
  complete(id: unknown, token: unknown): void
  historyOf(table: string): FieldHistory
}
