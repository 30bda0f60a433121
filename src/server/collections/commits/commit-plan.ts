/** One attempt of a commit or transaction: builds its program, runs it, and derives the verdict that the log entry records. */

import assert from 'node:assert/strict'
import type { Collection } from '../../../collections/catalog/collections.ts'
import type { StatementOutcome } from '../../../collections/executor/digest.ts'
import { type Comparison, hasExpectedResult } from '../../../collections/executor/execute.ts'
import type {
  Compared,
  Conclusion,
  Program,
  ProgramStatement,
  RowOperation,
  ShardOutput,
} from '../../../collections/executor/program.ts'
import type { RejectionFields } from '../../../collections/executor/rejection.ts'
import { runStatements, ShardAttempts } from '../statements/run-statements.ts'
import type { ShardAttempt } from '../statements/shard-attempt.ts'
import { type CommitMode, isGroup, isTransaction } from './commit-request.ts'
import { unchangedWatches } from './read-guards.ts'
import type { PlannedStatement } from './resolve-statements.ts'

/** `isStale`: a statement of a transaction has another result now, or a group would differ from its members run in turn. */
export type Verdict = {
  readonly results?: readonly unknown[]
  readonly rejection?: RejectionFields
  readonly isStale?: true
  /** The transactions of a group that have written nothing, because a result differs. */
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

  /** In the order of the statements. Every attempt of a request has the same shards, however far it gets. */
  get attempts(): readonly ShardAttempt[] {
    return this.#attempts.all
  }

  outputOf({ draft }: ShardAttempt): ShardOutput {
    return this.#outputs[draft] ?? UNTOUCHED
  }

  /** Null if the attempt must be planned again. */
  async runAll(watches: Program['watches']): Promise<Verdict | null> {
    const mode = this.#mode
    const early = this.#statements.filter(isEarly)
    // A group of commits is joined by name, which keeps the order only if each collection has one.
    if (mode.kind === 'commitGroup' && (early.length > 0 || hasSynonyms(this.#statements)))
      return { isStale: true }
    const ordered = early
      .concat(this.#statements.filter((one) => !isEarly(one)))
      .filter(({ shards }) => shards.length > 0)
    const members = membersOf(mode).map(({ isAborted }) => ({
      isAborted,
      statements: [] as ProgramStatement[],
    }))
    const guarded = ordered.filter((one) => guardIn(one) !== undefined)
    if (guarded.length > 0) await Promise.all(guarded.map((one) => this.#attemptOf(one).begin()))
    const older = new Map<ProgramStatement, (outcome: StatementOutcome) => boolean>()
    for (const planned of ordered) {
      const { expectation, member = 0 } = planned.request
      const operations = this.#attempts.operationsOf(planned.call, planned.collection, planned.plan)
      const statement = this.#toProgram(planned, Array.isArray(operations) ? operations : await operations)
      ;(members[member] ?? assert.fail('a statement has no member')).statements.push(statement)
      if (expectation?.kind === 'version7')
        older.set(statement, (outcome) => expectation.matches(planned, outcome))
    }
    const compare: Comparison = (statement, outcome, table) =>
      older.get(statement)?.(outcome) ?? hasExpectedResult(statement, outcome, table)
    const program = { goal: isGroup(mode) ? 'group' : 'write', watches, members } as const
    const { conclusion, shards } = await runStatements(
      this.attempts,
      program,
      older.size > 0 ? compare : undefined,
    )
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
    // A field that was added since the statement was planned is not in its rows.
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
    // Each member of a declined group is sent again, so that only the one at fault fails.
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

/** An offset applies to the merged rows of several shards, so all of theirs are compared. */
export function comparedIn(
  { request, shards }: PlannedStatement,
  collection: Collection,
): Compared | undefined {
  const compared = request.compared?.(collection)
  return compared === undefined || shards.length === 1 ? compared : { ...compared, offset: 0 }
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

/** In an atomic commit, the filter of a delete matches the rows as they were before the commit. */
function isEarly({ request, plan }: PlannedStatement): boolean {
  return request.method === 'Delete' && request.expectation === undefined && plan.selects === 'filter'
}

/** Whether two names refer to one collection. */
function hasSynonyms(all: readonly PlannedStatement[]): boolean {
  const statements = all.filter(({ shards }) => shards.length > 0)
  const names = new Set(statements.map(({ request }) => request.collection_name))
  return new Set(statements.map(({ collection }) => collection.id)).size < names.size
}
