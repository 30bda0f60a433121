/**
 * Single writes, commits and transactions must all give a statement the same meaning, so they share this executor
 * (docs/internals/design/collections/transactions.md). It runs a program on one store for each shard, and returns the
 * results, the record batches to write, and the reads on which both depend. It changes no store. execute.test.ts has
 * examples.
 *
 * Failure model: an error that depends on the stored rows, such as a duplicate value, is returned as the program's
 * conclusion. An invalid statement throws.
 */

import assert from 'node:assert/strict'
import type { Watches } from '../shard/watches.ts'
import type { Task } from '../task.ts'
import { digestOf, type StatementOutcome } from './digest.ts'
import { Draft } from './draft.ts'
import { batchesOfDraft, writtenRows } from './draft-batches.ts'
import { runOperation } from './operations.ts'
import type {
  Conclusion,
  Effect,
  Execution,
  Program,
  ProgramMember,
  ProgramStatement,
  RowOperation,
  RowStore,
  ShardOutput,
} from './program.ts'
import { ReadSet } from './read-set.ts'
import { ReferenceKeeper } from './reference-keeper.ts'
import { asRejection, KeyTaken, Rejection } from './rejection.ts'
import { queryAfterSkip, skipsRows } from './skip-rows.ts'
import type { Table } from './table.ts'
import { requireUnique, requireUniqueThroughout } from './unique-rows.ts'

/** The executor yields after this many statements. */
const STEP_STATEMENTS = 256

/** Whether a statement has its `expected` result. */
function hasExpectedResult(
  { expected, compared }: ProgramStatement,
  outcome: StatementOutcome,
  table: Table,
): boolean {
  if (typeof expected === 'string') return digestOf(table, compared, outcome) === expected
  return !(outcome instanceof Rejection) && outcome.reduce((sum, { result }) => sum + result, 0) === expected
}

export function* executeProgram(program: Program, stores: readonly RowStore[]): Task<Execution> {
  const { goal, watches } = program
  assert(goal === 'group' || program.members.length === 1, 'only a group has several members')
  const drafts = stores.map((store) => new Draft(store, watches !== 'constraints'))
  let conclusion: Conclusion
  try {
    conclusion = yield* runMembers(program, drafts)
    for (const draft of drafts)
      if (goal !== 'read' && draft.affected.length > 0)
        yield* (goal === 'group' ? requireUniqueThroughout : requireUnique)(draft)
  } catch (error) {
    conclusion =
      error instanceof KeyTaken
        ? { kind: 'keyTaken' }
        : { kind: 'rejected', rejection: asRejection(error).toJSON() }
  }
  const shards: ShardOutput[] = []
  if (
    goal === 'read' &&
    watches !== 'all' &&
    !(watches === 'ifCostly' && stores.some(({ isCostly }) => isCostly))
  )
    return { conclusion, shards }
  const isStale = goal === 'write' && conclusion.kind === 'done' && conclusion.staleMembers.length > 0
  for (const draft of drafts) {
    const { reads } = draft
    shards.push({
      watches: reads.watches,
      narrowed: reads.narrowed,
      claimed: isStale ? reads.claimed(draft.table.key.id) : null,
      batches: goal !== 'read' && conclusion.kind === 'done' ? yield* batchesOfDraft(draft) : [],
    })
  }
  return { conclusion, shards }
}

function* runMembers({ goal, members, isLinked }: Program, drafts: readonly Draft[]): Task<Conclusion> {
  const keeper = isLinked ? new ReferenceKeeper(drafts) : null
  const effects: Effect[][] = []
  const staleMembers: number[] = []
  let count = 0
  for (let member = 0; member < members.length; member++) {
    const { statements, isAborted } = members[member] as ProgramMember
    const savepoint = savepointOf(drafts)
    let isStale = false
    for (const statement of statements) {
      if (++count % STEP_STATEMENTS === 0) yield
      if (statement.expected === undefined) effects.push(yield* runStatement(statement, drafts, keeper))
      else if (!(yield* repeatStatement(statement, drafts, keeper))) isStale = true
      // A stale member of a group stops here. A transaction on its own runs to the end, so that it can claim all of its
      // rows for its next attempt.
      if (isStale && goal === 'group') break
    }
    // A stale member may have stopped early, so a statement without an expected result would lack its item in `effects`.
    assert(
      !isStale || goal !== 'group' || statements.every(({ expected }) => expected !== undefined),
      'every statement of a transaction in a group has an expected result',
    )
    if (isStale) staleMembers.push(member)
    if (isStale || isAborted) {
      rollBack(drafts, savepoint)
      keeper?.discard()
    } else if (keeper !== null && goal !== 'read') yield* keeper.check()
  }
  return { kind: 'done', effects, staleMembers }
}

function* runStatement(
  { operations }: ProgramStatement,
  drafts: readonly Draft[],
  keeper: ReferenceKeeper | null,
): Task<Effect[]> {
  if (skipsRows(operations)) return yield* queryAfterSkip(operations, drafts)
  const effects: Effect[] = []
  for (const operation of operations) {
    const draft = draftOf(drafts, operation)
    const { length } = draft.own.versions
    effects.push(yield* runOperation(draft, operation))
    if (keeper !== null && draft.own.versions.length > length) yield* keeper.afterWrite(draft, length)
  }
  return effects
}

/** Runs a statement of a transaction. False if its result differs from the one that the callback has seen. */
function* repeatStatement(
  statement: ProgramStatement,
  drafts: readonly Draft[],
  keeper: ReferenceKeeper | null,
): Task<boolean> {
  const { operations, unchanged } = statement
  const first = operations[0] ?? assert.fail('a statement without operations has no result to compare')
  const draft = draftOf(drafts, first)
  if (unchanged !== undefined && keepsResult(draft, first, unchanged)) {
    draft.reads.inherit(unchanged, first, draft.table.schema)
    return true
  }
  const savepoint = operations.length > 1 ? savepointOf(drafts) : []
  try {
    return hasExpectedResult(statement, yield* runStatement(statement, drafts, keeper), draft.table)
  } catch (error) {
    // The callback may have caught the error, and then the statement must have no effect in any shard.
    rollBack(drafts, savepoint)
    return !(error instanceof KeyTaken) && hasExpectedResult(statement, asRejection(error), draft.table)
  }
}

/** Whether a read would still return the result of its preview, because none of the draft's own rows matches its watches. */
function keepsResult(draft: Draft, read: RowOperation, watches: Watches): boolean {
  const { length } = draft.own.versions
  if (length === 0) return true
  return (
    length <= STEP_STATEMENTS &&
    !new ReadSet().inherit(watches, read, draft.table.schema).isAffectedBy(writtenRows(draft))
  )
}

function draftOf(drafts: readonly Draft[], { draft }: RowOperation): Draft {
  return drafts[draft] ?? assert.fail('an operation names a shard outside its program')
}

function savepointOf(drafts: readonly Draft[]): readonly number[] {
  return drafts.map(({ own }) => own.versions.length)
}

function rollBack(drafts: readonly Draft[], savepoint: readonly number[]): void {
  for (const [at, length] of savepoint.entries()) drafts[at]?.own.truncate(length)
}
