/**
 * One attempt of a write, commit or transaction on one shard (docs/internals/design/transactions.md). It reads the view as if
 * its staged changes had been applied, and records what it has read. The shard accepts its write only if none of that has changed.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import { type Collection, collectionWithId } from '../../../collections/catalog/collections.ts'
import { constraintsOf } from '../../../collections/catalog/constraints.ts'
import { expiryFieldOf } from '../../../collections/catalog/row-life.ts'
import type { Column, Rows } from '../../../collections/column.ts'
import { keysNamedBy } from '../../../collections/filter/named-keys.ts'
import { compileFilter } from '../../../collections/filter/parse-filter.ts'
import { gatherColumn } from '../../../collections/gather-rows.ts'
import type { RecordBatch } from '../../../collections/record-batch.ts'
import { rowsBytes } from '../../../collections/rows-codec.ts'
import { primaryKeyOf } from '../../../collections/schema.ts'
import { coverRanges, type KeyRange } from '../../../collections/shard/given-keys.ts'
import type { WriteGuards } from '../../../collections/shard/guarded-write.ts'
import { shardId } from '../../../collections/shard/shard-records.ts'
import { hashesOf, type Watch, type Watches } from '../../../collections/shard/watches.ts'
import { shardKeyOf } from '../../../collections/sharding.ts'
import { NO_ROW } from '../../../collections/view/key-index.ts'
import { batchesOfChange, type ShardChange } from '../collection-writer.ts'
import { mergeRows } from '../merge-replies.ts'
import { PARTITION_FIELD, type RowChoice, type ViewReply, type ViewRequest } from '../view-messages.ts'
import type { ShardWrite } from '../write-batcher.ts'
import type { Call } from './call.ts'
import { holdWrite } from './leased-writes.ts'
import { refusalError, setSchemaRevision } from './read-rows.ts'
import { ReadSet, requiredValues } from './read-set.ts'
import { parsed } from './shard-routing.ts'
import { type Key, keyColumnOf, keysOf, rowsOfKeys, StagedRows, scalarsOf } from './staged-rows.ts'

type RowsRequest = Extract<ViewRequest, { readonly kind: 'query' | 'keys' }>
type Start = { readonly sequence: number; readonly isOutdated: Promise<boolean> }
export type KeyRead = { readonly keys: readonly Key[]; readonly fields: readonly number[] }

/** A count of more rows than this conflicts with every write to the shard, because listing its rows would cost too much. */
const COUNTED_KEYS_MAX = 1_024
const STAGED_TEMPLATE = 'holdfast_staged_keys'

export class ShardDraft {
  readonly call: Call
  readonly collection: Collection
  readonly number: number
  readonly shard: ByteString
  readonly staged: StagedRows
  readonly reads: ReadSet = new ReadSet()
  /** The fields to which a staged change may give a new value. */
  readonly assigned: Set<number> = new Set()
  /** The guards of the same names. */
  readonly givenKeys: KeyRange[] = []
  readonly generatedKeys: KeyRange[] = []
  readonly #isSerializable: boolean
  readonly #keyField: number
  /** Every read sees the record batches below this. Null before `begin` or the first read. */
  sequence: number | null = null
  /** `positions` maps an absent key to `NO_ROW`. */
  #prefetched: { readonly rows: Rows; readonly positions: ReadonlyMap<Key, number> } | null = null
  #stagedBytes = 0
  #start: Promise<Start> | null = null

  /** Unless it `isSerializable`, the draft guards only the rows that it writes and what `watch` names. */
  constructor(call: Call, collection: Collection, number: number, isSerializable: boolean) {
    this.call = call
    this.collection = newestVersion(call, collection)
    this.number = number
    this.shard = shardId({ collection: collection.id, number })
    const expiry = expiryFieldOf(this.collection)
    this.staged = new StagedRows(
      this.collection.schema,
      expiry && { field: expiry.id, nowMs: call.clock.wallMs() },
    )
    this.#isSerializable = isSerializable
    this.#keyField = primaryKeyOf(collection.schema).id
  }

  /** Whether the node has learnt of a new constraint since the draft began. */
  get lacksConstraint(): boolean {
    const { call, collection } = this
    return constraintsOf(newestVersion(call, collection)).revision > constraintsOf(collection).revision
  }

  /** `assigned` defaults to all fields. */
  stage(change: ShardChange, assigned?: readonly number[]): void {
    this.staged.add(change)
    this.#stagedBytes += rowsBytes(change.rows)
    if (change.kind === 'upsert')
      for (const id of assigned ?? this.collection.schema.fields.map((field) => field.id))
        this.assigned.add(id)
  }

  /** Waits for the memory to write the staged changes and `moreBytes`. */
  admit(moreBytes: number): Promise<void> | null {
    return holdWrite(this.call.lease, this.shard, this.#stagedBytes + moreBytes)
  }

  /** The write conflicts with any later row that has the same values in `fields` as one of `rows`. */
  watch(rows: Rows, fields: readonly number[] = [this.#keyField]): void {
    if (rows.count > 0) this.reads.add({ fields, hashes: hashesOf(rows, fields) })
  }

  /** Adds the watches of a read that the draft does not execute. `begin` must have resolved. */
  inherit(watches: readonly Watch[]): void {
    for (const watch of watches) this.reads.add(watch)
  }

  /** Reads in one request the rows that later statements will read by key. It watches nothing. */
  async prefetch({ keys, fields }: KeyRead): Promise<void> {
    const { schema } = this.collection
    const rows = await this.readStored({
      kind: 'keys',
      keys: keyColumnOf(schema, rowsOfKeys(schema, keys)),
      fields,
    })
    const positions = new Map(keys.map((key) => [key, NO_ROW]))
    for (const [at, key] of keysOf(schema, rows).entries()) positions.set(key, at)
    this.#prefetched = { rows, positions }
  }

  #readPrefetched(request: RowsRequest): Rows | null {
    if (this.#prefetched === null || request.kind !== 'keys') return null
    const { rows, positions } = this.#prefetched
    const found = scalarsOf(request.keys).map((key) => positions.get(key as Key))
    if (!found.every((at) => at !== undefined) || !request.fields.every((id) => rows.columns.has(id)))
      return null
    const present = new Uint32Array(found.filter((at) => at !== NO_ROW))
    const columns = new Map<number, Column>()
    for (const [id, column] of rows.columns)
      if (id === this.#keyField || request.fields.includes(id)) columns.set(id, gatherColumn(column, present))
    return { count: present.length, columns }
  }

  async read(request: RowsRequest): Promise<Rows> {
    if (request.kind === 'keys') return this.#readKeys(request)
    const { rest, own } = this.#split(request.choice)
    const stored = rest === null ? null : await this.#readUnstaged(request, rest)
    if (this.#isSerializable && stored !== null) this.watch(stored)
    return this.#merge(stored, own, request)
  }

  async #readKeys(request: RowsRequest & { readonly kind: 'keys' }): Promise<Rows> {
    const { staged, collection } = this
    if (this.#isSerializable)
      this.watch({ count: request.keys.length, columns: new Map([[this.#keyField, request.keys]]) })
    if (staged.isEmpty) return this.readStored(request)
    const keys = scalarsOf(request.keys) as Key[]
    const own = new Set(staged.keys(keys))
    const others = rowsOfKeys(
      collection.schema,
      keys.filter((key) => !own.has(key)),
    )
    const stored =
      others.count === 0
        ? null
        : await this.readStored({ ...request, keys: keyColumnOf(collection.schema, others) })
    return this.#merge(stored, [...own], request)
  }

  async count(choice: RowChoice): Promise<number> {
    const { rest, own } = this.#split(choice)
    if (rest === null) return own.length
    if (this.#isSerializable && !this.reads.isAll) {
      // Only its key reveals that a row has stopped matching.
      const listed = await this.#readUnstaged(
        { kind: 'query', choice, fields: [], limit: COUNTED_KEYS_MAX },
        rest,
      )
      this.watch(listed)
      if (listed.count < COUNTED_KEYS_MAX) return listed.count + own.length
      this.reads.isIncomplete = true
    }
    const reply = await this.#ask({ kind: 'count', choice: this.#without(choice, this.staged.keys()) })
    assert(reply.kind === 'count')
    return reply.count + own.length
  }

  /** Listing all staged keys in every read would make a long transaction quadratic, so it tries `rest` first. */
  async #readUnstaged(request: RowsRequest & { readonly kind: 'query' }, rest: RowChoice): Promise<Rows> {
    const { staged, collection } = this
    const rows = await this.readStored({ ...request, choice: rest })
    if (staged.isEmpty || staged.keys(keysOf(collection.schema, rows)).length === 0) return rows
    return this.readStored({ ...request, choice: this.#without(request.choice, staged.keys()) })
  }

  get watches(): Watches {
    return this.reads.watches
  }

  /** Ignores the staged changes, and watches nothing. */
  async readStored(request: RowsRequest): Promise<Rows> {
    const prefetched = this.#readPrefetched(request)
    if (prefetched !== null) return prefetched
    const reply = await this.#ask(request)
    assert(reply.kind === 'rows')
    if (request.fields.every((id) => id === PARTITION_FIELD || reply.rows.columns.has(id))) return reply.rows
    throw storageError('groupUnavailable', {
      message: 'a new field is not yet loaded on the replica that was read',
      hint: 'Try again.',
    })
  }

  /** Null if a field was added or changed since the draft began, so that it could erase values. */
  async toWrite(): Promise<ShardWrite | null> {
    const { collection, shard, givenKeys, generatedKeys } = this
    const admission = this.admit(0)
    if (admission !== null) await admission
    const start = this.#start && (await this.#start)
    if (start !== null && (await start.isOutdated)) return null
    const { revision } = constraintsOf(collection)
    const { watches } = this
    const guards: { -readonly [Name in keyof WriteGuards]: WriteGuards[Name] } = { keyField: this.#keyField }
    if (start !== null) guards.unchangedSince = start.sequence
    if (watches.length > 0) guards.watches = watches
    const { narrowed } = this.reads
    if (narrowed !== null && this.call.clusterVersion() >= FEATURE_VERSIONS.claims) guards.narrowed = narrowed
    if (revision > 0) guards.constraintRevision = revision
    if (givenKeys.length > 0) guards.givenKeys = coverRanges(givenKeys)
    if (generatedKeys.length > 0) guards.generatedKeys = generatedKeys
    const batches: RecordBatch[] = []
    for (const change of this.staged.changes()) batches.push(...batchesOfChange(collection, change))
    return { shard, guards, batches }
  }

  /** `own`: the staged rows that match. `rest` selects the other stored matches, and is null if all of them are staged. */
  #split(choice: RowChoice): { readonly rest: RowChoice | null; readonly own: readonly Key[] } {
    if (this.staged.isEmpty && !this.#isSerializable) return { rest: choice, own: [] }
    const { schema } = this.collection
    const { expression, values } = choice
    const named = parsed(() => keysNamedBy(expression, schema, values))
    const namedRows = named && rowsOfKeys(schema, named)
    const filter = namedRows ? null : parsed(() => compileFilter(expression, schema, values))
    const required = filter ? requiredValues(filter.condition, schema) : [namedRows as Rows]
    if (this.#isSerializable) this.reads.addFilter(required, filter?.condition ?? null, schema)
    if (this.staged.isEmpty) return { rest: choice, own: [] }
    const keys = this.staged.keys(
      namedRows ? keysOf(schema, namedRows) : required?.flatMap((rows) => this.staged.keysLike(rows)),
    )
    if (keys.length === 0) return { rest: choice, own: [] }
    return {
      rest: keys.length === named?.length ? null : this.#without(choice, keys),
      own: this.staged.matching(keys, filter),
    }
  }

  #without(choice: RowChoice, keys: readonly Key[]): RowChoice {
    if (keys.length === 0) return choice
    const { expression, values } = choice
    const unstaged = `${primaryKeyOf(this.collection.schema).name} not in {${STAGED_TEMPLATE}}`
    return {
      ...choice,
      expression: expression === '' ? unstaged : `(${expression}) and ${unstaged}`,
      values: new Map([...values, [STAGED_TEMPLATE, keys]]),
    }
  }

  #merge(stored: Rows | null, own: readonly Key[], request: RowsRequest): Rows {
    if (stored !== null && own.length === 0) return stored
    const rows = this.staged.rows(own, request.fields)
    if (rows.count === 0) return stored ?? rows
    if (stored === null && rows.count === 1 && request.kind === 'keys') return rows
    const [limit, orderBy] =
      request.kind === 'query' ? [request.limit, request.orderBy] : [Number.MAX_SAFE_INTEGER]
    // A single part would not be sorted.
    return mergeRows(
      this.collection.schema,
      [rows, stored ?? this.staged.rows([], request.fields)],
      limit,
      orderBy,
    )
  }

  /** Obtains `sequence`, from which the shard checks the draft's watches. */
  async begin(): Promise<void> {
    await (await this.#started()).isOutdated
  }

  #started(): Promise<Start> {
    this.#start ??= this.call.reader.nextSequence(this.shard).then((sequence) => {
      this.sequence = sequence
      return { sequence, isOutdated: this.#hasNewFields() }
    })
    return this.#start
  }

  /** Every read sees at least the batches that precede the first one. */
  async #ask(request: ViewRequest): Promise<ViewReply> {
    const { reader, signal } = this.call
    setSchemaRevision(request, this.collection.schema, this.call.clusterVersion())
    const { sequence, isOutdated } = await this.#started()
    const [reply] = await Promise.all([reader.askAt(this.shard, request, sequence, signal), isOutdated])
    if (reply.kind === 'refused') throw refusalError(reply.message)
    return reply
  }

  /** A catalog that is read after the sequence has every field of the batches before that sequence. */
  async #hasNewFields(): Promise<boolean> {
    const { id, nextFieldId, schema } = this.collection
    const current = collectionWithId(await this.call.catalog.read(), id) ?? this.collection
    return current.nextFieldId > nextFieldId || current.schema.revision !== schema.revision
  }
}

/** Whether a lookup in one view finds exactly the visible rows with given keys, and no row has a partition to keep. */
export function isReadableByKey({
  schema,
  shardCount,
  partitions,
  loaded,
  hasDroppedPartitions,
}: Collection): boolean {
  return (
    (shardCount === 1 || shardKeyOf(schema) !== null) &&
    partitions.length === 1 &&
    loaded?.length === 1 &&
    hasDroppedPartitions !== true
  )
}

export function newestVersion({ catalog }: Call, collection: Collection): Collection {
  return collectionWithId(catalog.known, collection.id) ?? collection
}
