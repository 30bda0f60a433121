/** Finds where the references of a row lead: to its parents, and to the children that may refer to it. */

import { callerRights, findTable } from '../../server/tables/call/call.ts'
import {
  isSameSet,
  keyFieldsOf,
  namesIn,
  referencesFrom,
  referrersOf,
} from '../../state/tables/catalog/references.ts'
import { fieldWithId, type Table, tableWithId } from '../../state/tables/catalog/tables.ts'
import { DataType } from '../../state/tables/columns/schema.ts'
import type { Row } from '../api.ts'
import type { ServiceClient } from '../operations/service-client.ts'
import { showJson } from './display.ts'
import { keyNamesOf, referenceOf } from './row-references.ts'

export type RowLink = {
  readonly to: 'parent' | 'children'
  readonly table: string
  /** The child's fields that hold the reference. */
  readonly fields: readonly string[]
  /** Selects the linked rows of `table`. */
  readonly filter: string
  /** Names the parent row, if the reference is to its key. */
  readonly id?: string
}

/** Omits the tables that the caller may not query, and the references whose fields are null in this row. */
export function linksOf(caller: ServiceClient, name: string, row: Row): Promise<readonly RowLink[]> {
  return caller.run('DescribeCollection', name, async (call, target) => {
    const catalog = await call.catalog.read()
    const table = findTable(catalog, call, target)
    const link = (
      to: RowLink['to'],
      id: number,
      own: readonly number[],
      theirs: readonly number[],
    ): RowLink[] => {
      const other = tableWithId(catalog, id)
      const values = namesIn(table, own).map((field) => row[field] ?? null)
      if (other === null || values.includes(null)) return []
      if (!callerRights(call).allows('Query', other.database, other.name)) return []
      const names = namesIn(other, theirs)
      const key = Object.fromEntries(names.map((field, at) => [field, values[at]])) as Row
      const isKey = to === 'parent' && isSameSet(theirs, keyFieldsOf(other))
      return [
        {
          to,
          table: other.name,
          fields: to === 'parent' ? namesIn(table, own) : names,
          filter: theirs.map((field, at) => equalTo(other, field, values[at])).join(' and '),
          ...(isKey && { id: referenceOf(keyNamesOf(other.schema), key) }),
        },
      ]
    }
    return [
      ...referencesFrom(table).flatMap(({ from, parent }) =>
        'id' in parent ? link('parent', parent.id, from, parent.fields) : [],
      ),
      ...referrersOf(table).flatMap(({ child, from, to }) => link('children', child, to, from)),
    ]
  })
}

/** A filter accepts JSON's literals, and needs the prefix `ISO` for a time. */
function equalTo(table: Table, id: number, value: unknown): string {
  const field = fieldWithId(table, id)
  return `${field?.name} == ${field?.type === DataType.timestamptz ? 'ISO ' : ''}${showJson(value)}`
}
