/**
 * Chooses the thread that executes a program. It runs beside the views if it reads rows and this node has them, and otherwise on the
 * gateway's thread. Both run the same executor.
 */

import type { Collection } from '../../../collections/catalog/collections.ts'
import { type Comparison, executeProgram } from '../../../collections/executor/execute.ts'
import {
  type Execution,
  type Program,
  type RowOperation,
  readsRows,
} from '../../../collections/executor/program.ts'
import { EncodedRows } from '../../../collections/rows-codec.ts'
import { type Cell, valuesBytes } from '../../../collections/values/cells.ts'
import { blockBytes, type RowBlock, toBlock } from '../../../collections/values/row-block.ts'
import { clockOffsetOf } from '../../../env/clock.ts'
import { type Call, readSignal } from '../service/call.ts'
import type { ProgramRequest, ViewReply } from '../view-messages.ts'
import { GatewayStore, runOnGateway } from './gateway-store.ts'
import type { RowPlan } from './row-plan.ts'
import { attemptOn, type ShardAttempt } from './shard-attempt.ts'

/** A larger write runs on the gateway, so that its rows do not cross the threads twice. */
const WRITE_BYTES_MAX = 2 * 1024 * 1024

/** A program with a `compare` of its own runs on the gateway. */
export async function runStatements(
  attempts: readonly ShardAttempt[],
  program: Program,
  compare?: Comparison,
): Promise<Execution> {
  attempts[0]?.call.tracked?.onProgram(attempts, program)
  const sequences = new Set<Promise<number>>()
  let givenBytes = 0
  for (const { statements } of program.members)
    for (const { operations } of statements)
      for (const operation of operations) {
        const attempt = attempts[operation.draft] as ShardAttempt
        if (readsRows(operation, attempt.table, program.goal) || needsSchemaCheck(attempt, program))
          sequences.add(attempt.begin())
        if ('rows' in operation) givenBytes += blockBytes(operation.rows)
        else if (operation.kind === 'update') givenBytes += valuesBytes(operation.changes as Cell[])
        if (operation.kind === 'upsertBy')
          for (const { changes } of operation.updates ?? []) givenBytes += valuesBytes(changes as Cell[])
      }
  if (sequences.size > 0)
    await (sequences.size === 1 ? sequences.values().next().value : Promise.all(sequences))
  if (sequences.size > 0 && compare === undefined && givenBytes <= WRITE_BYTES_MAX / 2) {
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
  const execute = (): Promise<Execution> => runOnGateway(executeProgram(program, stores, compare), stores)
  if (sequences.size === 0) return execute()
  // The catalog is read while the rows are.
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

/** If a lookup fails, the operation that needs its rows meets the error. */
function prefetch({ members }: Program, stores: readonly GatewayStore[]): Promise<unknown> {
  const all = members.flatMap(({ statements }) =>
    statements.flatMap(({ operations, unchanged }) => (unchanged ? [] : operations)),
  )
  const byDraft = all.length < 2 ? [] : [...Map.groupBy(all, ({ draft }) => draft)]
  return Promise.allSettled(byDraft.map(([draft, own]) => (stores[draft] as GatewayStore).prefetch(own)))
}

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

  /** The operations of a statement. Only one that generates keys or is guarded without a read has to wait. */
  operationsOf(call: Call, collection: Collection, plan: RowPlan): RowOperation[] | Promise<RowOperation[]> {
    if (plan.shards.length !== 1)
      return Promise.all(
        plan.shards.map(async (number) => plan.operationIn(this.on(call, collection, number))),
      )
    const operation = plan.operationIn(this.on(call, collection, plan.shards[0] as number))
    return operation instanceof Promise ? operation.then((one) => [one]) : [operation]
  }
}
