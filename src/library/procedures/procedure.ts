/**
 * Implements `procedure()`. Its result runs in the node, where it gives the application's function the table objects of an ordinary
 * transaction. Their statements go to a session of the node instead of a connection (docs/internals/design/tables/procedures.md).
 */

import type { Argument, Collection } from '../../api/api.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../../api/arguments.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import { PROCEDURE_CODE, type ProcedureCode, type ProcedureSession } from '../../api/procedure-contract.ts'
import type {
  HandlesOf,
  Procedure,
  ProcedureOptions,
  ProcedureTables,
  ProcedureTransaction,
} from '../../api/procedure-types.ts'
import type { BatchOptions, JobOptions } from '../../api/queue-types.ts'
import type { CheckedRelations, Relations } from '../../api/relation-types.ts'
import type { Transaction } from '../../api/transaction-types.ts'
import { HOLDFAST_VERSION } from '../../base/version.ts'
import { nameOf } from '../atomic.ts'
import type { HandleOptions } from '../field-rules.ts'
import { createPolicy } from '../handle-policy.ts'
import { encodeCommand } from '../keys.ts'
import { addCommand, batchCommands, checkText } from '../queues/queue-calls.ts'
import { withRelationsOf } from '../relations/relate.ts'
import { linkTables } from '../relations/relation-graph.ts'
import { declaredConstraintsOf } from '../tables/constraint-check.ts'
import { declarationOf, UNTYPED } from '../tables/declaration.ts'
import { SchemaFollower } from '../tables/schema-follower.ts'
import type { RunStatement } from '../tables/table-calls.ts'
import { withDeclaration } from '../tables/tables.ts'
import { type Named, TransactionTables } from '../transactions/transaction-tables.ts'
import { checkUnknownOptions } from '../unknown-options.ts'
import { andThen, promiseOf } from '../when-settled.ts'

/** A procedure needs a scope for each database, and a new one whenever a name refers to another table. */
const SCOPES_MAX = 1_024

const NO_KEYS = new Proxy({}, { get: () => async () => refuseKeys() }) as Transaction['keys']

/**
 * Declares a transaction that runs in the node, beside the rows, and therefore needs one round trip and never conflicts. Export it
 * from the module that the option `procedures` names, and call it with `db.procedures.call()`.
 *
 * `run` may await only calls on `tx`. The node may run it more than once for one call, so it must have no other effects.
 *
 * @example
 * const view = procedure({ tables: { notes: { schema: { views: 'integer' } } } }, async (tx, id: number) => {
 *   const note = await tx.table('notes').updateOne({ id }, { views: increment(1) })
 *   return note.views
 * })
 * @throws `parameterInvalid` for invalid options.
 */
export function procedure<
  const T extends ProcedureTables,
  const R extends Relations<HandlesOf<T>> = {},
  Input = undefined,
  Result = unknown,
>(
  options: ProcedureOptions<T, R & NoInfer<CheckedRelations<HandlesOf<T>, R>>>,
  run: (tx: ProcedureTransaction<T, R>, argument: Input) => Result | Promise<Result>,
): Procedure<Input, Result, T> {
  checkOptions('procedure()', options, ['tables', 'relations', 'queues'])
  const { tables, relations, queues = [] } = options
  if (
    !isPlainObject(tables) ||
    Object.keys(tables).length === 0 ||
    !Object.values(tables).every(isPlainObject)
  )
    throw invalidArgument(
      'the option tables of procedure() must map the name of at least one table to its options',
    )
  if (!Array.isArray(queues))
    throw invalidArgument('the option queues of procedure() must be an array of names')
  if (typeof run !== 'function') throw invalidArgument('procedure() takes its options and a function')
  const createScope = (): Scope => new Scope(tables as Record<string, HandleOptions>, relations)
  // Building a scope validates the declarations, so a mistake fails the import of the module.
  createScope()
  const scopes = new Map<string, Scope>()
  const code: ProcedureCode = {
    release: HOLDFAST_VERSION,
    tables: Object.entries(tables).map(([name, own]) => ({
      name,
      constraints: declaredConstraintsOf(own as HandleOptions),
    })),
    queues: queues.map((name) => checkText('the name of a queue', name)),
    run(session, argument) {
      if (scopes.size > SCOPES_MAX) scopes.clear()
      const scope = scopes.get(session.tableIds) ?? createScope()
      scopes.set(session.tableIds, scope)
      return run(scope.transactionOf(session) as never, argument as Input)
    },
    errorOf: (fields) => new HoldfastError(fields),
  }
  return { [PROCEDURE_CODE]: code } as unknown as Procedure<Input, Result, T>
}

/** The table objects of a procedure. They learn how a table's fields were renamed, so only the calls on the same tables share them. */
class Scope {
  readonly #handles = new Map<string, Collection>()
  readonly #tables: TransactionTables
  /** The session of the latest statement that has returned. The rounds of several calls can interleave. It tells the followers how a migration has changed a table's fields. */
  #latest: ProcedureSession | undefined

  constructor(tables: Readonly<Record<string, HandleOptions>>, relations: unknown) {
    const policy = createPolicy({})
    const call = async (_operation: unknown, table: string): Promise<unknown> =>
      this.#latest?.historyOf(table)
    for (const [name, options] of Object.entries(tables)) {
      checkUnknownOptions('collections', 'get', [name, options])
      const declared = declarationOf(options)
      const follower = new SchemaFollower({ call: call as never, policy }, name, declared.fields)
      const declaration = declared === UNTYPED ? declared : { ...declared, follower }
      this.#handles.set(name, withDeclaration({ name } as Collection, declaration))
    }
    if (relations !== undefined)
      for (const [name, table] of linkTables(Object.fromEntries(this.#handles), relations))
        this.#handles.set(name, withDeclaration({ name } as Collection, withRelationsOf(table, policy)))
    this.#tables = new TransactionTables(policy.namedRules, { keepsStatements: false })
  }

  transactionOf(session: ProcedureSession): Transaction {
    const opened = new Map<string, unknown>()
    const onResult = (result: unknown): unknown => {
      this.#latest = session
      return result
    }
    const run: RunStatement = (statement) => andThen(session.run(statement), onResult)
    const table = (given: Named): never => {
      const name = nameOf(given)
      const known = opened.get(name)
      if (known !== undefined) return known as never
      const bound = this.#tables.open(this.#handles.get(name) ?? name, run, promiseOf)
      opened.set(name, bound)
      return bound as never
    }
    const add = (queue: string, commands: readonly Argument[][]): void =>
      session.enqueue(queue, commands.map(encodeCommand))
    return {
      attempt: 1,
      keys: NO_KEYS,
      command: refuseKeys,
      table,
      enqueue(queue: Named, data: unknown, options?: JobOptions) {
        const name = nameOf(queue, 'queue')
        add(name, [addCommand(name, data, options)])
      },
      enqueueBatch(queue: Named, items: readonly unknown[], options: BatchOptions<unknown>) {
        const name = nameOf(queue, 'queue')
        add(name, batchCommands(name, items, options))
      },
      complete: (job) => session.complete(job?.id, job?.token),
    }
  }
}

function refuseKeys(): never {
  throw invalidArgument(
    'a procedure has no keys and no commands; keep the value in a table, or use db.transaction()',
  )
}
