/**
 * Reads, single writes, commits and transactions must all give a statement the same meaning, so they share this executor
 * (docs/internals/design/tables/transactions.md). It runs a program on one draft for each shard, and changes no store.
 * execute.test.ts has examples.
 *
 * Failure model: an error that depends on the stored rows, such as a duplicate value, is returned as the program's
 * conclusion. An invalid statement throws.
 */

import assert from 'node:assert/strict'
import type { Task } from '../common/task.ts'
import { assigns } from './assignments.ts'
import { isDigestOf, previewedReadOf, type StatementOutcome } from './digest.ts'
import { Draft } from './draft.ts'
import { batchesOfDraft } from './draft-batches.ts'
import { runOperation } from './operations.ts'
import type {
  Conclusion,
  Effect,
  Execution,
  Program,
  ProgramStatement,
  RowOperation,
  RowStore,
} from './program.ts'
import { ReferenceKeeper } from './reference-keeper.ts'
import { asRejection, KeyTaken, MemberRejection, Rejection } from './rejection.ts'
import { relationsOf } from './relations/related-plan.ts'
import { draftsUsedBy, runRelated, selectRelated } from './relations/run-related.ts'
import { queryAfterSkip, skipsRows } from './skip-rows.ts'
import { requireUnique } from './unique-rows.ts'

/** The executor yields after this many statements. */
const STEP_STATEMENTS = 256
/** The operations that read one shard and write nothing. */
const PLAIN_READS: ReadonlySet<RowOperation['kind']> = new Set([
  'get',
  'query',
  'count',
  'aggregate',
] as const)

/** Whether a statement of a transaction has the result that its callback has seen. */
function hasExpectedResult(
  { operations, expected, compared }: ProgramStatement,
  outcome: StatementOutcome | KeyTaken,
  drafts: readonly Draft[],
): boolean {
  const first = operations[0] ?? assert.fail('a statement without operations has no result to compare')
  if (expected === null || outcome instanceof KeyTaken) return expected === null
  const { table } = draftOf(drafts, first)
  if (typeof expected === 'string') return isDigestOf(expected, table, compared, outcome)
  return !(outcome instanceof Rejection) && outcome.reduce((sum, { result }) => sum + result, 0) === expected
}

/** Whether the statement is a read whose rows are those of its preview, so that the commit need not repeat it. */
function isUnchangedRead({ expected, operations }: ProgramStatement, drafts: readonly Draft[]): boolean {
  const operation = operations.length === 1 ? operations[0] : undefined
  if (typeof expected !== 'string' || operation === undefined || !PLAIN_READS.has(operation.kind))
    return false
  const read = previewedReadOf(expected)
  const keys = operation.kind === 'get' ? operation.keys : null
  return read !== null && draftOf(drafts, operation).isUnchanged(read, keys)
}

/** Runs a program and discards its writes. A program with the goal `write` fails as it would in a round (execute-round.ts). */
export function* executeProgram(program: Program, stores: readonly RowStore[]): Task<Execution> {
  const { goal, isWatching = false } = program
  const drafts = stores.map((store) => new Draft(store, isWatching))
  // Writes may arrive between the steps of a read, so only the version before its first step precedes all that it has seen.
  const began = stores.length === 1 ? stores[0]?.version : undefined
  const conclusion = yield* runOnDrafts(program, drafts)
  // Building the batches checks the size of each row.
  if (goal === 'write' && conclusion.kind === 'done') for (const draft of drafts) yield* batchesOfDraft(draft)
  const watches = isWatching ? drafts.map(({ reads }) => reads.watches) : []
  const nowMs = stores.find(hasExpiringRows)?.nowMs
  // The commit may lack one of these own rows, such as that of an update which then selects another row.
  const version = drafts[0]?.hasWritten === true ? undefined : began
  return { conclusion, watches, nowMs, version }
}

function hasExpiringRows({ expires }: RowStore): boolean {
  return expires
}

/** Runs a program on empty drafts. Unless the conclusion is `done`, the caller must discard their rows. */
export function* runOnDrafts(
  { statements, goal, isLinked, isWatching }: Program,
  drafts: readonly Draft[],
): Task<Conclusion> {
  const keeper = isLinked ? new ReferenceKeeper(drafts) : null
  const effects: Effect[][] = []
  let isStale = false
  try {
    for (let at = 0; at < statements.length; at++) {
      if (at % STEP_STATEMENTS === STEP_STATEMENTS - 1) yield
      const statement = statements[at] as ProgramStatement
      const { operations, expected } = statement
      if (expected === undefined)
        effects.push(operations.length === 0 ? [] : yield* runStatement(statement, drafts, keeper))
      else if (!isUnchangedRead(statement, drafts)) {
        const savepoint = operations.length > 1 ? savepointOf(drafts) : []
        let outcome: StatementOutcome | KeyTaken
        try {
          outcome = yield* runStatement(statement, drafts, keeper)
        } catch (error) {
          if (error instanceof MemberRejection) throw error
          // The callback may have caught the error, and then the statement must have no effect in any shard.
          rollBack(drafts, savepoint)
          outcome = error instanceof KeyTaken ? error : asRejection(error)
        }
        if (!hasExpectedResult(statement, outcome, drafts)) isStale = true
      }
      // A watching transaction runs to its end, so that it can hold all of its rows for its next attempt.
      if (isStale && !isWatching) break
    }
    if (isStale) return { kind: 'stale' }
    if (goal === 'write') {
      if (keeper !== null) yield* keeper.check()
      for (const draft of drafts) if (draft.affected.length > 0) yield* requireUnique(draft)
    }
    return { kind: 'done', effects }
  } catch (error) {
    if (isStale && error instanceof MemberRejection) return { kind: 'stale' }
    return error instanceof KeyTaken
      ? { kind: 'keyTaken' }
      : { kind: 'rejected', rejection: asRejection(error).toJSON() }
  }
}

export function* runStatement(
  { operations, previewedMs }: ProgramStatement,
  drafts: readonly Draft[],
  keeper: ReferenceKeeper | null,
): Task<Effect[]> {
  if (skipsRows(operations)) {
    const query = queryAfterSkip(operations, drafts)
    return yield* previewedMs === undefined ? query : asPreviewed(query, operations, drafts, previewedMs)
  }
  const effects = new Array<Effect>(operations.length)
  const hasTests = operations[0]?.kind !== 'related' && operations.some(relationsOf)
  const selected = hasTests ? yield* withSelectedKeys(operations, drafts) : operations
  for (let at = 0; at < selected.length; at++) {
    const operation = selected[at] as RowOperation
    const draft = draftOf(drafts, operation)
    const { length } = draft.own.versions
    const task = operation.kind === 'related' ? runRelated(drafts, operation) : runOperation(draft, operation)
    effects[at] = yield* previewedMs === undefined
      ? task
      : asPreviewed(task, [operation], drafts, previewedMs)
    if (keeper !== null && draft.own.versions.length > length) yield* keeper.afterWrite(draft, length)
  }
  return effects
}

/** Selects the rows of all shards before the statement writes any, because a condition may test the written table itself. */
function* withSelectedKeys(
  operations: readonly RowOperation[],
  drafts: readonly Draft[],
): Task<RowOperation[]> {
  const selected: RowOperation[] = []
  for (const operation of operations)
    selected.push(
      'selection' in operation && operation.related !== undefined
        ? { ...operation, selection: yield* selectRelated(drafts, operation.related, operation.limit) }
        : operation,
    )
  return selected
}

/**
 * Runs the operations with the rows that had not expired at `previewedMs`. An expired row must never return, because other
 * writers may have taken its unique values or deleted its parent. A write that could renew a row therefore keeps the current time.
 */
function* asPreviewed<Result>(
  task: Task<Result>,
  operations: readonly RowOperation[],
  drafts: readonly Draft[],
  previewedMs: number,
): Task<Result> {
  const shifted: RowStore[] = []
  for (const operation of operations) {
    const { store, table } = draftOf(drafts, operation)
    const isUpdate = operation.kind === 'update'
    const mayRenew = isUpdate
      ? table.expiryField === null || assigns(operation, table.expiryField.id)
      : 'rows' in operation
    if (mayRenew) continue
    const used = operation.kind === 'related' ? draftsUsedBy(drafts, operation.related) : [{ store }]
    for (const one of used) {
      one.store.judgeExpiryAt?.(previewedMs, !isUpdate)
      shifted.push(one.store)
    }
  }
  try {
    return yield* task
  } finally {
    for (const store of shifted) store.judgeExpiryAt?.(null, true)
  }
}

function draftOf(drafts: readonly Draft[], { draft }: RowOperation): Draft {
  return drafts[draft] ?? assert.fail('an operation names a shard outside its program')
}

export function savepointOf(drafts: readonly Draft[]): readonly number[] {
  return drafts.map(versionCountOf)
}

function versionCountOf({ own }: Draft): number {
  return own.versions.length
}

export function rollBack(drafts: readonly Draft[], savepoint: readonly number[]): void {
  for (const [at, length] of savepoint.entries()) drafts[at]?.own.truncate(length)
}
