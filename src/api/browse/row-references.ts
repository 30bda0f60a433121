/** Names a row in a command or a URL: by its ID, or as `TENANT/ID` in a table that is sharded by another field. */
import type { Schema } from '../../state/tables/columns/schema.ts'
import { compositeKey, hasCompositeKey, idFieldOf, shardKeyOf } from '../../state/tables/columns/sharding.ts'
import type { Id, Row } from '../api.ts'
import { invalidArgument } from '../arguments.ts'

export type KeyNames = { readonly primaryKey: string; readonly shardKey?: string | undefined }

export function keyNamesOf(schema: Schema): KeyNames {
  return {
    primaryKey: idFieldOf(schema).name,
    ...(hasCompositeKey(schema) && { shardKey: shardKeyOf(schema)?.name }),
  }
}

export function referenceOf({ primaryKey, shardKey }: KeyNames, row: Row): string {
  const id = String(row[primaryKey] as Id)
  if (shardKey === undefined) return id
  return `${String(row[shardKey] as Id).replace(/[%/]/g, encodeURIComponent)}/${id}`
}

/** Returns the stored primary key. `parseId` converts the text of the ID. */
export function parseReference(
  shardKey: string | undefined,
  text: string,
  parseId: (text: string) => Id,
): Id {
  if (shardKey === undefined) return parseId(text)
  const [, value, id = ''] = /^([^/]*)\/(.*)$/s.exec(text) ?? []
  if (value === undefined)
    throw invalidArgument(
      `the table is sharded by '${shardKey}', so name a row as ${shardKey.toUpperCase()}/ID, not ${JSON.stringify(text)}`,
    )
  return compositeKey(parseId(id), value.replace(/%2[5f]/gi, decodeURIComponent))
}
