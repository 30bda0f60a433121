/** Shows unique constraints to Milvus clients. DescribeCollection lists them in a property, which CreateCollection accepts. */

import { UNIQUE_PROPERTY, uniqueOn } from '../../../state/tables/catalog/constraints.ts'
import { type Properties, type Table, tableNamed } from '../../../state/tables/catalog/tables.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { listUnique, ruleOf } from '../../export-format/copy-definitions.ts'
import { type Call, describedTable } from '../../tables/call/call.ts'
import { addUniqueIfEmpty, requireUniqueSupport } from '../../tables/constraints/define-constraints.ts'
import { createOrRepeat } from '../../tables/constraints/repeated-creation.ts'
import { creationOf, type NewTable } from '../../tables/definitions/define-tables.ts'
import { type OfCollection, targetOf } from './requests.ts'

export function withUniqueProperty(collection: Table): Properties {
  const lists = listUnique(collection)
  const { [UNIQUE_PROPERTY]: _copied, ...properties } = collection.properties
  return lists.length === 0 ? properties : { ...properties, [UNIQUE_PROPERTY]: lists.join(';') }
}

/** `described` are the properties that DescribeCollection reports. A client may send them back unchanged. */
export function refuseUniqueChange(described: Properties, wanted: Properties): void {
  if ((wanted[UNIQUE_PROPERTY] ?? '') !== (described[UNIQUE_PROPERTY] ?? ''))
    throw new RequestError(
      'parameterInvalid',
      `the property ${UNIQUE_PROPERTY} is read-only; change unique constraints with the library's createIndex() and dropIndex()`,
    )
}

/** Creates a collection with the constraints that its properties list, so that a copy of a description keeps them. */
export async function defineWithUnique(call: Call, target: OfCollection, wanted: NewTable): Promise<void> {
  const creation = await creationOf(call, targetOf(target), wanted)
  const lists = (wanted.properties[UNIQUE_PROPERTY] ?? '').split(';').filter((names) => names !== '')
  // An invalid list must create nothing.
  for (const names of lists) {
    requireUniqueSupport(creation.collection, creation.shardCount)
    ruleOf(wanted.schema(creation.properties), names)
  }
  await createOrRepeat(call, creation)
  for (const names of lists) {
    const collection = await describedTable(call, targetOf(target))
    const rule = ruleOf(collection.schema, names)
    if (await addUniqueIfEmpty(call, collection, rule)) continue
    // A concurrent creation may have added the constraint, and its client may then have written the rows.
    const current = tableNamed(await call.catalog.read(), creation.database, collection.name)
    if (current === null || uniqueOn(current, rule)?.isValid !== true)
      throw new RequestError(
        'parameterInvalid',
        `the collection exists and has rows, but lacks the unique constraint on ${names}; add it with the library's createIndex()`,
      )
  }
}
