/**
 * Adds a reference to tables that may have rows: declare, fence, validate, publish
 * (docs/internals/design/collections/references.md).
 *
 * Failure model: an interrupted call leaves a reference that new writes obey. Calling again validates it or removes it.
 */

import {
  type Collection,
  collectionNamed,
  collectionWithId,
  type Reference,
} from '../../../collections/catalog/collections.ts'
import { type AddReference, findReference, referencesFrom } from '../../../collections/catalog/references.ts'
import { Draft } from '../../../collections/executor/draft.ts'
import { missingParent, withoutParentIn } from '../../../collections/executor/reference-keeper.ts'
import { asRejection, type Rejection } from '../../../collections/executor/rejection.ts'
import { childrenOf, inBatches, type Link, linksOf } from '../../../collections/executor/related-rows.ts'
import { versionsOf } from '../../../collections/executor/row-version.ts'
import { tableOf } from '../../../collections/executor/table.ts'
import { everyRow } from '../../../collections/executor/unique-rows.ts'
import { encodeRecordBatch } from '../../../collections/record-batch.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { ShardStep } from '../../../collections/shard/execute-shard.ts'
import type { Key } from '../../../collections/values/cells.ts'
import { toBlock } from '../../../collections/values/row-block.ts'
import { GatewayStore, runOnGateway } from '../statements/gateway-store.ts'
import { attemptOn } from '../statements/shard-attempt.ts'
import { shardNumbers } from '../statements/shard-routing.ts'
import { type Call, newestVersion } from './call.ts'
import { constrain, fenceWriters } from './define-constraints.ts'

const PAGE_ROWS = 8_192
const PROGRESS_ROWS = 128 * PAGE_ROWS
/** A missing parent counts once this many reads in a row have found a child without it. */
const CONFIRMATIONS = 3

export async function addReference(call: Call, found: Collection, change: AddReference): Promise<void> {
  const child = await declare(call, found, change)
  const rule = findReference(call.catalog.known, child, change) ?? refuseDropped()
  if (rule.isValid) return
  const parent = 'id' in rule.parent ? collectionWithId(call.catalog.known, rule.parent.id) : null
  await Promise.all([...new Set([child, parent ?? child])].map((one) => fenceWriters(call, one)))

  let orphan: Rejection | null = null
  for (const number of shardNumbers(child))
    orphan ??= await validate(call, child, parent, number, rule).catch(asRejection)
  const kind = orphan ? 'abandonReference' : 'validateReference'
  const changed = await constrain(call, child, { kind, id: rule.id })
  if (!referencesFrom(changed).some(({ id, isValid }) => id === rule.id && isValid))
    throw orphan ?? refuseDropped()
}

/**
 * Binds the rules of `child` whose parents have been created since they were declared. Returns null if there are none, which is
 * the case for almost every write.
 */
export function bindReferences(call: Call, child: Collection): Promise<void> | null {
  const awaited = (): AddReference[] =>
    referencesFrom(newestVersion(call, child)).flatMap(({ from, parent, onDelete }) =>
      'name' in parent && collectionNamed(call.catalog.known, child.database, parent.name) !== null
        ? {
            kind: 'addReference',
            from,
            table: parent.name,
            onDelete,
            ...(parent.fields && { to: parent.fields }),
          }
        : [],
    )
  if (referencesFrom(child).length === 0 || awaited().length === 0) return null
  // Concurrent writes take turns, so that only the first one proposes the change.
  return call.writer.catalogChanges.run([String(child.id)], async () => {
    for (const change of awaited()) await declare(call, child, change)
  })
}

function declare(call: Call, child: Collection, change: AddReference): Promise<Collection> {
  const parent = collectionNamed(call.catalog.known, child.database, change.table)
  const uses = [child, parent ?? child].map((one) => ({
    collection: one.name,
    shard: tableOf(one).shards[0] as string,
  }))
  if (!call.crossSlotCalls.mayShareEntry(uses))
    throw new RequestError(
      'parameterInvalid',
      `'${child.name}' cannot refer to '${change.table}', because the key slots are in several groups, so the tables cannot share a transaction; give both the same hashTag, or shard both`,
    )
  return constrain(call, child, change).finally(() => call.crossSlotCalls.observe(uses))
}

/** Looks up the parents of each page of children, so the memory does not grow with the tables. */
async function validate(
  call: Call,
  child: Collection,
  parent: Collection | null,
  number: number,
  rule: Reference,
): Promise<null> {
  const table = tableOf(child)
  const { key, name } = table
  const draftOf = (collection: Collection): Draft =>
    new Draft(new GatewayStore(attemptOn(call, collection, number)), false)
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

  let last: Key | undefined
  for (let rows = PAGE_ROWS; ; rows += PAGE_ROWS) {
    const filter =
      last === undefined ? everyRow(table, '') : everyRow(table, `${key.name} > {last}`, [['last', last]])
    const store = new GatewayStore(attemptOn(call, child, number))
    const page = versionsOf(
      toBlock(await store.rowsMatching({ filter, fields: rule.from, limit: PAGE_ROWS })),
    )
    for (const batch of inBatches(linksOf(table, page, rule.from)))
      for (const link of await missing(batch))
        if (await isOrphan(link)) throw missingParent(table, rule, parent ? tableOf(parent) : undefined, link)
    last = page.at(-1)?.keyIn(table) ?? last
    if (page.length < PAGE_ROWS) break
    if (rows % PROGRESS_ROWS === 0) call.logger.info('validating a reference', { collection: name, rows })
  }
  // The catalog records the child's position with the rule (row-marks.ts). An empty record moves that position past the writes
  // of the parents that were found, which are in the same log.
  if (last !== undefined) {
    const batch = encodeRecordBatch({ kind: 'several', batches: [] })
    await call.router.ask(table.shards[number] as string, [ShardStep.write, '0', batch], true)
  }
  return null
}

function refuseDropped(): never {
  throw new RequestError('indexNotFound', 'the reference was dropped while it was validated; add it again')
}
