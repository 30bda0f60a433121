/**
 * The rows of a table are on the views' thread, and each request to that thread costs more than a short statement. So a
 * program that reads rows is sent there whole, after its shards have obtained their read indexes.
 *
 * The same executor runs on the gateway's thread if the program reads no rows, is large, or finds no ready view on this
 * node. It then fetches each read from some replica (gateway-store.ts).
 */

import { clockOffsetOf } from '../../../env/clock.ts'
import { isSameSet, keyFieldsOf } from '../../../state/tables/catalog/references.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { tableWithId } from '../../../state/tables/catalog/tables.ts'
import { EncodedRows } from '../../../state/tables/columns/rows-codec.ts'
import { assigns } from '../../../state/tables/executor/assignments.ts'
import { executeProgram } from '../../../state/tables/executor/execute.ts'
import {
  type Execution,
  type Program,
  type RowOperation,
  readsRows,
} from '../../../state/tables/executor/program.ts'
import { relationsOf } from '../../../state/tables/executor/relations/related-plan.ts'
import type { TableLayout } from '../../../state/tables/executor/table.ts'
import { coverRanges } from '../../../state/tables/shard/given-keys.ts'
import { type Cell, valuesBytes } from '../../../state/tables/values/cells.ts'
import { blockBytes, type RowBlock, toBlock } from '../../../state/tables/values/row-block.ts'
import type { ProgramRequest, ViewReply } from '../../views/view-messages.ts'
import { SCHEMA_CHANGED } from '../../views/view-messages.ts'
import { type Call, readSignal } from '../call/call.ts'
import { type FrameShard, planRevisionOf } from '../frames/frame.ts'
import { refusalError } from '../reads/read-rows.ts'
import { GatewayStore, runOnGateway } from '../store/gateway-store.ts'
import { attemptOn, type ShardAttempt } from '../store/shard-attempt.ts'
import { operationWithKeys, reserveIds } from './auto-ids.ts'
import { fitsVersion } from './replanning.ts'
import type { RowPlan } from './row-plan.ts'

/** A write with more rows runs on the node's thread, so that they do not cross the threads twice. */
export const VIEW_BYTES_MAX: number = 2 * 1024 * 1024

/** Executes a program and discards its writes. `attempts` has its shards, in the order of their drafts. */
export async function runStatements(attempts: readonly ShardAttempt[], program: Program): Promise<Execution> {
  attempts[0]?.call.tracked?.onProgram(attempts, program)
  const read = attempts.filter(({ layout }, draft) => readsShard(program, draft, layout))
  if (read.length > 0)
    await (read.length === 1 ? read[0]?.begin() : Promise.all(read.map((one) => one.begin())))
  // The result of a read with relations cannot cross the threads.
  const isRelatedRead = program.statements.at(-1)?.operations[0]?.kind === 'related'
  if (read.length > 0 && !isRelatedRead && givenBytesOf(program) <= VIEW_BYTES_MAX / 2) {
    const { call } = attempts[0] as ShardAttempt
    const request: ProgramRequest = {
      kind: 'program',
      program,
      shards: attempts.map(({ shard }) => shard),
      revisions: attempts.map(({ layout }) => layout.schema.revision ?? 0),
      nowMs: call.clock.wallMs(),
      clockOffsetMs: clockOffsetOf(call.clock),
      resultBytesMax: program.goal === 'read' ? Number.MAX_SAFE_INTEGER : VIEW_BYTES_MAX,
    }
    const reply = await call.reader.run(request, attempts, readSignal(call))
    if (reply?.kind === 'executed') {
      call.tracked?.onExecuted(attempts, reply)
      return withDecodedRows(reply)
    }
  }
  const stores = attempts.map((attempt) => new GatewayStore(attempt))
  if (read.length > 0)
    await prefetchKeys(
      program.statements.flatMap(({ operations }) => operations),
      stores,
    )
  return runOnGateway(executeProgram(program, stores), stores)
}

function readsShard({ statements, goal, isLinked }: Program, draft: number, table: TableLayout): boolean {
  return (
    isLinked === true ||
    statements.some(({ operations }) =>
      operations.some(
        (one) => relationsOf(one) !== undefined || (one.draft === draft && readsRows(one, table, goal)),
      ),
    )
  )
}

/** The size of the values that the operations carry. */
export function givenBytesOf({ statements }: Program): number {
  let bytes = 0
  for (const { operations } of statements)
    for (const operation of operations) {
      if ('rows' in operation) bytes += blockBytes(operation.rows)
      else if (operation.kind === 'update') bytes += valuesBytes(operation.changes as Cell[])
      if (operation.kind === 'upsertBy')
        for (const { changes } of operation.updates ?? []) bytes += valuesBytes(changes as Cell[])
    }
  return bytes
}

/** Reads the keys of all operations in one request per shard. After a failure, each operation repeats its own lookup. */
export function prefetchKeys(
  operations: readonly RowOperation[],
  stores: readonly GatewayStore[],
): Promise<unknown> {
  const byDraft = operations.length < 2 ? [] : [...Map.groupBy(operations, ({ draft }) => draft)]
  return Promise.allSettled(byDraft.map(([draft, own]) => (stores[draft] as GatewayStore).prefetch(own)))
}

/** Puts the rows that a view has returned in their encoding back into the effects of its reply. */
export function withDecodedRows(reply: Extract<ViewReply, { readonly kind: 'executed' }>): Execution {
  const { conclusion, encoded } = reply
  let next = 0
  for (const effects of conclusion.kind === 'done' ? conclusion.effects : [])
    for (const effect of effects as readonly { rows?: RowBlock }[]) {
      const bytes = encoded[next++]
      if (bytes) effect.rows = toBlock(new EncodedRows(bytes))
    }
  return reply
}

/** Whether the operation can give a row a new value in one of the fields. */
function mayAssign(operation: RowOperation, fields: readonly number[]): boolean {
  if (operation.kind === 'update') return fields.some((id) => assigns(operation, id))
  return operation.kind === 'put' || operation.kind === 'merge' || operation.kind === 'upsertBy'
}

/** Whether the operation can take the values in `fields` from a stored row. */
function mayRemove(operation: RowOperation, table: TableLayout, fields: readonly number[]): boolean {
  if (operation.kind === 'delete' || operation.kind === 'tombstones') return true
  if (operation.kind === 'put' && operation.onConflict !== 'replace') return false
  return mayAssign(operation, fields) && !isSameSet(fields, keyFieldsOf(table))
}

/** The attempts of one program or frame, in the order of their first use. */
export class ShardAttempts {
  readonly all: ShardAttempt[] = []
  readonly #byTable = new Map<number, ShardAttempt[]>()

  on(call: Call, table: Table, number: number): ShardAttempt {
    const own = this.#byTable.get(table.id) ?? []
    if (own[number] === undefined) {
      own[number] = attemptOn(call, table, number, this.all.length)
      this.all.push(own[number])
      this.#byTable.set(table.id, own)
    }
    return own[number]
  }

  /** Adds the shards that the relations of these operations read. Throws if one of their tables has changed since they were planned. */
  addRelated(operations: readonly RowOperation[]): void {
    for (const operation of operations) {
      const related = relationsOf(operation)
      if (related === undefined) continue
      const { call } = this.all[operation.draft] as ShardAttempt
      const used = related.uses.flatMap(({ table: id, revision, shards }) =>
        shards.map((number) => {
          const table = tableWithId(call.catalog.known, id)
          const attempt = table && this.on(call, table, number)
          if (attempt !== null && (attempt.table.schema.revision ?? 0) === revision) return attempt
          throw refusalError(SCHEMA_CHANGED)
        }),
      )
      for (const attempt of used) attempt.isRead = true
      if (call.crossSlotCalls.isObserving)
        call.crossSlotCalls.observe(used.map(({ table, shard }) => ({ table: table.name, shard })))
    }
  }

  /**
   * Adds the shards that the program's relations read, and those of the parents and children that its writes can reach. Returns the
   * program with `isLinked`, or unchanged if it needs no shard of the latter kind.
   */
  link<Given extends Program>(program: Given): Given {
    let isLinked = false
    const descended = new Set<ShardAttempt>()
    const reached = new Set<ShardAttempt>()
    const beside = ({ call, number }: ShardAttempt, id: number): ShardAttempt | null => {
      const table = tableWithId(call.catalog.known, id)
      const found = table && this.on(call, table, number)
      if (found !== null) reached.add(found)
      return found
    }
    for (const { operations } of program.statements)
      for (const operation of operations) {
        if ('related' in operation) this.addRelated([operation])
        const attempt = this.all[operation.draft] as ShardAttempt
        const { references, referrers } = attempt.layout
        if (references.length + referrers.length === 0) continue
        reached.add(attempt)
        for (const { from, parent } of references) {
          if (!mayAssign(operation, from)) continue
          isLinked = true
          const found = 'id' in parent ? beside(attempt, parent.id) : null
          if (found !== null) found.isParent = true
        }
        if (referrers.some(({ to }) => mayRemove(operation, attempt.layout, to))) descended.add(attempt)
      }
    // The set grows as the loop descends. The rows of a `restrict` child stay, so its own children are not affected.
    for (const attempt of descended)
      for (const { child, onDelete } of attempt.layout.referrers) {
        const found = beside(attempt, child)
        if (found !== null && onDelete !== 'restrict') descended.add(found)
      }
    if (!isLinked && descended.size === 0) return program
    for (const attempt of reached) attempt.isRead = true
    const { crossSlotCalls } = (this.all[0] as ShardAttempt).call
    if (crossSlotCalls.isObserving)
      crossSlotCalls.observe(Array.from(reached, ({ table, shard }) => ({ table: table.name, shard })))
    return { ...program, isLinked: true }
  }

  /** Describes the shards for a frame of these programs. `more` has what only the caller knows. */
  frameShards(
    programs: readonly Program[],
    more: (attempt: ShardAttempt) => Pick<FrameShard, 'receipts' | 'mayHold'>,
  ): FrameShard[] {
    for (const { statements } of programs)
      for (const { operations } of statements)
        for (const operation of operations) {
          const attempt = this.all[operation.draft] as ShardAttempt
          attempt.isRead ||= readsRows(operation, attempt.layout, 'write')
        }
    return this.all.map((attempt) => {
      const { shard, table, keepsNewFields, isParent, givenKeys, generatedKeys } = attempt
      const { receipts, mayHold } = more(attempt)
      return {
        shard,
        revision: planRevisionOf(table),
        reads: attempt.isRead ? 'rows' : keepsNewFields ? 'schema' : null,
        isParent,
        mayHold,
        givenKeys: coverRanges(givenKeys),
        generatedKeys,
        receipts,
      }
    })
  }

  /**
   * Builds a statement's operations in the shards `numbers`. Returns a promise if it spans shards, or must wait for keys. Throws if
   * the schema has changed since the statement was planned.
   */
  operationsOf(
    call: Call,
    table: Table,
    plan: RowPlan,
    numbers: readonly number[] = plan.shards,
    firstKey?: number,
  ): RowOperation[] | Promise<RowOperation[]> {
    const { sharedKeys } = plan
    if (sharedKeys !== undefined && firstKey === undefined)
      return reserveIds(call, table, sharedKeys.count, sharedKeys.preferred).then((first) =>
        this.operationsOf(call, table, plan, numbers, first),
      )
    const operationIn = (number: number): RowOperation | Promise<RowOperation> => {
      const attempt = this.on(call, table, number)
      if (!fitsVersion(plan, table, attempt.table)) throw refusalError(SCHEMA_CHANGED)
      attempt.keepsNewFields ||= plan.keepsNewFields === true
      return operationWithKeys(attempt, plan, firstKey)
    }
    if (numbers.length !== 1) return Promise.all(numbers.map(async (number) => operationIn(number)))
    const operation = operationIn(numbers[0] as number)
    return operation instanceof Promise ? operation.then((one) => [one]) : [operation]
  }
}
