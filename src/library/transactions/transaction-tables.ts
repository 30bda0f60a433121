/**
 * The table objects of a transaction. Building a table's converters and decoders costs more than a statement, so all
 * transactions of a `Database` share them, and `tx.table()` only binds them to its own attempt.
 */

import type { Collection } from '../../api/api.ts'
import type { CallOperation } from '../../api/operations/table.ts'
import type { TransactionCollection } from '../../api/transaction-types.ts'
import { takeSignal } from '../abortable.ts'
import { nameOf } from '../atomic.ts'
import { copyOf } from '../copy-values.ts'
import type { Declaration } from '../tables/declaration.ts'
import type { NamedRules } from '../tables/named-rules.ts'
import { bindCalls, type RunStatement, TableCalls, type TrackCall } from '../tables/table-calls.ts'
import { declaredFields } from '../tables/tables.ts'

export type Named = string | { readonly name: string }

const NAMES_MAX = 1_024

export class TransactionTables {
  readonly #namedRules: NamedRules
  readonly #copy: typeof copyOf | undefined
  readonly #calls = new WeakMap<Declaration, Map<string, TableCalls>>()

  /** A transaction sends its statements again at the commit, so their values are copied. A procedure does not. */
  constructor(
    namedRules: NamedRules,
    { keepsStatements }: { readonly keepsStatements: boolean } = { keepsStatements: true },
  ) {
    this.#namedRules = namedRules
    this.#copy = keepsStatements ? copyOf : undefined
  }

  /** Implements `tx.table()`. Each call of the result passes through `track`, and its statements go to `run`. */
  open(handle: Named, run: RunStatement, track: TrackCall): TransactionCollection<Collection> {
    const name = nameOf(handle)
    const declaration = declaredFields(handle)
    const plain = bindCalls(this.#callsOf(name, declaration), run, track)
    if (declaration.withRelations === undefined) return plain
    return declaration.withRelations(plain, {
      call: readsThrough(run),
      track: (_method, read) => track(read),
    })
  }

  #callsOf(name: string, declaration: Declaration): TableCalls {
    const byName = this.#calls.get(declaration) ?? new Map<string, TableCalls>()
    const known = byName.get(name)
    if (known !== undefined) return known
    const calls = new TableCalls(name, declaration, this.#namedRules, this.#copy)
    if (byName.size >= NAMES_MAX) byName.clear()
    this.#calls.set(declaration, byName.set(name, calls))
    return calls
  }
}

/** Turns a read with relations into one statement. */
function readsThrough(run: RunStatement): CallOperation {
  const call = async (operation: 'get', table: string, ...args: unknown[]): Promise<unknown> => {
    const signal = takeSignal(args)
    return run(['Query', table, operation, copyOf(args) as unknown[]], signal)
  }
  return call as CallOperation
}
