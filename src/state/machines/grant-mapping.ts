/**
 * Keeps grants with their objects: the entry that drops or renames a collection, an alias or a database also rewrites the
 * grants that name it (docs/internals/design/access-control.md). Pure.
 */
import type { GrantMapping } from '../auth/access-machine.ts'
import type { CollectionsChange } from '../tables/catalog/change.ts'
import {
  type Collections,
  collectionNamed,
  collectionWithId,
  databaseNamed,
} from '../tables/catalog/collections.ts'

/**
 * Returns how the change rewrites grants, or null if it frees no name. A grant on an unused name is kept, and applies to the
 * first object with that name.
 */
export function grantMappingOf(
  change: CollectionsChange,
  before: Collections,
  after: Collections,
): GrantMapping | null {
  switch (change.kind) {
    case 'dropDatabase':
      if (databaseNamed(before, change.database) === null) return null
      return (grant) => (grant.database === change.database ? null : grant)
    case 'dropAlias':
      // A collection can be renamed to its own alias, and then keeps the name.
      if (collectionNamed(before, change.database, change.alias) === null) return null
      if (collectionNamed(after, change.database, change.alias) !== null) return null
      return moving({ database: change.database, name: change.alias }, null)
    case 'dropCollection':
    case 'renameCollection': {
      const from = collectionNamed(before, change.database, change.collection)
      return from === null ? null : moving(from, collectionWithId(after, from.id))
    }
    default:
      return null
  }
}

type Name = { readonly database: string; readonly name: string }

function moving(from: Name, to: Name | null): GrantMapping {
  return (grant) => {
    if (grant.database !== from.database || grant.objectName !== from.name) return grant
    return to === null ? null : { ...grant, database: to.database, objectName: to.name }
  }
}
