/**
 * The operations that `holdfast import` and `holdfast export` need beyond those of the library. They serve any table, also one that
 * a Milvus client has defined. The public API has no method for them.
 */

import {
  integerBetween,
  isBoolean,
  isCount,
  isString,
  listOf,
  nullable,
  objectWith,
  oneOf,
  optional,
} from '../../base/json/json-shape.ts'
import { holdValues } from '../../base/memory-lease.ts'
import {
  definitionOf,
  newTableOf,
  ruleOf,
  withUsedKeys,
} from '../../server/export-format/copy-definitions.ts'
import {
  type Definition,
  type IndexDefinition,
  isUniqueIndex,
} from '../../server/export-format/definition-format.ts'
import { defineNamedIndex } from '../../server/export-format/named-indexes.ts'
import { authorized } from '../../server/tables/call/authorize.ts'
import { type Action, describedTable, nameOf, type OfTable } from '../../server/tables/call/call.ts'
import { writeOnce } from '../../server/tables/commits/write-once.ts'
import { addUnique } from '../../server/tables/constraints/define-constraints.ts'
import { createOrRepeat } from '../../server/tables/constraints/repeated-creation.ts'
import { addPartition, creationOf } from '../../server/tables/definitions/define-tables.ts'
import { loadedShare, shortageOf } from '../../server/tables/reads/load-progress.ts'
import { countRows } from '../../server/tables/reads/row-counts.ts'
import { reserveIds } from '../../server/tables/statements/auto-ids.ts'
import type { Planner } from '../../server/tables/statements/row-plan.ts'
import { encodeGivenRows, planUpsert, type RowSource } from '../../server/tables/statements/write-rows.ts'
import { AUTO_ID_MIN_LIMIT, AUTO_ID_MIN_PROPERTY } from '../../state/tables/catalog/key-floor.ts'
import { isSchemaHistory } from '../../state/tables/catalog/schema-history.ts'
import { checkName } from '../../state/tables/catalog/schema-rules.ts'
import { type Table, tableNamed } from '../../state/tables/catalog/tables.ts'
import { primaryKeyOf } from '../../state/tables/columns/schema.ts'
import { Rejection } from '../../state/tables/executor/rejection.ts'
import { type BulkRows, rowsOfBulk } from '../../state/tables/values/bulk-rows.ts'
import { hashOfCell } from '../../state/tables/values/cells.ts'
import { keysInBlock } from '../../state/tables/values/row-block.ts'
import { invalidArgument } from '../arguments.ts'
import type { ErrorFields } from '../holdfast-error.ts'
import { fieldsOf } from './error-fields.ts'
import { setProperties } from './schema/former-settings.ts'
import type { ServiceClient } from './service-client.ts'

/** `id` and `createdMs` identify the table across renames. */
export type DescribedTable = {
  readonly id: number
  readonly createdMs: number
  readonly definition: Definition
}
/** `keyMin` is the lowest key that the table may generate from now on. */
export type DefinitionParts = Partial<Omit<Definition, 'references'>> & { readonly keyMin?: number }

export type BulkOptions = {
  /** Empty for the default partition, or in a table with a partition key. */
  readonly partition: string
  /** `reserved`: the keys come from `reserveKeys`. `new`: a stored key is a unique violation. `any`: a row replaces the stored one. */
  readonly keys: 'reserved' | 'new' | 'any'
}
/** The violation of a unique constraint or of the primary key. `row` is null if the node cannot tell which row has caused it. */
export type Duplicate = { readonly error: ErrorFields; readonly row: number | null }

export type TransferOperations = {
  /** With `isForCopy`, the definition also has the partitions, and a floor above all keys that the table has used. */
  readDefinition(name: string, isForCopy?: boolean): Promise<DescribedTable>
  /**
   * Creates the given parts: the table if they include its schema, and then partitions, indexes, unique constraints and aliases.
   * An import calls it again for the parts that must follow the rows.
   */
  createFromDefinition(name: string, parts: DefinitionParts): Promise<void>
  /** Writes whole rows. Resolves with null, or with the duplicate that has prevented the write. */
  writeColumns(name: string, rows: BulkRows, options: BulkOptions): Promise<Duplicate | null>
  /** Returns the first of `count` consecutive generated keys. With them, an import can repeat its rows after any interruption. */
  reserveKeys(name: string, count: number): Promise<number>
  /** Unlike `count`, it also serves a table that is not loaded. */
  countStored(name: string): Promise<number>
  /** `percent` is null for a released table. `shortage` is set while the node lacks the memory to load it. */
  loadProgress(name: string): Promise<{ readonly percent: number | null; readonly shortage?: ErrorFields }>
}

const isReservable = integerBetween(1, 2 ** 20)
const areNames = listOf(isString)
const arePairs = listOf(objectWith({ key: isString, value: isString }))
const isDefaultValue = objectWith({
  ...Object.fromEntries(
    ['int_data', 'float_data', 'double_data'].map((key) => [key, optional(Number.isFinite)]),
  ),
  ...Object.fromEntries(['long_data', 'timestamptz_data'].map((key) => [key, optional(isInt64Text)])),
  bool_data: optional(isBoolean),
  string_data: optional(isString),
})
const FIELD_FLAGS = ['is_primary_key', 'autoID', 'is_partition_key', 'is_clustering_key', 'nullable']
const NAMED = { name: isString, description: isString }

/** The types of the members that the node reads. The code that applies a part validates its values. */
const areParts = objectWith({
  schema: optional(
    objectWith({
      ...NAMED,
      fields: listOf(
        objectWith({
          ...NAMED,
          ...Object.fromEntries(FIELD_FLAGS.map((flag) => [flag, isBoolean])),
          data_type: isCount,
          element_type: isCount,
          type_params: arePairs,
          default_value: optional(nullable(isDefaultValue)),
        }),
      ),
      functions: listOf(
        objectWith({ ...NAMED, input_field_names: areNames, output_field_names: areNames, params: arePairs }),
      ),
      properties: arePairs,
      struct_array_fields: Array.isArray,
    }),
  ),
  shards_num: optional(isCount),
  consistency_level: optional(isCount),
  num_partitions: optional(isInt64Text),
  properties: optional(arePairs),
  history: optional(isSchemaHistory),
  indexes: optional(listOf(objectWith({ field_name: isString, index_name: isString, params: arePairs }))),
  partitions: optional(areNames),
  aliases: optional(areNames),
  keyMin: optional(integerBetween(0, AUTO_ID_MIN_LIMIT)),
})
const areNamedColumns = listOf(objectWith({ name: isString }))
const areBulkOptions = objectWith({ partition: isString, keys: oneOf(['reserved', 'new', 'any']) })

function isInt64Text(value: unknown): boolean {
  return isString(value) && /^-?\d{1,19}$/.test(value) && BigInt.asIntN(64, BigInt(value)) === BigInt(value)
}

export function transferOperations(caller: ServiceClient): TransferOperations {
  const run = <Result>(method: string, name: string, action: Action<Table, Result>): Promise<Result> =>
    caller.run(method, name, onTable(action))
  return {
    async readDefinition(name, isForCopy) {
      const describe = onTable(async (call, table): Promise<DescribedTable> => {
        const { id, createdMs, hasPartitionKey } = table
        if (isForCopy !== true) return { id, createdMs, definition: definitionOf(call, table) }
        const partitions = !hasPartitionKey && { partitions: table.partitions.map((one) => one.name) }
        return {
          id,
          createdMs,
          definition: { ...definitionOf(call, await withUsedKeys(call, table)), ...partitions },
        }
      })
      // A user who may only list the tables can learn that this one is missing.
      await caller.run('HasCollection', name, describedTable)
      return caller.run(
        'DescribeCollection',
        name,
        isForCopy === true ? authorized('ShowPartitions', describe) : describe,
      )
    },
    createFromDefinition: (name, parts) => createFromDefinition(caller, name, parts),
    writeColumns: (name, rows, options) => writeColumns(caller, name, rows, options),
    async reserveKeys(name, count) {
      if (!isReservable(count)) throw invalidArgument('a call reserves 1 to 1048576 keys')
      return run('Insert', name, (call, table) => reserveIds(call, table, count))
    },
    countStored: (name) => run('GetCollectionStatistics', name, (call, table) => countRows(call, table)),
    loadProgress: (name) =>
      run('GetLoadState', name, async (call, table) => {
        const shortage = shortageOf(call, table)
        const percent = table.loaded === null ? null : loadedShare(call, table)
        return shortage === null ? { percent } : { percent, shortage: fieldsOf(shortage) }
      }),
  }
}

function onTable<Result>(action: Action<Table, Result>): Action<OfTable, Result> {
  return async (call, target) => action(call, await describedTable(call, target))
}

async function createFromDefinition(
  caller: ServiceClient,
  name: string,
  parts: DefinitionParts,
): Promise<void> {
  if (!areParts(parts))
    throw invalidArgument('the definition of the table is not valid; export the table again')
  const { schema, partitions = [], indexes = [], aliases = [], keyMin = 0 } = parts
  if (schema !== undefined)
    await caller.run('CreateCollection', name, async (call, target) => {
      const creation = await creationOf(call, target, newTableOf({ ...parts, schema }))
      // A table with a history differs from its creation, so a repeated creation would be refused.
      if (!caller.isRetry || tableNamed(call.catalog.known, creation.database, name) === null)
        await createOrRepeat(call, creation)
    })
  for (const partition of partitions)
    await caller.run('CreatePartition', name, (call, target) => addPartition(call, target, partition))
  for (const index of indexes) await caller.run('CreateIndex', name, indexCreation(index))
  for (const alias of aliases)
    await caller.runNamed('CreateAlias', name, { alias }, async (call, target) => {
      checkName('table alias', alias, 'parameterInvalid')
      await call.catalog.change({ kind: 'createAlias', ...nameOf(call, target), alias })
    })
  if (keyMin === 0 || Number((await caller.describe(name)).properties[AUTO_ID_MIN_PROPERTY]) >= keyMin) return
  const set = { [AUTO_ID_MIN_PROPERTY]: String(keyMin) }
  await caller.run(
    'AlterCollection',
    name,
    onTable((call, table) => setProperties(call, table, set)),
  )
}

/** A unique constraint also needs `Query`, because its error names a duplicate value. */
function indexCreation(index: IndexDefinition): Action<OfTable, void> {
  if (!isUniqueIndex(index)) return (call, target) => defineNamedIndex(call, target, index)
  return authorized(
    'Query',
    onTable((call, table) => addUnique(call, table, ruleOf(table.schema, index.field_name))),
  )
}

async function writeColumns(
  caller: ServiceClient,
  name: string,
  rows: BulkRows,
  options: BulkOptions,
): Promise<Duplicate | null> {
  if (!areBulkOptions(options) || !isCount(rows?.count) || !areNamedColumns(rows.columns))
    throw invalidArgument('writeColumns takes the count and the columns of its rows, and its options')
  const source: RowSource = (schema, rules) => rowsOfBulk(schema, rows, rules)
  const planner: Planner = (_, table) =>
    planUpsert(table, source, {
      partitionName: options.partition,
      onConflict: options.keys === 'new' ? 'error' : undefined,
      hasReservedKeys: options.keys === 'reserved',
    })
  const write: Action<OfTable, Duplicate | null> = async (call, target) => {
    await holdValues(call.lease, rows.count * rows.columns.length)
    let written: Table | undefined
    try {
      await writeOnce(call, target, planner, (table) => void (written = table))
      return null
    } catch (error) {
      if (!(error instanceof Rejection && error.kind === 'uniqueViolation')) throw error
      return { error: fieldsOf(error), row: written === undefined ? null : rowOf(error, written, source) }
    }
  }
  return caller.run('Upsert', name, write, rows)
}

/** The last row with the key that the rejection names. Null if it names none, or if several keys have its hash. */
function rowOf({ keyHash }: Rejection, { schema }: Table, source: RowSource): number | null {
  const field = primaryKeyOf(schema)
  const keys = keysInBlock(encodeGivenRows(source, schema, { autoId: 'required', isPartial: false }), field)
  const [named, other] = new Set(keys.filter((key) => hashOfCell(field, key) === keyHash))
  return named === undefined || other !== undefined ? null : keys.lastIndexOf(named)
}
