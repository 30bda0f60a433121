/** The handle's side of unique constraints with `ignoreCase` or `where`. The node validates and enforces them. */

import { isPlainObject } from '../../api/arguments.ts'
import type { SchemaField } from '../../api/field-types.ts'
import type { Unique, UniqueOptions } from '../../api/value-types.ts'
import type { Where } from '../../api/where-types.ts'
import { identifyingRule } from '../../state/tables/catalog/constraints.ts'
import type { HandleOptions } from '../field-rules.ts'
import { equalTo } from './strict-conditions.ts'

/** A constraint in the options of a handle. `where` lists the entries of that option. */
export type DeclaredUnique = {
  readonly fields: readonly string[]
  readonly folded: readonly string[]
  readonly where?: readonly { readonly field: string; readonly test: unknown }[]
}

/** Combines the arguments of `createIndex` or `dropIndex`. Returns `field` itself if there are no options of a constraint. */
export function withUniqueOptions(field: string | readonly string[], options: unknown): Unique {
  const { ignoreCase = false, where } = (isPlainObject(options) ? options : {}) as UniqueOptions
  if (ignoreCase === false && where === undefined) return field
  return { fields: [field].flat(), ignoreCase, ...(where !== undefined && { where }) }
}

/** Undefined unless one of the constraints has options. */
export function declaredUnique(
  { unique, id, shardBy }: HandleOptions,
  schema: readonly SchemaField[],
): DeclaredUnique[] | undefined {
  if (!Array.isArray(unique) || !unique.some(isPlainObject)) return undefined
  const isString = (name: string): boolean =>
    name === 'id'
      ? id === 'string'
      : (schema.find((field) => field.name === name)?.declared ?? 'string').startsWith('string')
  return (unique as readonly Unique[]).map((given) => {
    const declared = (isPlainObject(given) ? given : { fields: given }) as Extract<
      Unique,
      UniqueOptions & { fields: unknown }
    >
    const fields = [declared.fields].flat()
    const { ignoreCase } = declared
    const where = Object.entries(declared.where ?? {}).map(([field, test]) => ({ field, test }))
    const folded = fields.filter((name) =>
      Array.isArray(ignoreCase)
        ? ignoreCase.includes(name)
        : ignoreCase === true && name !== shardBy && isString(name),
    )
    return { fields, folded, ...(where.length > 0 && { where }) }
  })
}

/**
 * Builds the condition of `getBy()`. If `values` has exactly the fields of a declared constraint, it selects the row that the
 * constraint identifies, which is the one that an upsert with `by` would update.
 */
export function identifiedBy(
  { unique }: { readonly unique?: readonly DeclaredUnique[] | undefined },
  values: unknown,
): Where {
  const exact = equalTo(values)
  if (unique === undefined) return exact
  const rule = ruleOn(unique, Object.keys(exact))
  if (rule === undefined) return exact
  const equalities = Object.entries(exact).map(([name, eq]) => ({
    [name]: rule.folded.includes(name) ? { eq, ignoreCase: true } : eq,
  }))
  return { and: [...equalities, ...testsOf(rule)] } as Where
}

/** The tests that a row must pass to be the one that its values in `names` identify. Empty unless a constraint has `where`. */
export function coveringTests(
  unique: readonly DeclaredUnique[] | undefined,
  names: readonly string[],
): Where[] {
  return testsOf(unique && ruleOn(unique, names))
}

function ruleOn(unique: readonly DeclaredUnique[], names: readonly string[]): DeclaredUnique | undefined {
  return identifyingRule(
    unique.filter(
      ({ fields }) => fields.length === names.length && names.every((name) => fields.includes(name)),
    ),
  )
}

function testsOf(rule: DeclaredUnique | undefined): Where[] {
  return (rule?.where ?? []).map(({ field, test }) => ({ [field]: test }) as Where)
}
