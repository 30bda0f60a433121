/** The types of the `where` option and of grouped counts. Part of the public API: see docs/guide/queries.md. */
import type { Filter, Row } from './value-types.ts'

type Scalar = string | number | bigint | boolean | Date

type Equality<V> = {
  readonly eq?: V
  /** The opposite of `eq`, so it also matches rows without a value. */
  readonly ne?: V
}
type Membership<V> = { readonly in?: readonly V[]; readonly notIn?: readonly V[] }
type Range<V> = { readonly gt?: V; readonly gte?: V; readonly lt?: V; readonly lte?: V }
type Affixes = {
  readonly startsWith?: string
  readonly endsWith?: string
  /** Applies to the other operators on this field. */
  readonly ignoreCase?: boolean
}
type Items<V> = {
  readonly contains?: V
  readonly containsAny?: readonly V[]
  readonly containsAll?: readonly V[]
}

/** The condition on a value whose type is not declared. */
type AnyCondition =
  | Scalar
  | null
  | readonly Scalar[]
  | (Equality<Scalar | null | readonly Scalar[]> &
      Membership<Scalar | null> &
      Range<Exclude<Scalar, boolean>> &
      Affixes &
      Items<Scalar>)

/** Distributes over the types `V` of a field. `All` is their union, with null if the field is optional. */
type Operators<V, All> = V extends string
  ? Equality<All> & Membership<All> & Range<string> & Affixes & { readonly contains?: string }
  : V extends number | bigint | Date
    ? Equality<All> & Membership<All> & Range<V extends number ? number : V>
    : V extends readonly (infer Item)[]
      ? Equality<All> & Items<Extract<Item, Scalar>>
      : Equality<All> & Membership<All>

type Comparable<V> = V extends Scalar | null
  ? V
  : V extends undefined
    ? null
    : V extends readonly (infer Item)[]
      ? readonly Extract<Item, Scalar>[]
      : never

/** A value that the field must equal, or operators that must all hold. */
export type FieldCondition<V> = unknown extends V
  ? AnyCondition
  : Comparable<V> | Operators<NonNullable<V>, Comparable<V>>

/** The paths into a JSON value with their types. It checks four levels, so that recursive types terminate. */
type Paths<V, Name extends string, Depth extends unknown[], Absent = Extract<V, null | undefined>> = V extends
  | Scalar
  | null
  | undefined
  | ArrayBufferView
  ? never
  : Depth['length'] extends 4
    ? [`${Name}[${string}]`, unknown]
    : V extends readonly unknown[]
      ? [`${Name}[${number}]${string}`, unknown]
      : string extends keyof V | (unknown extends V ? string : never)
        ? [`${Name}[${string}]`, unknown]
        : {
            [Key in keyof V & string]:
              | [`${Name}["${Key}"]`, V[Key] | Absent]
              | Paths<V[Key] | Absent, `${Name}["${Key}"]`, [...Depth, 0]>
          }[keyof V & string]

type Entries<R> = { [Name in keyof R & string]: [Name, R[Name]] | Paths<R[Name], Name, []> }[keyof R & string]

/** Maps the fields of `R`, and the paths into its JSON fields, to their types. */
export type Targets<R> = {
  [Entry in Entries<R> as Entry extends [infer Name extends string, unknown] ? Name : never]: Entry extends [
    string,
    infer V,
  ]
    ? V
    : never
}

export type TargetOf<R, Name> = Name extends keyof Targets<R> ? Targets<R>[Name] : never

type Logic<R> = {
  readonly and?: readonly Where<R>[]
  /** An empty list matches no row. */
  readonly or?: readonly Where<R>[]
  readonly not?: Where<R>
}

type AnyWhere = { readonly [name: string]: AnyCondition | AnyWhere | readonly AnyWhere[] }

/**
 * Conditions on the rows `R`, all of which must hold. A key is a field, a JSON path such as `meta["year"]`, or one of `and`,
 * `or` and `not`. An `undefined` value is an error.
 *
 * @example
 * await notes.query({ where: { views: { gte: 20 }, or: [{ id: 1 }, { text: { contains: 'raft' } }] } })
 */
export type Where<R = Row> = string extends keyof R
  ? AnyWhere
  : Logic<R> & { readonly [Name in keyof Targets<R>]?: FieldCondition<Targets<R>[Name]> }

/** Selects the rows that match both `where` and `filter`. */
export type Matching<R = Row> = Filter & { readonly where?: Where<R> }

/** The number of rows that have a value, or whose array contains it. */
export type GroupCount<V = unknown> = {
  readonly value: V extends readonly (infer Item)[] ? Item : V extends undefined ? null : V
  readonly count: number
}

/** The argument of `getBy`: the values that some fields of `R` must equal. */
export type FieldValues<R = Row> = {
  readonly [Name in keyof R]?: unknown extends R[Name] ? Scalar : Extract<R[Name], Scalar>
}
