/** The types of `procedure()` and `db.procedures`. Part of the public API: see docs/guide/procedures.md. */

import type { Job } from './queue-types.ts'
import type { RelatedTable } from './relation-types.ts'
import type { TableOptions, TypedCollection } from './schema-types.ts'
import type { Collection } from './table-types.ts'
import type { TransactionCollection, TransactionCommands } from './transaction-types.ts'
import type { CollectionOptions, Unique } from './value-types.ts'

/** Maps the name of each table to its options, as `db.tables.get()` takes them. `{}` declares a table without a schema. */
export type ProcedureTables = Readonly<Record<string, TableOptions | CollectionOptions<Unique>>>

/** The handle that `db.tables.get()` returns for the options of each table. */
export type HandlesOf<T> = {
  readonly [Name in keyof T]: T[Name] extends infer O extends TableOptions
    ? TypedCollection<O, O extends { readonly shardBy: infer Key extends string } ? Key : never>
    : Collection
}

/** What a procedure uses. The node must know that before a call runs, to check privileges and to order the call among other writes. */
export type ProcedureOptions<T, R> = {
  /** At least one table. Either all of them are sharded, or none is. */
  readonly tables: T
  /** The relations between those tables, as `db.tables.relate()` takes them. */
  readonly relations?: R
  /** The queues to which the procedure adds jobs, or whose jobs it completes. */
  readonly queues?: readonly string[]
}

/** The `tx` of a procedure: a {@link Transaction} on the declared tables and queues, without keys. */
export interface ProcedureTransaction<T, R = {}>
  extends Pick<TransactionCommands, 'enqueue' | 'enqueueBatch'> {
  /** Returns a declared table. */
  table<Name extends keyof T & string>(
    name: Name,
  ): TransactionCollection<
    [keyof R] extends [never] ? HandlesOf<T>[Name] : RelatedTable<HandlesOf<T>, R, Name>
  >
  /** Completes a job that the caller has passed as the argument, or as a property of it. If its lease is lost, the call rejects with `leaseLost`. */
  complete(job: Pick<Job<unknown>, 'id' | 'token'>): void
}

/** The result of `procedure()`. Its module must export it, and the name of the export is the name of the procedure. */
export interface Procedure<Argument = unknown, Result = unknown, T = unknown> {
  /**
   * Exists only for the compiler.
   *
   * @hidden
   */
  readonly '~procedure': { readonly argument: Argument; readonly result: Result; readonly tables: T }
}

export type ProcedureCallOptions = {
  /** The value of the shard key that the call covers. A procedure on sharded tables requires it, and no other accepts it. */
  readonly tenant?: string | number | bigint | undefined
  /** Drops the call if it has not been sent yet. It then rejects with the signal's reason, and has not run. */
  readonly signal?: AbortSignal | null | undefined
}

type TypesOf<P> = P extends Procedure ? P['~procedure'] : Procedure['~procedure']
type NamesIn<Module> = {
  [Name in keyof Module & string]: Module[Name] extends Procedure ? Name : never
}[keyof Module & string]
type IsSharded<T> = true extends {
  [Name in keyof T]: T[Name] extends { readonly shardBy: string } ? true : false
}[keyof T]
  ? true
  : false

/** The parameters of `call()` after the name. */
type CallParameters<
  P,
  Argument = TypesOf<P>['argument'],
  Tables = TypesOf<P>['tables'],
> = unknown extends Tables
  ? [argument?: unknown, options?: ProcedureCallOptions]
  : IsSharded<Tables> extends true
    ? [
        argument: Argument,
        options: ProcedureCallOptions & { readonly tenant: NonNullable<ProcedureCallOptions['tenant']> },
      ]
    : undefined extends Argument
      ? [argument?: Argument, options?: ProcedureCallOptions]
      : [argument: Argument, options?: ProcedureCallOptions]

/** Calls the procedures of the node's module: `db.procedures`. `Module` is the type of that module, as in `connect<typeof procedures>(url)`. */
export interface Procedures<Module> {
  /**
   * Runs a procedure in the node as one serializable transaction, and resolves with its result once its writes are durable. It
   * never conflicts, and applies exactly once. The argument and the result can hold whatever a row can.
   *
   * @example
   * await db.procedures.call('transfer', { from: 1, to: 2, cents: 500 })
   * @throws The procedure's error, with its `name`, `message` and `code`; `uniqueViolation`; `foreignKeyViolation`;
   * `procedureNotFound`; `procedureFailed` if the procedure breaks a limit.
   */
  call<Name extends NamesIn<Module>>(
    name: Name,
    ...parameters: CallParameters<Module[Name]>
  ): Promise<TypesOf<Module[Name]>['result']>
}

/** The type of a module that the compiler does not know. Any name can be called with any argument. */
// oxlint-disable-next-line typescript/no-explicit-any -- only `any` makes the database of every module assignable to a plain `Database`
export type AnyModule = any
