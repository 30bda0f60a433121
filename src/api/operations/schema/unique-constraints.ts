/** The library's unique constraints. Each is named like the index that serves it. */

import type { Collection } from '../../../collections/catalog/collections.ts'
import { uniqueOn } from '../../../collections/catalog/constraints.ts'
import { DataType, type Schema } from '../../../collections/schema.ts'
import {
  type Call,
  describedCollection,
  type OfCollection,
} from '../../../server/collections/service/call.ts'
import { addUnique } from '../../../server/collections/service/define-constraints.ts'
import { invalidArgument } from '../../arguments.ts'
import { fieldsOfIndex, parseIndex } from './scalar-indexes.ts'

/** Returns the IDs of the fields. */
export function parseUnique(schema: Schema, given: unknown): number[] {
  return fieldsOfIndex(parseIndex(schema, given)).map(({ id, type }) => {
    if (type !== DataType.json && type !== DataType.array) return id
    throw invalidArgument(
      `${JSON.stringify(given)} cannot be unique: declare each field in schema as a string, number, boolean or date`,
    )
  })
}

export function hasUnique(collection: Collection, given: unknown): boolean {
  return uniqueOn(collection, parseUnique(collection.schema, given))?.isValid === true
}

export async function createUnique(call: Call, target: OfCollection, given: unknown): Promise<void> {
  const collection = await describedCollection(call, target)
  await addUnique(call, collection, parseUnique(collection.schema, given))
}
