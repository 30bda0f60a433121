/**
 * The statements of a commit must see each other's writes, so each attempt runs them as one program of the executor.
 * This module builds and runs that program, and reduces its conclusion to a verdict, which the log entry records for
 * retries.
 */

import assert from 'node:assert/strict'
import { changedByDelete } from '../../../collections/catalog/references.ts'
import type {
  Conclusion,
  Program,
  ProgramStatement,
  RowOperation,
  ShardOutput,
} from '../../../collections/executor/program.ts'
import type { RejectionFields } from '../../../collections/executor/rejection.ts'
import { comparedIn } from '../statements/row-plan.ts'
import { runStatements, ShardAttempts } from '../statements/run-statements.ts'
import type { ShardAttempt } from '../statements/shard-attempt.ts'
import { type CommitMode, isGroup, isTransaction } from './commit-request.ts'
import { unchangedWatches } from './read-guards.ts'
import type { PlannedStatement } from './resolve-statements.ts'

/**
 * What an attempt has decided. It `isStale` if a statement of a transaction has another result now, or if a group would
 * not have the same effect as its members run one by one.
 */
export type Verdict = {
  readonly results?: readonly unknown[]
  readonly rejection?: RejectionFields
  readonly isStale?: true
  /**
   * The positions of the group's stale transactions: those with a statement whose result has changed since the callback
   * saw it. Their writes are discarded.
   */
  readonly staleMembers?: readonly number[]
}

const UNTOUCHED: ShardOutput = { watches: [], narrowed: null, claimed: null, batches: [] }

export class CommitPlan {
  readonly #attempts = new ShardAttempts()
  readonly #statements: readonly PlannedStatement[]
  readonly #mode: CommitMode
  #outputs: readonly ShardOutput[] = []

  constructor(statements: readonly PlannedStatement[], mode: CommitMode) {
    this.#statements = statements
    this.#mode = mode
    for (const { call, collection, shards } of statements)
      for (const number of shards) this.#attempts.on(call, collection, number)
  }

  /**
   * One item for each shard, in the order in which the statements name them. Every attempt of a request has the same
   * shards, however far it gets.
   */
  get attempts(): readonly ShardAttempt[] {
    return this.#attempts.all
  }

  outputOf({ draft }: ShardAttempt): ShardOutput {
    return this.#outputs[draft] ?? UNTOUCHED
  }

  /**
   * Runs all statements and returns the verdict. Returns null if a generated key is in use, so that the attempt must be
   * planned again.
   */
  async runAll(watches: Program['watches']): Promise<Verdict | null> {
    const mode = this.#mode
    const early = this.#statements.filter(isEarly)
    // Decline a group of commits whose changes would run out of order. A delete by filter runs first. The other changes
    // are joined by table name, which keeps their order only if no table appears under two names.
    if (mode.kind === 'commitGroup' && (early.length > 0 || hasSynonyms(this.#statements)))
      return { isStale: true }
    const rejection = overtakenUpdate(this.#statements, early)
    if (rejection !== null) return { rejection }
    const ordered = early
      .concat(this.#statements.filter((one) => !isEarly(one)))
      .filter(({ shards }) => shards.length > 0)
    const members = membersOf(mode).map(({ isAborted }) => ({
      isAborted,
      statements: [] as ProgramStatement[],
    }))
    const guarded = ordered.filter((one) => guardIn(one) !== undefined)
    if (guarded.length > 0) await Promise.all(guarded.map((one) => this.#attemptOf(one).begin()))
    for (const planned of ordered) {
      const { member = 0 } = planned.request
      const operations = this.#attempts.operationsOf(planned.call, planned.collection, planned.plan)
      const statement = this.#toProgram(planned, Array.isArray(operations) ? operations : await operations)
      ;(members[member] ?? assert.fail('a statement has no member')).statements.push(statement)
    }
    const program = this.#attempts.link({ goal: isGroup(mode) ? 'group' : 'write', watches, members })
    // The statements of a group of commits are joined, so the executor could not check the references after each commit.
    if (mode.kind === 'commitGroup' && program.isLinked) return { isStale: true }
    const { conclusion, shards } = await runStatements(this.attempts, program)
    assert(shards.length === this.attempts.length, 'a write has an output for each shard')
    this.#outputs = shards
    return this.#verdictOf(conclusion, ordered)
  }

  #attemptOf({ call, collection, shards }: PlannedStatement): ShardAttempt {
    return this.#attempts.on(call, collection, shards[0] as number)
  }

  #toProgram(planned: PlannedStatement, operations: readonly RowOperation[]): ProgramStatement {
    const { expectation } = planned.request
    if (expectation === undefined) return { operations }
    if (expectation.kind === 'count') return { operations, expected: expectation.count }
    const [attempt, guard, first] = [
      this.#attemptOf(planned),
      guardIn(planned),
      operations[0] as RowOperation,
    ]
    // If the schema has changed since the statement was planned, compare the fields of the new schema. Otherwise use the
    // planned collection, because the rows lack any field that was added since.
    const isReplanned = attempt.table.schema.revision !== planned.collection.schema.revision
    return {
      operations,
      expected: expectation.kind === 'digest' ? expectation.digest : '',
      compared:
        first.kind === 'reject'
          ? undefined
          : comparedIn(planned, isReplanned ? attempt.collection : planned.collection),
      unchanged: guard === undefined ? undefined : unchangedWatches(guard, attempt, first),
    }
  }

  #verdictOf(conclusion: Conclusion, ordered: readonly PlannedStatement[]): Verdict | null {
    const { kind } = this.#mode
    if (conclusion.kind === 'keyTaken') return null
    // A rejection declines a whole group of transactions. The client then sends each member separately, so that only
    // the one at fault fails.
    if (conclusion.kind === 'rejected')
      return kind === 'transactionGroup' ? { isStale: true } : { rejection: conclusion.rejection }
    const { staleMembers, effects } = conclusion
    if (staleMembers.length > 0) return kind === 'transactionGroup' ? { staleMembers } : { isStale: true }
    if (isTransaction(this.#mode)) return {}
    const byStatement = new Map(ordered.map((one, at) => [one, effects[at]]))
    const results = this.#statements
      .filter(({ request }) => request.output !== undefined)
      .map((one) => one.request.output?.(one.collection, one.plan.summarize(byStatement.get(one) ?? [])))
    return results.length > 0 ? { results } : {}
  }
}

function membersOf(mode: CommitMode): readonly { readonly isAborted: boolean }[] {
  return mode.kind === 'transactionGroup'
    ? mode.members
    : [{ isAborted: mode.kind === 'transaction' && mode.isAborted }]
}

function guardIn({ request: { expectation }, shards }: PlannedStatement): unknown {
  return expectation === undefined || expectation.kind === 'count' || shards.length !== 1
    ? undefined
    : expectation.guard
}

/**
 * Whether the statement runs before all others. In an atomic commit a delete by filter does, so that it matches the
 * rows as they were before the commit.
 */
function isEarly({ request, plan }: PlannedStatement): boolean {
  return request.method === 'Delete' && request.expectation === undefined && plan.selects === 'filter'
}

/**
 * An early delete applies `cascade` and `setNull` early too, so it would delete the children that an earlier update of the
 * commit moves to another parent. Returns the rejection of such a commit, or null.
 */
function overtakenUpdate(
  all: readonly PlannedStatement[],
  early: readonly PlannedStatement[],
): RejectionFields | null {
  for (const deletion of early) {
    const changed = changedByDelete(deletion.call.catalog.known, deletion.collection)
    if (changed.length === 0) continue
    const update = all
      .slice(0, all.indexOf(deletion))
      .find(
        ({ request: { method }, collection, shards }) =>
          (method === 'UpdateRows' || method === 'Upsert') &&
          shards.length > 0 &&
          changed.includes(collection.id),
      )
    if (update === undefined) continue
    return {
      kind: 'parameterInvalid',
      message:
        `a delete by filter runs first in a commit, so the delete from '${deletion.collection.name}' and its onDelete would run before the earlier change of '${update.collection.name}'; ` +
        'to keep the order of the calls, delete by ID or use db.transaction(), or else call deleteManyRows() first',
      fields: undefined,
    }
  }
  return null
}

/** Whether two names refer to one collection. */
function hasSynonyms(all: readonly PlannedStatement[]): boolean {
  const statements = all.filter(({ shards }) => shards.length > 0)
  const names = new Set(statements.map(({ request }) => request.collection_name))
  return new Set(statements.map(({ collection }) => collection.id)).size < names.size
}
