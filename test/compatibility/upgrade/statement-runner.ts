/** Runs steps on one node, and returns outcomes that can be compared with another node's: errors as codes, generated IDs as names. */

import { inspect } from 'node:util'
import type { Collection, Database, Row, Transaction } from '../../../src/index.ts'
import { withOperators } from '../../support/written-conditions.ts'
import { GeneratedIds } from './generated-ids.ts'
import { FORMS, type Statement, type Step } from './random-statements.ts'
import type { Table } from './statement-tables.ts'

/** The result of each statement, and that of their commit. A failed commit or transaction has no `results`. */
export type Outcome = { readonly results: readonly unknown[]; readonly end?: unknown }

export class Failure {
  readonly code: string
  /** Printed, but not compared. */
  readonly #message: string

  constructor(error: unknown) {
    const { code, name, message } = error as Error & { readonly code?: string }
    this.code = code ?? name
    this.#message = message
  }

  [inspect.custom](): string {
    return `${this.code}: ${this.#message.slice(0, 300)}`
  }
}

const ROWS_MAX = 16_384

const toFailure = (error: unknown): Failure => new Failure(error)

const handleOf = ({ tables }: Database, { table, isTyped }: Statement): Collection =>
  isTyped ? (tables.get(table.name, table.options as never) as unknown as Collection) : tables.get(table.name)

const invoke = (target: object, method: string, args: readonly unknown[]): unknown =>
  Reflect.apply(Reflect.get(target, method) as () => unknown, target, args)

export function methodOf({ method, args }: Statement, suffix = ''): string {
  const hasCondition = (method === 'update' || method === 'delete') && !Array.isArray(args[0])
  return `${method}${hasCondition ? 'Many' : ''}${suffix}`
}

function sorted<Item>(items: readonly Item[], keyOf: (item: Item) => string): Item[] {
  return items.toSorted((left, right) => keyOf(left).localeCompare(keyOf(right)))
}

async function inOrder(
  statements: readonly Statement[],
  call: (statement: Statement) => Promise<unknown>,
): Promise<unknown[]> {
  const results: unknown[] = []
  for (const statement of statements) results.push(await call(statement))
  return results
}

export class StatementRunner {
  readonly #ids = new GeneratedIds()
  readonly #hasOperators: boolean

  /** A statement has its conditions as data, which a `library` up to 0.12 takes as it is. */
  constructor(library: object) {
    this.#hasOperators = 'gt' in library
  }

  async run(db: Database, { form, writesKey, callers }: Step): Promise<Outcome[]> {
    const { run, rows } = FORMS[form]
    const runCaller = async (statements: readonly Statement[], key: string | null): Promise<Outcome> => {
      if (run === 'commit') return this.#commit(db, statements, key)
      if (run === 'calls')
        return {
          results: await inOrder(statements, (one) => this.#call(handleOf(db, one), one).catch(toFailure)),
        }
      const callback = async (tx: Transaction): Promise<Outcome> => {
        const call = (one: Statement) => this.#call(tx.table(handleOf(db, one)), one)
        const caught = (one: Statement) => call(one).catch(toFailure)
        const results = await (run === 'pipelined'
          ? Promise.all(statements.map(caught))
          : inOrder(statements, run === 'transaction' ? call : caught))
        const outcome = {
          results,
          end: key === null || run === 'readOnly' ? null : await tx.keys.increment(key),
        }
        if (run === 'aborted') throw Object.assign(new Error('aborted'), { outcome })
        return outcome
      }
      return db.transaction(callback, (run === 'readOnly' ? { readOnly: true } : {}) as object)
    }
    const outcomes = await Promise.all(
      callers.map((statements, caller) =>
        runCaller(statements, writesKey ? `counter:${rows === 'shared' ? 0 : caller}` : null).catch(
          (error: unknown) =>
            (error as { outcome?: Outcome }).outcome ?? { results: [], end: toFailure(error) },
        ),
      ),
    )
    return rows === 'hot'
      ? sorted(outcomes, ({ results }) => inspect(results.at(-1), { sorted: true }))
      : outcomes
  }

  async rowsOf(db: Database, table: Table): Promise<Row[]> {
    const rows = await db.tables.get(table.name).query({ limit: ROWS_MAX })
    return table.options.id === 'auto' ? (this.#ids.rename(rows, true) as Row[]) : rows
  }

  async #call(handle: object, statement: Statement): Promise<unknown> {
    return this.#resultOf(statement, await invoke(handle, methodOf(statement), this.#argumentsOf(statement)))
  }

  async #commit(db: Database, statements: readonly Statement[], key: string | null): Promise<Outcome> {
    const commit = db.atomic()
    for (const one of statements)
      invoke(commit, methodOf(one, 'Rows'), [handleOf(db, one), ...this.#argumentsOf(one)])
    if (key !== null) commit.command('incr', key)
    const result = await commit.commit()
    if (!result.ok) return { results: [], end: result }
    const pending: Record<string, unknown[]> = {
      insert: [...(result.inserted ?? [])],
      update: [...(result.updated ?? [])],
    }
    return {
      results: statements.map((one) => this.#resultOf(one, pending[one.method]?.shift())),
      end: { ...result, inserted: result.inserted?.length },
    }
  }

  #argumentsOf({ table, args }: Statement): readonly unknown[] {
    const resolved = table.options.id === 'auto' ? this.#ids.resolve(args) : args
    return this.#hasOperators ? resolved.map(withOperators) : resolved
  }

  #resultOf({ number, table, method }: Statement, result: unknown): unknown {
    if (table.options.id !== 'auto') return result
    if (method === 'insert') this.#ids.record(number, result)
    return this.#ids.rename(result, method === 'update' || method === 'delete')
  }
}
