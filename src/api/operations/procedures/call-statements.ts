/**
 * Plans and runs the statements of one call. The planner and the executor are those of a transaction, so a statement has the same
 * result and the same errors in both.
 */

import assert from 'node:assert/strict'
import { isBucketed } from '../../../base/buckets.ts'
import { areKeysDeclared } from '../../../server/tables/statements/auto-ids.ts'
import type { RowPlan } from '../../../server/tables/statements/row-plan.ts'
import { isLinked } from '../../../state/tables/catalog/references.ts'
import { crossShardError } from '../../../state/tables/catalog/shard-rule.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import type { Task } from '../../../state/tables/common/task.ts'
import type { Draft } from '../../../state/tables/executor/draft.ts'
import { rollBack, runStatement, savepointOf } from '../../../state/tables/executor/execute.ts'
import type { BatchOutcome, ProcedureCall } from '../../../state/tables/executor/procedure-calls.ts'
import type { RowOperation } from '../../../state/tables/executor/program.ts'
import { ReferenceKeeper } from '../../../state/tables/executor/reference-keeper.ts'
import { KeyTaken } from '../../../state/tables/executor/rejection.ts'
import { requireUnique } from '../../../state/tables/executor/unique-rows.ts'
import { invalidArgument } from '../../arguments.ts'
import { type Statement, statementRequest } from '../transaction-statements.ts'
import { BY_NAME, type Use } from '../write-operations.ts'
import type { BatchScope, Granted } from './batch-scope.ts'

const IN_TRANSACTION: Use = { kind: 'transaction', isLocal: true }

export class CallStatements {
  readonly givenKeys: BatchOutcome['givenKeys'][number][] = []
  readonly #scope: BatchScope
  readonly #granted: Granted
  readonly #call: ProcedureCall
  readonly #drafts: readonly Draft[]
  #keeper: ReferenceKeeper | null = null
  /** The number of keys that the call has generated, by table ID. */
  #keyCounts: Map<number, number> | undefined

  constructor(scope: BatchScope, granted: Granted, call: ProcedureCall, drafts: readonly Draft[]) {
    this.#scope = scope
    this.#granted = granted
    this.#call = call
    this.#drafts = drafts
    // Earlier calls have checked their own rows.
    for (const { affected } of drafts) if (affected.length > 0) affected.length = 0
  }

  tableNamed(name: string): Table {
    const table = this.#granted.tables.get(name)
    if (table !== undefined) return table
    throw invalidArgument(`procedure '${this.#call.name}' does not declare the table '${name}'`)
  }

  /** Returns the result that a preview would. A statement that throws has no effect. */
  *execute(statement: Statement): Task<unknown> {
    const request = statementRequest(BY_NAME, statement, {}, IN_TRANSACTION)
    const table = this.tableNamed(request.name)
    if (request.planner === undefined) return request.emptyOutput
    const related = request.related?.map(({ name }) => this.tableNamed(name))
    const plan = request.planner(this.#scope, table, related)
    if (isBucketed(table.id)) this.#requireTenant(table, plan)
    if (plan.givenKeys?.length) this.#recordGivenKeys(table, plan.shards, plan.givenKeys)
    const keeper = isLinked(table) ? (this.#keeper ??= new ReferenceKeeper(this.#drafts)) : null
    for (;;) {
      const operations = this.#operationsOf(table, plan)
      const savepoint = operations.length > 1 ? savepointOf(this.#drafts) : null
      try {
        const effects = yield* runStatement({ operations }, this.#drafts, keeper)
        return request.output?.(table, plan.summarize(effects))
      } catch (error) {
        if (savepoint !== null) rollBack(this.#drafts, savepoint)
        if (!(error instanceof KeyTaken)) throw error
      }
    }
  }

  /** Throws a `Rejection` if the rows that were written since the savepoint violate a reference or a unique constraint. */
  *checkConstraints(savepoint: readonly number[]): Task<void> {
    if (this.#keeper !== null) yield* this.#keeper.check()
    for (let at = 0; at < savepoint.length; at++) {
      const draft = this.#drafts[at] as Draft
      if (draft.affected.length > 0) yield* requireUnique(draft, savepoint[at])
    }
  }

  #requireTenant(table: Table, { related, shardValues }: RowPlan): void {
    const tenant = { table, shardValues: [this.#call.tenant ?? ''] }
    const error = crossShardError([tenant, ...(related ?? [{ table, shardValues }])])
    if (error !== null) throw error
  }

  #recordGivenKeys(table: Table, shards: readonly number[], keys: readonly number[]): void {
    if (!areKeysDeclared(table, keys)) this.#scope.refuseUndeclared(table, keys)
    for (const number of shards) this.givenKeys.push([this.#draftOf(table, number), keys])
  }

  #operationsOf(table: Table, plan: RowPlan): RowOperation[] {
    const shared = plan.sharedKeys && this.#generateKeys(table, plan.sharedKeys.count)
    const operations: RowOperation[] = []
    for (const number of plan.shards) {
      const firstKey = plan.countNewKeys ? this.#generateKeys(table, plan.countNewKeys(number)) : shared
      // The shard does not compare the generated keys with those that a call of the same command has chosen, so the executor must.
      const keys = firstKey === undefined ? undefined : { firstKey, onTakenKey: 'replan' as const }
      operations.push(plan.operationIn({ table, number, draft: this.#draftOf(table, number) }, keys))
    }
    return operations
  }

  #generateKeys(table: Table, count: number): number {
    this.#keyCounts ??= new Map()
    const total = (this.#keyCounts.get(table.id) ?? 0) + count
    this.#keyCounts.set(table.id, total)
    return this.#scope.takeKeys(this.#granted, table, count, total)
  }

  #draftOf(table: Table, number: number): number {
    return this.#scope.draftOf(table, number) ?? assert.fail('a frame has the shards of its tenants')
  }
}
