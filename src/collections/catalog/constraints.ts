/** The rules that gateways enforce on the rows of a collection, and their changes (docs/internals/design/collections/transactions.md). */
import { type Outcome, put, refuse } from './change.ts'
import type {
  Collection,
  Collections,
  ConstraintChange,
  Constraints,
  UniqueConstraint,
} from './collections.ts'

/** Lists a collection's constraints in DescribeCollection, and is the index type that adds one. */
export const UNIQUE_PROPERTY = 'holdfast.unique'

const UNIQUE_CONSTRAINTS_MAX = 32
const NO_CONSTRAINTS: Constraints = { revision: 0, unique: [] }

export function constraintsOf({ constraints }: Pick<Collection, 'constraints'>): Constraints {
  return constraints ?? NO_CONSTRAINTS
}

export function uniqueOn(collection: Collection, fields: readonly number[]): UniqueConstraint | undefined {
  return constraintsOf(collection).unique.find((one) => one.fields.join() === fields.join())
}

/** Every change is idempotent. */
export function changeConstraints(
  collections: Collections,
  collection: Collection,
  { id, change }: { readonly id: number; readonly change: ConstraintChange },
): Outcome {
  if (collection.id !== id) return refuse('collectionNotFound', 'the collection was renamed or dropped')
  // A field of the constraint may have been dropped since the gateway resolved it.
  if (change.kind === 'add' && collection.schema.dropped?.some((field) => change.fields.includes(field.id)))
    return refuse('invalid', 'a field of the constraint was dropped')
  const changed = changedPart(collection, change)
  if (changed === null) return { collections }
  const constraints = { ...constraintsOf(collection), ...changed }
  if (constraints.unique.length > UNIQUE_CONSTRAINTS_MAX)
    return refuse('invalid', `a collection has at most ${UNIQUE_CONSTRAINTS_MAX} unique constraints`)
  return put(collections, { ...collection, constraints })
}

function changedPart(collection: Collection, change: ConstraintChange): Partial<Constraints> | null {
  const { unique, givenKeysEnd = 0, keyFloor, revision: previous } = constraintsOf(collection)
  const revision = previous + 1
  switch (change.kind) {
    case 'add':
      if (uniqueOn(collection, change.fields) !== undefined) return null
      return { revision, unique: [...unique, { id: revision, fields: change.fields, isValid: false }] }
    case 'validate':
      return { unique: unique.map((one) => (one.id === change.id ? { ...one, isValid: true } : one)) }
    case 'abandon':
      return { unique: unique.filter(({ id, isValid }) => id !== change.id || isValid) }
    case 'drop':
      return { unique: unique.filter(({ id }) => id !== change.id) }
    case 'givenKeys':
      return change.end > givenKeysEnd ? { givenKeysEnd: change.end } : null
    case 'keyFloor':
      return keyFloor === undefined ? { keyFloor: change.floor } : null
  }
}
