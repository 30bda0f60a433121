/** The library's row writes. Single calls, commits and transactions describe them in one form, the `RowChange`. */

import { storageError } from '../../base/errors/errors.ts'
import type { Collection } from '../../collections/catalog/collections.ts'
import type { Rows } from '../../collections/column.ts'
import {
  type OutputFields,
  resolveOutputFields,
  withPrimaryKey,
} from '../../collections/request/output-fields.ts'
import { timeZoneOf } from '../../collections/request/property-values.ts'
import { dynamicFieldOf, fieldNamed, primaryKeyOf } from '../../collections/schema.ts'
import { declaredSchema, isKeyField } from '../../collections/sharding.ts'
import { showValue } from '../../collections/values/bad-value.ts'
import { objectsFromRows, storedValues } from '../../collections/values/stored-values.ts'
import { authorized } from '../../server/collections/service/authorize.ts'
import type { Action, OfCollection } from '../../server/collections/service/call.ts'
import type { RowRequest } from '../../server/collections/service/commit-plan.ts'
import { requireTransactions } from '../../server/collections/service/define-constraints.ts'
import { deleteRows } from '../../server/collections/service/delete-rows.ts'
import type { Changed, Planner } from '../../server/collections/service/mutation.ts'
import { keyColumnOf, withFields } from '../../server/collections/service/staged-rows.ts'
import { type UpdateOptions, updateRows } from '../../server/collections/service/update-rows.ts'
import { upsertDeclared } from '../../server/collections/service/upsert-declared.ts'
import { writeOnce } from '../../server/collections/service/write-once.ts'
import { insertRows, type RowSource, upsertRows } from '../../server/collections/service/write-rows.ts'
import type { Filter, Id, Row, RowKey } from '../api.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../arguments.ts'
import { partsOf } from '../write-arguments.ts'
import type { InsertOptions, Returning } from '../write-types.ts'
import { selectionOf } from './read-options.ts'
import { rowSource } from './row-encoding.ts'
import { visibleOutput } from './row-keys.ts'
import type { ServiceClient } from './service-client.ts'

type Selection = readonly RowKey[] | Filter
type Required = readonly string[] | undefined
type Returned = Returning['returning']

export type ChangeOptions = InsertOptions &
  Pick<UpdateOptions, 'increments' | 'limit'> & {
    readonly returning?: Returned | undefined
    readonly changes?: Row
    /** An upsert replaces only these fields. */
    readonly strictFields?: readonly string[]
  }

export type RowChange =
  | readonly [
      method: 'Insert' | 'Upsert',
      collection: string,
      rows: readonly Row[],
      required?: Required,
      options?: ChangeOptions,
    ]
  | readonly [
      method: 'Update' | 'Delete',
      collection: string,
      rows: Selection,
      required?: Required,
      options?: ChangeOptions,
    ]

/** The keys of an insert or upsert, the count of an update or delete, or the rows that `returning` asks for. */
export type ChangeResult = Id[] | number | null | Row[]

export type WriteOperations = {
  write(name: string, method: 'Insert' | 'Upsert', rows: readonly Row[], required?: Required): Promise<Id[]>
  update(name: string, rows: Selection, changes: Row, required?: Required): Promise<number>
  delete(name: string, rows: Selection): Promise<number | null>
  /** A write with options or increments. It is an operation of its own, so that an older node refuses it. */
  change(change: RowChange): Promise<ChangeResult>
}

/** How the caller uses a change. In a transaction, updates and deletes also yield the rows that its later reads must see. */
export type Use = {
  readonly kind: 'single' | 'commit' | 'transaction'
  readonly firstKey?: number | undefined
}

const OPTIONS: ReadonlyMap<unknown, readonly string[]> = new Map([
  ['Insert', ['returning', 'onConflict']],
  ['Upsert', ['returning', 'strictFields']],
  ['Update', ['returning', 'changes', 'increments', 'limit']],
  ['Delete', ['returning', 'limit']],
])

export function writeOperations(caller: ServiceClient): WriteOperations {
  const run = async <Result extends ChangeResult>(change: RowChange, hasOptions = false): Promise<Result> => {
    const {
      method,
      collection_name: name,
      planner,
      revealsRows,
    } = requestOf(caller, change, { kind: 'single' })
    if (planner === undefined) return caller.describe(name).then(() => [] as ChangeResult as Result)
    const write: Action<OfCollection, Result> = async (call, target) => {
      if (hasOptions)
        requireTransactions(call, 'a write with onConflict, returning, limit, a strict handle or increment()')
      const written = await writeOnce(call, target, planner)
      return resultOf(change, written.collection, written) as Result
    }
    return caller.run(method, name, revealsRows ? authorized('Query', write) : write, change)
  }
  return {
    write(name, method, rows, required) {
      if (method !== 'Insert' && method !== 'Upsert')
        throw invalidArgument('a write is an Insert or an Upsert')
      return run([method, name, rows, required])
    },
    update: (name, rows, changes, required) => run(['Update', name, rows, required, { changes }]),
    delete: (name, rows) => run(['Delete', name, rows]),
    change: (change) => run(change, true),
  }
}

export function requestOf(caller: ServiceClient, change: RowChange, use: Use): RowRequest {
  const allowed = Array.isArray(change) ? OPTIONS.get(partsOf(change).method) : undefined
  if (allowed === undefined) throw invalidArgument('a row change is an Insert, Upsert, Update or Delete')
  const { method: kind, collection: name, options } = partsOf(change)
  const what = `${kind.toLowerCase()}${use.kind === 'commit' ? 'Rows' : ''}()`
  checkOptions(what, options, use.kind === 'commit' ? allowed.slice(1) : allowed)
  const { returning = true, onConflict = 'replace', limit = 1, strictFields = [] } = options
  if (returning !== true && !isNameList(returning))
    throw invalidArgument('returning must be true or an array of field names')
  if (!['error', 'ignore', 'replace'].includes(onConflict))
    throw invalidArgument("onConflict must be 'error', 'ignore' or 'replace'")
  if (!Number.isSafeInteger(limit) || limit < 1)
    throw invalidArgument(`limit must be a positive integer, not ${showValue(limit)}`)
  if (!isNameList(strictFields)) throw invalidArgument('strictFields must be an array of field names')
  const method = kind === 'Update' ? 'UpdateRows' : kind
  return {
    method,
    revealsRows:
      kind === 'Delete'
        ? options.returning !== undefined || use.kind === 'transaction'
        : options.strictFields !== undefined && use.kind === 'transaction',
    planner: plannerOf(what, change, use),
    ...caller.targetOf(method, name),
  }
}

/** Undefined for a write of no rows. */
function plannerOf(
  what: string,
  [kind, , rows, required, options = {}]: RowChange,
  use: Use,
): Planner | undefined {
  const { returning, onConflict, changes, increments = [], limit, strictFields } = options
  if (kind === 'Insert' || kind === 'Upsert') {
    if (!Array.isArray(rows) || !rows.every(isPlainObject))
      throw invalidArgument('rows must be an array of objects')
    if (rows.length === 0) return undefined
    const planner =
      kind === 'Upsert'
        ? upsertOf(rows, required, strictFields, use)
        : insertRows(rowSource(rows, required), { onConflict, firstKey: use.firstKey })
    return (call, collection) => {
      // A misspelt field must fail before the write.
      if (returning !== undefined) outputOf(collection, returning)
      return planner(call, collection)
    }
  }
  const wanted = use.kind === 'transaction' ? kind === 'Update' || (returning ?? []) : returning
  return (call, collection) => {
    const filter = selectionOf(what, collection.schema, rows as Selection)
    const returned = wanted && withPrimaryKey(collection.schema, outputOf(collection, wanted)).fields
    if (kind === 'Delete')
      return deleteRows(filter, { returned, limit, countsRows: use.kind === 'single' })(call, collection)
    if (!isPlainObject(changes)) throw invalidArgument(`${what} takes an object with the new values`)
    if (
      !Array.isArray(increments) ||
      !increments.every((one) => Array.isArray(one) && typeof one[0] === 'string')
    )
      throw invalidArgument('increments must be pairs of a field and an amount')
    const key = collection.schema.fields.find(
      (field) => isKeyField(field) && changes[field.name] !== undefined,
    )
    if (key !== undefined)
      throw invalidArgument(
        `${what} cannot change the ${key.isShardKey ? 'shard' : 'primary'} key '${key.name}'; insert a new row instead`,
      )
    return updateRows(filter, rowSource([changes], required), { increments, returned, limit })(
      call,
      collection,
    )
  }
}

function upsertOf(rows: readonly Row[], required: Required, strictFields: Required, use: Use): Planner {
  if (strictFields === undefined) return upsertRows(rowSource(rows, required))
  const source: RowSource = (schema, rules) => {
    // The dynamic field is merged key by key, so only an explicit null clears a declared key.
    const keys =
      dynamicFieldOf(schema) === null ? [] : strictFields.filter((name) => fieldNamed(schema, name) === null)
    const withNulls = (row: Row): Row => ({
      ...row,
      ...Object.fromEntries(keys.map((key) => [key, (Object.hasOwn(row, key) ? row[key] : null) ?? null])),
    })
    return rowSource(keys.length === 0 ? rows : rows.map(withNulls), required)(schema, rules)
  }
  return upsertDeclared(source, strictFields, use.kind === 'transaction')
}

function isNameList(value: unknown): boolean {
  return Array.isArray(value) && value.every((name) => typeof name === 'string')
}

export function resultOf(change: RowChange, collection: Collection, { count, rows }: Changed): ChangeResult {
  const { method: kind, options } = partsOf(change)
  if (options.returning === undefined)
    return kind === 'Update' || kind === 'Delete' ? count : idsOf(collection, rows)
  if (count === 0) return []
  if (rows !== null) return objectsOf(collection, rows, options.returning)
  throw storageError('outcomeUnknown', {
    message: `the write changed ${count} rows, but its reply was lost, and the rows are too large to be returned again`,
    hint: 'Do not repeat the write. Return fewer fields, or use a transaction.',
  })
}

export function idsOf(collection: Collection, rows: Rows | null): Id[] {
  const schema = declaredSchema(collection.schema)
  return rows === null ? [] : (storedValues(primaryKeyOf(schema), keyColumnOf(schema, rows)) as Id[])
}

export function objectsOf(collection: Collection, rows: Rows, returning: Returned): Row[] {
  const output = outputOf(collection, returning)
  return objectsFromRows(withFields(rows, output.fields), output)
}

function outputOf({ schema, properties }: Collection, returning: Returned): OutputFields {
  const output = withPrimaryKey(schema, resolveOutputFields(schema, returning === true ? ['*'] : returning))
  return { ...visibleOutput(schema, output), time: { zone: timeZoneOf(properties), parts: [] } }
}
