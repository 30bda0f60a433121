/**
 * The rows of a table are on the views' thread, and each request to that thread costs more than a short statement. So a
 * program that reads rows is sent there whole, after its shards have obtained their read indexes.
 *
 * The same executor runs on the gateway's thread if the program reads no rows, is large, or finds no ready view on this
 * node. It then fetches each read from some replica (gateway-store.ts).
 */

import assert from 'node:assert/strict'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { collectionWithId } from '../../../collections/catalog/collections.ts'
import { isSameSet, keyFieldsOf } from '../../../collections/catalog/references.ts'
import { assigns } from '../../../collections/executor/assignments.ts'
import { executeProgram } from '../../../collections/executor/execute.ts'
import type { ShardOutput } from '../../../collections/executor/program.ts'
import {
  type Execution,
  type Program,
  type RowOperation,
  readsRows,
} from '../../../collections/executor/program.ts'
import type { Table } from '../../../collections/executor/table.ts'
import { EncodedRows } from '../../../collections/rows-codec.ts'
import { type Cell, valuesBytes } from '../../../collections/values/cells.ts'
import { blockBytes, type RowBlock, toBlock } from '../../../collections/values/row-block.ts'
import { clockOffsetOf } from '../../../env/clock.ts'
import { type Call, readSignal } from '../service/call.ts'
import type { ProgramRequest, ViewReply } from '../view-messages.ts'
import type { ShardWrite } from '../write-batcher.ts'
import { GatewayStore, runOnGateway } from './gateway-store.ts'
import type { RowPlan } from './row-plan.ts'
import { attemptOn, type ShardAttempt } from './shard-attempt.ts'

/** A larger write runs on the gateway, so that its rows do not cross the threads twice. */
const WRITE_BYTES_MAX = 2 * 1024 * 1024

/** Executes a program. `attempts` has its shards, in the order of their drafts. */
export async function runStatements(attempts: readonly ShardAttempt[], program: Program): Promise<Execution> {
  attempts[0]?.call.tracked?.onProgram(attempts, program)
  const sequences = new Set<Promise<number>>()
  if (program.isLinked) for (const attempt of attempts) sequences.add(attempt.begin())
  let givenBytes = 0
  for (const { statements } of program.members)
    for (const { operations } of statements)
      for (const operation of operations) {
        const attempt =
          attempts[operation.draft] ?? assert.fail('an operation names a shard outside its program')
        if (readsRows(operation, attempt.table, program.goal) || needsSchemaCheck(attempt, program))
          sequences.add(attempt.begin())
        if ('rows' in operation) givenBytes += blockBytes(operation.rows)
        else if (operation.kind === 'update') givenBytes += valuesBytes(operation.changes as Cell[])
        if (operation.kind === 'upsertBy')
          for (const { changes } of operation.updates ?? []) givenBytes += valuesBytes(changes as Cell[])
      }
  if (sequences.size > 0)
    await (sequences.size === 1 ? sequences.values().next().value : Promise.all(sequences))
  if (sequences.size > 0 && givenBytes <= WRITE_BYTES_MAX / 2) {
    const { call } = attempts[0] as ShardAttempt
    const request: ProgramRequest = {
      kind: 'program',
      program,
      shards: attempts.map(({ shard }) => shard),
      revisions: attempts.map(({ table }) => table.schema.revision ?? 0),
      nowMs: call.clock.wallMs(),
      clockOffsetMs: clockOffsetOf(call.clock),
      resultBytesMax: program.goal === 'read' ? Number.MAX_SAFE_INTEGER : WRITE_BYTES_MAX,
    }
    const reply = await call.reader.run(request, attempts, readSignal(call))
    if (reply?.kind === 'executed') {
      for (const attempt of attempts) attempt.isConfirmed = true
      call.tracked?.onExecuted(attempts, reply)
      return withDecodedRows(reply)
    }
  }
  const stores = attempts.map((attempt) => new GatewayStore(attempt))
  const execute = (): Promise<Execution> => runOnGateway(executeProgram(program, stores), stores)
  if (sequences.size === 0) return execute()
  // A write must check the catalog for new fields. Start that now, so that it overlaps the reads of the rows.
  const checks = attempts.map((one) => program.goal !== 'read' && one.sequence !== null && one.isOutdated())
  const run = prefetch(program, stores).then(execute)
  return (await Promise.all([run, ...checks]))[0]
}

/**
 * Whether a write that reads no rows still gains from running beside the views. A write with a sequence must confirm that no
 * stored row has a newer schema. The views do that locally, whereas the gateway needs a peer round trip for the catalog.
 */
function needsSchemaCheck({ sequence, call }: ShardAttempt, { goal }: Program): boolean {
  return sequence !== null && goal !== 'read' && call.router.hasPeers
}

/** Reads the keys of all operations in one request per shard. After a failure, each operation repeats its own lookup. */
function prefetch({ members }: Program, stores: readonly GatewayStore[]): Promise<unknown> {
  const all = members.flatMap(({ statements }) =>
    statements.flatMap(({ operations, unchanged }) => (unchanged ? [] : operations)),
  )
  const byDraft = all.length < 2 ? [] : [...Map.groupBy(all, ({ draft }) => draft)]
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
function mayRemove(operation: RowOperation, table: Table, fields: readonly number[]): boolean {
  if (operation.kind === 'delete' || operation.kind === 'tombstones') return true
  if (operation.kind === 'put' && operation.onConflict !== 'replace') return false
  return mayAssign(operation, fields) && !isSameSet(fields, keyFieldsOf(table))
}

/** The attempts of one program, in the order of their first use. */
export class ShardAttempts {
  readonly all: ShardAttempt[] = []
  readonly #byCollection = new Map<number, ShardAttempt[]>()

  on(call: Call, collection: Collection, number: number): ShardAttempt {
    const own = this.#byCollection.get(collection.id) ?? []
    if (own[number] === undefined) {
      own[number] = attemptOn(call, collection, number, this.all.length)
      this.all.push(own[number])
      this.#byCollection.set(collection.id, own)
    }
    return own[number]
  }

  /**
   * Adds the shards of the parents and children that these writes can reach, and returns the program with `isLinked`. Returns it
   * unchanged if it needs none.
   */
  link(program: Program): Program {
    let isLinked = false
    const descended = new Set<ShardAttempt>()
    const beside = ({ call, number }: ShardAttempt, id: number): ShardAttempt | null => {
      const collection = collectionWithId(call.catalog.known, id)
      return collection && this.on(call, collection, number)
    }
    for (const { statements } of program.members)
      for (const { operations } of statements)
        for (const operation of operations) {
          const attempt = this.all[operation.draft] as ShardAttempt
          const { references, referrers } = attempt.table
          if (references.length + referrers.length === 0) continue
          for (const { from, parent } of references) {
            if (!mayAssign(operation, from)) continue
            isLinked = true
            const found = 'id' in parent ? beside(attempt, parent.id) : null
            if (found !== null) found.isParent = true
          }
          if (referrers.some(({ to }) => mayRemove(operation, attempt.table, to))) descended.add(attempt)
        }
    // The set grows as the loop descends. The rows of a `restrict` child stay, so its own children are not affected.
    for (const attempt of descended)
      for (const { child, onDelete } of attempt.table.referrers) {
        const found = beside(attempt, child)
        if (found !== null && onDelete !== 'restrict') descended.add(found)
      }
    if (!isLinked && descended.size === 0) return program
    const { crossSlotCalls } = (this.all[0] as ShardAttempt).call
    if (crossSlotCalls.isObserving)
      crossSlotCalls.observe(this.all.map(({ table, shard }) => ({ collection: table.name, shard })))
    return { ...program, isLinked: true }
  }

  /** Builds the write of the first shard, with those of the others that it has read or changed. Null if one is outdated. */
  async toWrite(outputs: readonly ShardOutput[]): Promise<ShardWrite | null> {
    const [first] = this.all as [ShardAttempt]
    if (this.all.length === 1) return first.toWrite(outputs[0] as ShardOutput)
    const writes = await Promise.all(
      this.all.flatMap((one) => {
        const output = outputs[one.draft] as ShardOutput
        return one === first || output.watches.length + output.batches.length > 0 ? one.toWrite(output) : []
      }),
    )
    if (!writes.every((write) => write !== null)) return null
    const [write, ...linked] = writes as [ShardWrite, ...ShardWrite[]]
    return { ...write, linked }
  }

  /** Builds a statement's operations. Returns a promise if it spans shards, or must wait, for example to generate keys. */
  operationsOf(call: Call, collection: Collection, plan: RowPlan): RowOperation[] | Promise<RowOperation[]> {
    if (plan.shards.length !== 1)
      return Promise.all(
        plan.shards.map(async (number) => plan.operationIn(this.on(call, collection, number))),
      )
    const operation = plan.operationIn(this.on(call, collection, plan.shards[0] as number))
    return operation instanceof Promise ? operation.then((one) => [one]) : [operation]
  }
}
