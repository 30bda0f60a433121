/** What the options of a typed collection handle declare about its rows. */

import type { CollectionOptions } from '../api/api.ts'
import { parseSchema, type SchemaField } from '../api/field-types.ts'
import type { HandlePolicy } from './handle-policy.ts'
import type { SchemaFollower } from './schema-follower.ts'

export type Declaration = {
  readonly fields: readonly SchemaField[]
  /** The only fields that a strict handle reads and writes, including `id`, `vector` and `text`. Null for any other handle. */
  readonly strictFields: readonly string[] | null
  readonly follower?: SchemaFollower
}

export const UNTYPED: Declaration = { fields: [], strictFields: null }

export function declarationOf(
  options: (CollectionOptions & { readonly schema?: unknown }) | undefined,
  { isStrict }: HandlePolicy,
): Declaration {
  if (options?.schema === undefined) return UNTYPED
  const fields = parseSchema(options.schema)
  const names = ['id', ...fields.map(({ name }) => name)]
  if (options.dimension !== undefined) names.push('vector')
  if (options.analyzer !== undefined) names.push('text')
  return { fields, strictFields: isStrict ? names : null }
}
