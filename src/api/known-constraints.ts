/** The compiler's check of the field names in a table's unique constraints and references. Part of the public API. */
import type { TableOptions } from './schema-types.ts'
import type { Reference } from './value-types.ts'

/** Requires the unique constraints and references of `O` to name only its fields. Names whose type is `string` are checked at run time. */
export type KnownConstraints<O extends TableOptions> = NoInfer<{
  readonly unique?: readonly (
    | ConstrainedName<O>
    | readonly ConstrainedName<O>[]
    | {
        readonly fields: readonly ConstrainedName<O>[]
        readonly ignoreCase?: boolean | readonly ConstrainedName<O>[]
        readonly where?: { readonly [Name in Exclude<TestedName<O>, ConstrainedName<O>>]?: never }
      }
    | { readonly fields: readonly (keyof OpenSchema<O>)[] }
  )[]
  readonly references?: readonly (Omit<Reference, 'from'> & {
    readonly from: ReferringName<O> | readonly ReferringName<O>[]
  })[]
}>

/** Has every key if the fields of `O` are unknown, as in a generic function that passes its options on. */
type OpenSchema<O> = O extends { readonly schema: infer S } ? (string extends keyof S ? S : unknown) : unknown
type ConstraintOf<O extends TableOptions> = NonNullable<O['unique']>[number]
type TestedName<O extends TableOptions, C = ConstraintOf<O>> = C extends { readonly where: infer Tests }
  ? string extends keyof Tests
    ? never
    : keyof Tests
  : never
type NamesIn<C> = C extends string
  ? C
  : C extends readonly (infer Name)[]
    ? Name
    : Extract<C[keyof C & ('fields' | 'ignoreCase')], readonly string[]>[number]
type FieldName<O extends TableOptions> =
  (O extends { readonly schema: infer S } ? keyof S & string : never) | keyof OpenSchema<O> | 'id'
type ReferringName<O extends TableOptions> =
  FieldName<O> | (string extends NamesIn<NonNullable<O['references']>[number]['from']> ? string : never)
type ConstrainedName<O extends TableOptions> =
  FieldName<O> | 'text' | (string extends NamesIn<ConstraintOf<O>> ? string : never)
