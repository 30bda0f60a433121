/**
 * Adds a reference to tables that may have rows: declare, fence, validate, publish
 * (docs/internals/design/tables/references.md).
 *
 * Failure model: an interrupted call leaves a reference that new writes obey, and that restricts deletes. Calling again validates it or removes it.
 */

import { sleep } from '../../../env/clock.ts'
import { headerOf } from '../../../state/tables/catalog/catalog-records.ts'
import { type Outcome, put } from '../../../state/tables/catalog/change.ts'
import { changeTables } from '../../../state/tables/catalog/change-tables.ts'
import { INDEX_COLUMNS_MAX } from '../../../state/tables/catalog/compound-indexes.ts'
import {
  type AddReference,
  bindingsOf,
  changeReferences,
  findReference,
  isReadyAsParent,
  namesIn,
  referencesFrom,
} from '../../../state/tables/catalog/references.ts'
import { checkName } from '../../../state/tables/catalog/schema-rules.ts'
import {
  type Reference,
  type Table,
  type Tables,
  tableNamed,
  tableWithId,
  type UniqueRule,
} from '../../../state/tables/catalog/tables.ts'
import { encodeRecordBatch } from '../../../state/tables/columns/record-batch.ts'
import { FIELD_NAME } from '../../../state/tables/columns/schema.ts'
import { shardKeyOf } from '../../../state/tables/columns/sharding.ts'
import { Draft } from '../../../state/tables/executor/draft.ts'
import { missingParent, withoutParentIn } from '../../../state/tables/executor/reference-keeper.ts'
import { asRejection, type Rejection } from '../../../state/tables/executor/rejection.ts'
import { childrenOf, inBatches, type Link, linksOf } from '../../../state/tables/executor/related-rows.ts'
import { type RowVersion, versionsOf } from '../../../state/tables/executor/row-version.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { everyRow } from '../../../state/tables/executor/unique-rows.ts'
import { expressionOf } from '../../../state/tables/filter/expression.ts'
import { comparison, constantOf, nameOf } from '../../../state/tables/filter/syntax/build-syntax.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { ShardStep } from '../../../state/tables/shard/execute-shard.ts'
import { shardId } from '../../../state/tables/shard/shard-records.ts'
import { toBlock } from '../../../state/tables/values/row-block.ts'
import { type Call, newestVersion } from '../call/call.ts'
import { loadRestored } from '../call/load-on-use.ts'
import { ChangeRefused, refusedChange } from '../catalog/table-catalog.ts'
import { shardNumbers } from '../shards/shard-routing.ts'
import { GatewayStore, runOnGateway } from '../store/gateway-store.ts'
import { attemptOn } from '../store/shard-attempt.ts'
import { constrain, fenceWriters } from './define-constraints.ts'
import type { Creation } from './repeated-creation.ts'

const PAGE_ROWS = 8_192
const PROGRESS_ROWS = 128 * PAGE_ROWS
/** A missing parent counts once this many reads in a row have found a child without it. */
const CONFIRMATIONS = 3
/** The `create()` of a table may still be running for this long after it has listed the table. */
const CREATION_MS = 5_000
const CREATION_POLL_MS = 50

/** A user who declares an action lets the deleters of the parent write the child, and so needs the privilege for that write too. */
export const ACTION_METHODS = { restrict: 'Query', cascade: 'Delete', setNull: 'UpdateRows' } as const

export async function addReference(call: Call, found: Table, change: AddReference): Promise<void> {
  const child = await declare(call, found, change)
  const rule = findReference(call.catalog.known, child, change) ?? refuseDropped()
  if (rule.isValid) return
  const parent = parentOf(call, rule)
  await Promise.all([...new Set([child, parent ?? child])].map((one) => fenceWriters(call, one)))

  let orphan: Rejection | null = null
  for (const number of shardNumbers(child))
    orphan ??= await validate(call, child, parent, number, rule).catch(asRejection)
  // The parent may have been created meanwhile, and the row written after that.
  if (orphan && parent === null && tableNamed(await call.catalog.read(), child.database, change.table))
    return addReference(call, child, change)
  const kind = orphan ? 'abandonReference' : 'validateReference'
  const changed = await constrain(call, child, { kind, id: rule.id })
  if (!referencesFrom(changed).some(({ id, isValid }) => id === rule.id && isValid))
    throw orphan ?? refuseDropped()
}

export async function dropReference(call: Call, child: Table, rule: Reference): Promise<void> {
  await constrain(call, child, { kind: 'dropReference', id: rule.id })
  // Tombstones have no schema revision. If the catalog loses this change, only the fence shows that they may have left orphans.
  const parent = parentOf(call, rule)
  if (parent !== null) await fenceWriters(call, parent)
}

/**
 * Binds the rules of `child` whose parents have been created since they were declared. Returns null if there are none, which is
 * the case for almost every write.
 */
export function bindReferences(call: Call, child: Table): Promise<void> | null {
  const bindings = (): AddReference[] => bindingsOf(call.catalog.known, newestVersion(call, child))
  if (referencesFrom(child).length === 0 || bindings().length === 0) return null
  // Concurrent writes take turns, so that only the first one proposes the change.
  return call.catalogChanges.run([String(child.id)], async () => {
    for (const change of bindings()) {
      await loadRestored(call, [{ database: child.database, name: change.table }])
      // If the catalog loses the binding, the fence shows that the rows may have values in `from`.
      await fenceWriters(call, await declare(call, child, change))
    }
  })
}

/**
 * Throws if a reference from or to a new table would be refused, so that `create()` leaves no table behind. It applies the changes to a
 * copy of the catalog. `unique` are the constraints that the table will get.
 */
export async function checkNewTable(
  call: Call,
  creation: Creation,
  unique: readonly UniqueRule[],
  own: readonly AddReference[],
): Promise<void> {
  const { database, collection: name } = creation
  const read = await awaitParents(call, { database, name }, own)
  // The copy omits the index of the node's catalog, which would not show the changes.
  const { collections: tables, aliases, dropped } = read
  const created = changeTables({ ...headerOf(read), collections: tables, aliases, dropped }, creation, 0)
  // The creation itself reports such a refusal.
  if ('refusal' in created) return
  const bare = tableNamed(created.tables, database, name) as Table
  const table: Table = {
    ...bare,
    loaded: bare.partitions.map(({ id }) => id),
    constraints: { revision: 0, unique: unique.map((rule) => ({ ...rule, id: 0, isValid: true })) },
  }
  let catalog = tablesOf(put(created.tables, table))
  for (const child of [table, ...childrenAwaiting(catalog, table)])
    for (const change of child === table ? own : bindingsOf(catalog, child)) {
      if (child !== table && change.table !== table.name) continue
      const current = tableWithId(catalog, child.id) as Table
      requirePossibleParent(catalog, child, change)
      catalog = tablesOf(changeReferences(catalog, current, change))
      requireOneGroup(call, child, tableNamed(catalog, database, change.table))
    }
}

/** The tables with a rule that waits for a parent of this name. */
export function childrenAwaiting(
  { collections: tables }: Tables,
  { database, name }: Pick<Table, 'database' | 'name'>,
): Table[] {
  const isAwaited = ({ parent }: Reference): boolean => 'name' in parent && parent.name === name
  return tables.filter((one) => one.database === database && referencesFrom(one).some(isAwaited))
}

function tablesOf(outcome: Outcome): Tables {
  if ('refusal' in outcome) throw refusedChange(outcome)
  return outcome.tables
}

function parentOf({ catalog }: Call, { parent }: Reference): Table | null {
  return 'id' in parent ? tableWithId(catalog.known, parent.id) : null
}

async function declare(call: Call, child: Table, change: AddReference): Promise<Table> {
  const catalog = await awaitParents(call, child, [change])
  requirePossibleParent(catalog, child, change)
  const uses = requireOneGroup(call, child, tableNamed(catalog, child.database, change.table))
  try {
    const declared = await constrain(call, child, change)
    call.crossSlotCalls.observe(uses)
    return declared
  } catch (error) {
    const hasParent = (one: Tables): boolean => tableNamed(one, child.database, change.table) !== null
    // A reference to a missing table is accepted, but one to an existing table needs that table's unique constraints. A concurrent
    // `create()` lists its table before it adds them. If the parent appeared after the read above, start again and wait for it.
    if (!(error instanceof ChangeRefused) || hasParent(catalog) || !hasParent(await call.catalog.read()))
      throw error
    return declare(call, child, change)
  }
}

/**
 * A rule that waits for its parent refuses every row with a value in `from`. This throws if no table could end that wait. The state
 * machine compares the rule with a parent that exists.
 */
function requirePossibleParent(catalog: Tables, child: Table, { from, table, to }: AddReference): void {
  if (tableNamed(catalog, child.database, table) !== null) return
  checkName('table', table, 'parameterInvalid')
  for (const name of to ?? []) checkName('field', name, 'parameterInvalid', FIELD_NAME)
  const refuse = (problem: string): never => {
    const label = `(${namesIn(child, from).join(', ')}) of '${child.name}' cannot refer to '${table}'`
    throw new RequestError('parameterInvalid', `${label}: ${problem}`)
  }
  const shardKey = shardKeyOf(child.schema)
  if (from.length > INDEX_COLUMNS_MAX) refuse(`a reference has at most ${INDEX_COLUMNS_MAX} fields`)
  if (to !== undefined && from.length !== to.length)
    refuse(`from needs one field for each of (${to.join(', ')})`)
  if (shardKey !== null && !from.includes(shardKey.id))
    refuse(`the tables cannot share a transaction unless from has the shard key '${shardKey.name}'`)
  if (
    to === undefined &&
    (from.length > (shardKey === null ? 1 : 2) || (shardKey && from[0] !== shardKey.id))
  )
    refuse(
      "from must match that table's key, which is id, after the shard key if it has one; or name other fields in to",
    )
}

/** A concurrent `create()` lists its table before it loads it and adds its unique constraints. Returns a catalog after those steps. */
async function awaitParents(
  { catalog, clock }: Call,
  child: Pick<Table, 'database' | 'name'>,
  changes: readonly AddReference[],
): Promise<Tables> {
  for (let waitedMs = 0; ; waitedMs += CREATION_POLL_MS) {
    const read = await catalog.read()
    const isInCreation = ({ table, to }: AddReference): boolean => {
      const parent = table === child.name ? null : tableNamed(read, child.database, table)
      return (
        parent !== null && !isReadyAsParent(parent, to) && clock.wallMs() < parent.createdMs + CREATION_MS
      )
    }
    if (waitedMs >= CREATION_MS || !changes.some(isInCreation)) return read
    await sleep(clock, CREATION_POLL_MS)
  }
}

/** Returns a shard of each table, from which `CrossSlotCalls` pins the key slots. */
export function requireOneGroup(
  { crossSlotCalls }: Call,
  child: Table,
  parent: Table | null,
): readonly { readonly table: string; readonly shard: string }[] {
  const uses = [child, parent ?? child].map(({ id, name }) => ({
    table: name,
    shard: shardId({ collection: id, number: 0 }),
  }))
  if (crossSlotCalls.mayShareEntry(uses)) return uses
  throw new RequestError(
    'parameterInvalid',
    `'${child.name}' cannot refer to '${parent?.name}', because the key slots are in several groups, so the tables cannot share a transaction; give both the same hashTag, or shard both`,
  )
}

async function validate(
  call: Call,
  child: Table,
  parent: Table | null,
  number: number,
  rule: Reference,
): Promise<null> {
  // The catalog records the child's position with the rule (row-marks.ts). That position must follow the writes of the parents
  // that were found, which are in the same log.
  if ((await requireParents(call, child, parent, number, rule)) > 0)
    await advancePosition(call, child, number)
  return null
}

/** Appends an empty record to a shard. A replica that has reached the new position has every earlier entry of the shard's group. */
export async function advancePosition(call: Call, table: Table, number: number): Promise<void> {
  const batch = encodeRecordBatch({ kind: 'several', batches: [] })
  await call.router.ask(shardId({ collection: table.id, number }), [ShardStep.write, '0', batch], true)
}

/**
 * Throws a `Rejection` if a row in this shard of `child` lacks its parent, and otherwise returns the number of rows. It looks up the
 * parents of each page of children, so the memory does not grow with the tables.
 */
export async function requireParents(
  call: Call,
  child: Table,
  parent: Table | null,
  number: number,
  rule: Reference,
): Promise<number> {
  const table = tableLayoutOf(child)
  const { key, name } = table
  const draftOf = (definition: Table): Draft =>
    new Draft(new GatewayStore(attemptOn(call, definition, number)), false)
  const missing = (links: readonly Link[]): Promise<readonly Link[]> => {
    const draft = parent === null ? undefined : draftOf(parent)
    return runOnGateway(withoutParentIn(draft, rule, links), draft ? [draft.store as GatewayStore] : [])
  }
  // Writes continue, so a delete may remove a parent and its children between the two reads.
  const isOrphan = async (link: Link): Promise<boolean> => {
    for (let reads = 0; reads < CONFIRMATIONS; reads++) {
      const draft = draftOf(child)
      const query = { filter: childrenOf(draft, rule.from, [link]), fields: [key.id], limit: 1 }
      const { count } = await (draft.store as GatewayStore).rowsMatching(query)
      if (count === 0 || (await missing([link])).length === 0) return false
    }
    return true
  }

  let rows = 0
  for await (const page of pagesOf(call, child, number, rule.from)) {
    for (const batch of inBatches(linksOf(table, page, rule.from)))
      for (const link of await missing(batch))
        if (await isOrphan(link))
          throw missingParent(table, rule, parent ? tableLayoutOf(parent) : undefined, link)
    rows += page.length
    if (page.length === PAGE_ROWS && rows % PROGRESS_ROWS === 0)
      call.logger.info('validating a reference', { collection: name, rows })
  }
  return rows
}

/** Reads these fields of a shard's rows, in the order of their keys. Every page is full, except the last, which may be empty. */
export async function* pagesOf(
  call: Call,
  definition: Table,
  number: number,
  fields: readonly number[],
): AsyncGenerator<RowVersion[], undefined> {
  const table = tableLayoutOf(definition)
  for (let filter = everyRow(table, ''); ;) {
    const store = new GatewayStore(attemptOn(call, definition, number))
    const page = versionsOf(toBlock(await store.rowsMatching({ filter, fields, limit: PAGE_ROWS })))
    yield page
    const last = page[PAGE_ROWS - 1]
    if (last === undefined) return
    filter = everyRow(
      table,
      expressionOf(comparison(nameOf(table.key.name), '>', constantOf(last.keyIn(table)))),
    )
  }
}

function refuseDropped(): never {
  throw new RequestError('indexNotFound', 'the reference was dropped while it was validated; add it again')
}
