/**
 * Carries unique constraints over the Milvus protocol, for export and import. DescribeCollection lists them in a property, and
 * CreateIndex adds one. Both name the fields, separated by commas.
 */

import { type Collection, fieldWithId, type Properties } from '../../../collections/catalog/collections.ts'
import { checkColumns } from '../../../collections/catalog/compound-indexes.ts'
import { constraintsOf, UNIQUE_PROPERTY } from '../../../collections/catalog/constraints.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { isIndexable } from '../../../collections/scalar-index/key-column.ts'
import { DataType, fieldNamed } from '../../../collections/schema.ts'
import { authorized } from '../service/authorize.ts'
import { type Action, describedCollection, type OfCollection } from '../service/call.ts'
import { addUnique } from '../service/define-constraints.ts'

export function withUniqueProperty(collection: Collection): Properties {
  const lists = constraintsOf(collection)
    .unique.filter(({ isValid }) => isValid)
    .map(({ fields }) => fields.map((id) => fieldWithId(collection, id)?.name).join())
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

/** It needs `Query` too, because a violation reveals a value. */
export function createUniqueIndex(names: string): Action<OfCollection, void> {
  const refuse = (reason: string): never => {
    throw new RequestError('parameterInvalid', `'${names}' cannot be unique: ${reason}`)
  }
  return authorized('Query', async (call, target) => {
    const collection = await describedCollection(call, target)
    const fields = names.split(',').map((name) => {
      const field = fieldNamed(collection.schema, name) ?? refuse(`the collection has no field '${name}'`)
      const isScalar = isIndexable(field, []) && field.type !== DataType.json && field.type !== DataType.array
      return isScalar ? field : refuse(`'${name}' is not a string, number, boolean or date`)
    })
    const reason = fields.length > 1 ? checkColumns(fields.map((field) => ({ field, path: [] }))) : null
    if (reason !== null) refuse(reason)
    await addUnique(
      call,
      collection,
      fields.map(({ id }) => id),
    )
  })
}
