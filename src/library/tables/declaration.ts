/** What the options of a typed collection handle declare about its rows. */

import { invalidArgument } from '../../api/arguments.ts'
import { parseSchema, type SchemaField } from '../../api/field-types.ts'
import { FieldRules, type HandleOptions, hasRules } from '../field-rules.ts'
import type { HandlePolicy } from '../handle-policy.ts'
import type { SchemaFollower } from './schema-follower.ts'

export type Declaration = {
  readonly fields: readonly SchemaField[]
  /** The only fields that a strict handle reads and writes, including `id`, `vector` and `text`. Null for any other handle. */
  readonly strictFields: readonly string[] | null
  /** Null unless the handle generates or validates a field. */
  readonly rules: FieldRules | null
  readonly follower?: SchemaFollower
}

export const UNTYPED: Declaration = { fields: [], strictFields: null, rules: null }

export function declarationOf(options: HandleOptions | undefined, { isStrict }: HandlePolicy): Declaration {
  if (options?.schema === undefined) {
    if (hasRules(options))
      throw invalidArgument('onUpdate, validate and a function in defaults require a schema')
    return UNTYPED
  }
  const fields = parseSchema(options.schema)
  const names = ['id', ...fields.map(({ name }) => name)]
  if (options.dimension !== undefined) names.push('vector')
  if (options.analyzer !== undefined) names.push('text')
  const rules = hasRules(options) ? new FieldRules(options, fields, names) : null
  return { fields, strictFields: isStrict ? names : null, rules }
}

/** Separates the rules of a handle from the options that the node receives. */
export function splitOptions(
  options: HandleOptions,
  policy: HandlePolicy,
): { readonly stored: HandleOptions; readonly rules: FieldRules | null } {
  const { rules } = hasRules(options) ? declarationOf(options, policy) : UNTYPED
  return { stored: rules?.storedOptions ?? options, rules }
}
