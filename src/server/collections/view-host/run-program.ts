/**
 * Runs a program beside the views, where a statement reads values straight from the columns and indexes.
 *
 * Failure model: it declines a program that is invalid, or whose tables have changed. The gateway then runs the program itself,
 * and so reports every error in one place.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { isCorruption } from '../../../base/errors/errors.ts'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { expiredBefore } from '../../../collections/catalog/row-life.ts'
import type { Column, Rows } from '../../../collections/column.ts'
import { executeProgram } from '../../../collections/executor/execute.ts'
import {
  type Execution,
  type Program,
  type RowFilter,
  type RowOperation,
  type RowQuery,
  type RowStore,
  soleEffect,
} from '../../../collections/executor/program.ts'
import { blockOfCells, isExpired, RowVersion } from '../../../collections/executor/row-version.ts'
import type { Table } from '../../../collections/executor/table.ts'
import { withoutExpired } from '../../../collections/filter/expired-rows.ts'
import { FilterError } from '../../../collections/filter/filter-error.ts'
import type { Filter } from '../../../collections/filter/plan.ts'
import { pooledArray } from '../../../collections/pooled-array.ts'
import { type EncodedBatch, encodeRecordBatch, insertedRowsOf } from '../../../collections/record-batch.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { encodeRows, rowsBytes } from '../../../collections/rows-codec.ts'
import { DataType, type Field, isVector } from '../../../collections/schema.ts'
import { runWhile, type Task } from '../../../collections/task.ts'
import { LanguageLibraryError } from '../../../collections/text/language-libraries.ts'
import { type Cell, cellsIn, type Key } from '../../../collections/values/cells.ts'
import {
  blockBytes,
  CELL_ROWS_MAX,
  type RowBlock,
  slotOfField,
  toBlock,
  toRows,
} from '../../../collections/values/row-block.ts'
import { NO_ROW } from '../../../collections/view/key-index.ts'
import { queryPlaces } from '../../../collections/view/query.ts'
import { ReadTrace } from '../../../collections/view/read-plan.ts'
import { AnswerTooLarge, gatherResult, NeedsMemory } from '../../../collections/view/result-size.ts'
import { rowOf, segmentOf } from '../../../collections/view/row-places.ts'
import type { Segment } from '../../../collections/view/segment.ts'
import type { PinnedChoice, ShardRead } from '../../../collections/view/shard-read.ts'
import { TextIndexTooLarge } from '../../../collections/view/text-indexer.ts'
import { readUnique, uniqueLookupOf } from '../../../collections/view/unique-lookup.ts'
import { shapeKeyOf } from '../../activity/query-shape.ts'
import {
  DECLINED,
  type ForwardedRequest,
  type ProgramRequest,
  type SlowScan,
  type ViewReply,
} from '../view-messages.ts'
import type { Hosted } from './answer-request.ts'
import { preparedLookup, prepareLookup } from './prepared-lookups.ts'

/** The commit repeats a read that has examined fewer rows. */
const COSTLY_ROWS = 512
/** A larger result crosses the threads in its encoding, which the gateway can forward. */
const CELL_BYTES_MAX = 2_048
/** The rows of a forwarded read up to this size are encoded for the client here, without a memory lease. */
const ANSWERED_BYTES_MAX = 16 * 1024
const DECLINED_ERRORS = [RequestError, FilterError, AnswerTooLarge, LanguageLibraryError, TextIndexTooLarge]

/** What the stores of one program share. */
type Run = {
  readonly nowMs: number
  readonly logicalMs: number
  readonly bytesMax: number
  /** The memory of the rows that were gathered or written. */
  bytes: number
  readonly slowScans: SlowScan[]
  readonly checkCancelled: () => void
}

/** `program` has only `operation`. `resultOf` converts its rows to the result that the client expects. */
export type PlannedRead = {
  readonly operation: RowOperation
  readonly program: Program
  resultOf(execution: Execution): unknown
}

/** The library's part of a forwarded read. Each method returns null to leave its work to the gateway. */
export type ReadPlanner = {
  plan(request: ForwardedRequest, collection: Collection): PlannedRead | null
  encode(result: unknown): ByteString | null
}

/** Plans and runs a forwarded read. A large result or a slow scan gets the reply of a program, which the gateway accounts for. */
export function* runForwarded(
  request: ForwardedRequest,
  planner: ReadPlanner | null,
  views: ReadonlyMap<ByteString, Hosted>,
  checkCancelled: () => void,
): Task<ViewReply> {
  const { shard, nowMs, clockOffsetMs, resultBytesMax } = request
  const collection = views.get(shard)?.definition.collection
  if (planner === null || collection === undefined) return DECLINED
  const planned = planner.plan(request, collection)
  if (planned === null) return DECLINED
  const answer: typeof replyOf = (program, execution, stores, run) => {
    const { result: count, rows } = soleEffect(execution.conclusion)
    const isSmall =
      run.slowScans.length === 0 && (rows === undefined || blockBytes(rows) <= ANSWERED_BYTES_MAX)
    const result = isSmall ? planner.encode(planned.resultOf(execution)) : null
    if (result === null) return replyOf(program, execution, stores, run)
    const { rowsExamined } = stores[0] as ViewStore
    return { kind: 'answered', result, shapeKey: shapeKeyOf(planned.operation), count, rowsExamined }
  }
  const revisions = [collection.schema.revision ?? 0]
  return yield* runProgram(
    {
      kind: 'program',
      program: planned.program,
      shards: [shard],
      revisions,
      nowMs,
      clockOffsetMs,
      resultBytesMax,
    },
    views,
    checkCancelled,
    answer,
  )
}

export function* runProgram(
  {
    program,
    shards,
    revisions,
    nowMs,
    clockOffsetMs,
    resultBytesMax: bytesMax = Number.POSITIVE_INFINITY,
  }: ProgramRequest,
  views: ReadonlyMap<ByteString, Hosted>,
  checkCancelled: () => void,
  answer: typeof replyOf = replyOf,
): Task<ViewReply> {
  const run: Run = {
    nowMs,
    logicalMs: nowMs + clockOffsetMs,
    bytesMax,
    bytes: 0,
    slowScans: [],
    checkCancelled,
  }
  const stores: ViewStore[] = []
  for (const shard of shards) {
    const hosted = views.get(shard)
    const table = hosted?.definition.table
    if (
      hosted === undefined ||
      table === undefined ||
      (table.schema.revision ?? 0) !== revisions[stores.length]
    )
      return DECLINED
    stores.push(new ViewStore(hosted, table, run))
  }
  const isCurrent = (): boolean => {
    checkCancelled()
    return stores.every((store) => store.isCurrentIn(views))
  }
  try {
    const execution = yield* runWhile(executeProgram(program, stores), isCurrent)
    return execution === null ? DECLINED : answer(program, execution, stores, run)
  } catch (error) {
    if (error instanceof NeedsMemory)
      return { kind: 'needsMemory', bytes: Math.ceil(run.bytes + error.bytes) }
    if (isCorruption(error) || DECLINED_ERRORS.some((type) => error instanceof type)) return DECLINED
    throw error
  }
}

/** Nothing in the reply refers to the memory of a view, because structured cloning copies whole buffers. */
function replyOf(
  { members }: Program,
  { conclusion, shards }: Execution,
  stores: readonly ViewStore[],
  run: Run,
): ViewReply {
  const encoded: (Uint8Array | null)[] = []
  let resultBytes = 0
  if (conclusion.kind === 'done') {
    let next = 0
    for (const { statements } of members)
      for (const { operations, expected } of statements) {
        if (expected !== undefined) continue
        const effects = conclusion.effects[next++] as readonly { rows?: RowBlock | undefined }[]
        for (let at = 0; at < effects.length; at++) {
          const effect = effects[at] as (typeof effects)[number]
          const { table } = stores[(operations[at] as RowOperation).draft] as ViewStore
          const block = effect.rows
          effect.rows = block && smallCells(table, block)
          const rows = block === undefined || effect.rows !== undefined ? null : toRows(table.schema, block)
          resultBytes += rows === null ? 0 : rowsBytes(rows)
          if (resultBytes > run.bytesMax) return { kind: 'needsMemory', bytes: resultBytes }
          encoded.push(rows && encodeRows(rows, pooledArray(Uint8Array, rowsBytes(rows))))
        }
      }
  }
  const outputs = shards.map(({ watches, narrowed, claimed, batches }) => ({
    watches,
    narrowed,
    claimed,
    batches: batches.map(
      (batch): EncodedBatch => ({
        kind: 'encoded',
        insertedRows: insertedRowsOf(batch),
        bytes: encodeRecordBatch(batch),
      }),
    ),
  }))
  return {
    kind: 'executed',
    conclusion,
    shards: outputs,
    encoded,
    bytes: run.bytes,
    slowScans: run.slowScans,
    examined: stores.map(({ rowsExamined }) => rowsExamined),
  }
}

function smallCells({ bySlot }: Table, block: RowBlock): RowBlock | undefined {
  if (blockBytes(block) > CELL_BYTES_MAX) return undefined
  const values: Cell[][] = []
  for (let slot = 0; slot < block.values.length; slot++) {
    const own = block.values[slot]
    if (own === undefined) continue
    const field = bySlot[slot] as Field
    if (field.type === DataType.bytes || isVector(field.type)) return undefined
    values[slot] = Array.isArray(own) ? own : cellsIn(field, own)
  }
  return { count: block.count, values }
}

class ViewStore implements RowStore {
  readonly table: Table
  readonly nowMs: number
  isCostly = false
  rowsExamined = 0
  readonly #hosted: Hosted
  readonly #run: Run
  readonly #sinceSeconds: number

  constructor(hosted: Hosted, table: Table, run: Run) {
    this.table = table
    this.nowMs = run.nowMs
    this.#hosted = hosted
    this.#run = run
    this.#sinceSeconds = expiredBefore(hosted.definition.lifeSeconds, run.logicalMs)
  }

  /** Rows can be ahead of this node's catalog. Rewriting such a row would erase its newer fields. */
  isCurrentIn(views: ReadonlyMap<ByteString, Hosted>): boolean {
    const { shard, view, definition } = this.#hosted
    if (views.get(shard) !== this.#hosted || definition.table !== this.table) return false
    const { revision = 0 } = this.table.schema
    return (
      (view.schema.revision ?? 0) === revision &&
      view.lastRevision <= revision &&
      view.lastFieldId < this.table.nextFieldId
    )
  }

  // oxlint-disable-next-line require-yield -- a lookup by key takes one step
  *get(keys: readonly Key[], wanted: readonly number[]): Task<RowVersion[]> {
    const { table } = this
    const { view } = this.#hosted
    const fields = table.expiryField === null ? wanted : [...wanted, table.expiryField.id]
    const places: number[] = []
    const present: Key[] = []
    for (const key of keys) {
      const place = view.placeOfKey(key, this.#sinceSeconds)
      if (place === NO_ROW) continue
      places.push(place)
      present.push(key)
    }
    if (places.length === 0) return []
    this.rowsExamined += places.length
    this.isCostly ||= places.length >= COSTLY_ROWS
    const inPlace =
      places.length > CELL_ROWS_MAX ? null : columnsInMemory(view.segments, table, places, fields)
    const block =
      inPlace ??
      this.#charged(
        gatherResult(view.segments, this.#fieldsOf(fields), new Uint32Array(places), this.#spareBytes),
      )
    const rows: RowVersion[] = []
    for (let at = 0; at < places.length; at++) {
      const place = places[at] as number
      const partition = (view.segments[segmentOf(place)] as Segment).partitionOf(rowOf(place))
      const row = new RowVersion(block, inPlace === null ? at : rowOf(place), partition, present[at])
      if (!isExpired(row, table, this.nowMs)) rows.push(row)
    }
    return rows
  }

  *query(query: RowQuery, compiled?: Filter): Task<RowBlock> {
    const trace = new ReadTrace()
    const { table } = this
    const { view } = this.#hosted
    const { filter, limit } = query
    let choice: PinnedChoice | undefined
    let lookup =
      limit > 0 && this.#sinceSeconds === 0 ? preparedLookup(table, filter, view.scalarIndexes) : null
    if (lookup === null && limit > 0) {
      choice = this.#choiceOf(filter, trace, compiled)
      lookup = uniqueLookupOf(choice, table.unique, view.scalarIndexes, query.isProbe)
      if (lookup !== null) prepareLookup(table, filter, lookup.index)
    }
    const found =
      lookup &&
      (yield* readUnique(view, lookup, trace, (segments, places) => this.#rowsAt(segments, places, query)))
    const rows =
      found ??
      (yield* view.read(choice ?? this.#choiceOf(filter, trace, compiled), (read) =>
        this.#queryIn(read, query),
      ))
    this.#record(trace, rows.count)
    return rows
  }

  *#queryIn(read: ShardRead, query: RowQuery): Task<RowBlock> {
    return this.#rowsAt(read.segments, yield* queryPlaces(read, query), query)
  }

  /** A lookup of one row builds no columns. */
  #rowsAt(segments: readonly Segment[], places: Uint32Array, { fields }: RowQuery): RowBlock {
    const { table } = this
    const first = places[0]
    if (first === undefined) return blockOfCells(table, [], fields)
    const inPlace = places.length === 1 ? columnsInMemory(segments, table, [first], fields) : null
    return inPlace === null
      ? this.#charged(gatherResult(segments, this.#fieldsOf(fields), places, this.#spareBytes))
      : blockOfCells(table, [new RowVersion(inPlace, rowOf(first), 0)], fields)
  }

  *count(filter: RowFilter): Task<number> {
    const trace = new ReadTrace()
    const count = yield* this.#hosted.view.count(this.#choiceOf(filter, trace))
    this.#record(trace)
    return count
  }

  // oxlint-disable-next-line require-yield -- the gateway has obtained the memory in advance
  *admit(bytes: number): Task<void> {
    if (bytes > this.#spareBytes) throw new NeedsMemory(bytes)
    this.#run.bytes += bytes
  }

  get #spareBytes(): number {
    return this.#run.bytesMax - this.#run.bytes
  }

  #charged(rows: Rows): RowBlock {
    this.#run.bytes += rowsBytes(rows)
    return toBlock(rows)
  }

  #fieldsOf(ids: readonly number[]): Field[] {
    return this.table.schema.fields.filter(({ id }) => ids.includes(id))
  }

  #choiceOf(
    { expression, values, partitions }: RowFilter,
    trace: ReadTrace,
    compiled?: Filter,
  ): PinnedChoice {
    const { schema, expiryField } = this.table
    // Segments cache their results for the filters without values that `filters` returns.
    const reused = values.length > 0 ? compiled : undefined
    const filter =
      expression === '' ? null : (reused ?? this.#hosted.filters.compile(expression, schema, new Map(values)))
    return {
      filter:
        expiryField === null ? filter : withoutExpired(filter, { field: expiryField.id, nowMs: this.nowMs }),
      partitions: partitions && new Set(partitions),
      sinceSeconds: this.#sinceSeconds,
      resultBytesMax: this.#spareBytes,
      checkCancelled: this.#run.checkCancelled,
      trace,
    }
  }

  #record(trace: ReadTrace, rowsReturned?: number): void {
    this.rowsExamined += trace.rowsExamined
    this.isCostly ||= trace.rowsExamined >= COSTLY_ROWS
    const plan = trace.slowPlan(rowsReturned)
    if (plan !== null) this.#run.slowScans.push({ shard: this.#hosted.shard, plan })
  }
}

/** Null unless one segment has all the rows, and all the fields in memory. */
function columnsInMemory(
  segments: readonly Segment[],
  { vectorFields }: Table,
  places: readonly number[],
  fields: readonly number[],
): RowBlock | null {
  const number = segmentOf(places[0] as number)
  if (segments.length > 1 && places.some((place) => segmentOf(place) !== number)) return null
  const segment = segments[number] as Segment
  const values: Column[] = []
  for (const id of fields) {
    if (segment.longBytesOf(id) > 0 || vectorFields.includes(id)) return null
    values[slotOfField(id)] = segment.columnOf(id)
  }
  return { count: segment.count, values }
}
