/**
 * The types of `db.tables.relate()`. Part of the public API: see docs/guide/relations.md.
 *
 * Throughout, `T` maps keys to table handles, `R` has the declared relations, `K` is the key of one table, and `W` is the `with`
 * option of a read.
 */

import type { Aggregates } from './aggregate-types.ts'
import type { RelationTest } from './operators.ts'
import type { OrderBy, PageOptions, RowOfHandle, RowPage, TypedCollection } from './schema-types.ts'
import type {
  Filter,
  Hit,
  HybridSearchOptions,
  ReadOptions,
  SearchOptions,
  SearchQuery,
} from './value-types.ts'
import type { Combined, FieldCondition, FieldValues, NoOperators, NullTest, Targets } from './where-types.ts'
import type { ChangesOfHandle, LimitOptions, Returned, Returning, WriteOptions } from './write-types.ts'

type At<Source, Key> = Key extends keyof Source ? Source[Key] : never
type Option<Options, Name, Default> = Name extends keyof Options ? NonNullable<Options[Name]> : Default
type Flatten<T> = { [Name in keyof T]: T[Name] } & {}
type RowAt<T, K> = RowOfHandle<At<T, K>>
type FieldAt<T, K> = keyof RowAt<T, K> & string

type Link<T, K, Target> = {
  /** The field of this table, or the fields of a composite key. Default: `id`. */
  readonly from?: FieldAt<T, K> | readonly FieldAt<T, K>[]
  /** The field or fields of the other table that must equal `from`. Default: `id`. */
  readonly to?: FieldAt<T, Target> | readonly FieldAt<T, Target>[]
} & (
  | { readonly one: Target; readonly many?: never; readonly through?: never }
  | { readonly many: Target; readonly one?: never; readonly through?: Through<T> }
)

/** The link table of a many-to-many relation. Its fields `from` refer to this table, and its fields `to` to the other. */
type Through<T> = {
  [K in keyof T]: {
    readonly table: K
    readonly from: FieldAt<T, K> | readonly FieldAt<T, K>[]
    readonly to: FieldAt<T, K> | readonly FieldAt<T, K>[]
  }
}[keyof T]

/**
 * The relations of each table, by name. `one` leads to a row or null, and `many` to a list of rows. Both name a key of `T`.
 * With `through`, a `many` relation leads over the rows of a link table.
 */
export type Relations<T> = {
  readonly [K in keyof T]?: Readonly<Record<string, { [Target in keyof T]: Link<T, K, Target> }[keyof T]>>
}

type TargetOf<L> = L extends { readonly one: infer Target } ? Target : At<L, 'many'>
type LinksAt<R, K> = Option<R, K, {}>
type ToMany = { readonly many: PropertyKey }

type KindOf<V, Other> = V extends string
  ? 'string'
  : V extends number | bigint
    ? 'number'
    : V extends Date
      ? 'date'
      : V extends boolean
        ? 'boolean'
        : Other
/** A field that cannot be a key has the kind `Side`, which matches nothing on the other side. */
type KindsOf<Row, Names, Side> = Names extends readonly unknown[]
  ? { readonly [Index in keyof Names]: KindOf<NonNullable<At<Row, Names[Index]>>, Side> }
  : KindsOf<Row, [Names], Side>

type HaveSameKinds<T, K, From, Target, To> =
  KindsOf<RowAt<T, K>, From, 'from'> extends KindsOf<RowAt<T, Target>, To, 'to'> ? true : false

type KeysMatch<T, K, L, From = Option<L, 'from', 'id'>, To = Option<L, 'to', 'id'>> = L extends {
  readonly through: infer Links
}
  ?
      | HaveSameKinds<T, K, From, At<Links, 'table'>, At<Links, 'from'>>
      | HaveSameKinds<T, At<Links, 'table'>, At<Links, 'to'>, TargetOf<L>, To>
  : HaveSameKinds<T, K, From, TargetOf<L>, To>

type CheckedLink<T, K, L> = 'onDelete' extends keyof L
  ? 'a relation only reads; declare onDelete in the option references of the child table'
  : KeysMatch<T, K, L> extends true
    ? Record<Exclude<keyof L, 'one' | 'many' | 'through' | 'from' | 'to'>, never>
    : 'from and to must have the same types'

/** Puts a message in place of each invalid relation, which the compiler then prints. */
export type CheckedRelations<T, R> = {
  readonly [K in keyof R]: K extends keyof T
    ? {
        readonly [Name in keyof R[K]]: Name extends FieldAt<T, K> | 'and' | 'or' | 'not' | '_count'
          ? 'a field or an operator has this name'
          : CheckedLink<T, K, R[K][Name]>
      }
    : 'no table has this key'
}

/** The method of `db.tables` that declares relations. */
export interface DeclaresRelations {
  /**
   * Returns handles whose reads can attach related rows with `with`, test them in `where`, and sort by them in `orderBy`.
   * Stores nothing, and makes no call to the node.
   *
   * @example
   * const replies = db.tables.get('replies', { schema: { noteId: 'integer' } })
   * const tables = db.tables.relate({ notes, replies }, { notes: { replies: { many: 'replies', to: 'noteId' } } })
   * const rows = await tables.notes.query({ limit: 20, with: { replies: { limit: 3 } } })
   * @throws `parameterInvalid` for a handle without a schema, an unknown table or field, or `onDelete`, which belongs in the table's option `references`.
   */
  relate<T extends Readonly<Record<string, { readonly name: string }>>, const R extends Relations<T>>(
    tables: T,
    relations: R & NoInfer<CheckedRelations<T, R>>,
  ): { readonly [K in keyof T]: RelatedTable<T, R, K> }
}

type RelationCondition<T, R, L> = Combined<
  L extends ToMany
    ? RelationTest<'some' | 'none' | 'every', RelatedWhere<T, R, TargetOf<L>>>
    : RelationTest<'is' | 'isNot', RelatedWhere<T, R, TargetOf<L>>> | NullTest
>

/** A {@link Where} that can also test relations: `many` with `some`, `none` and `every`, and `one` with `is`, `isNot`, `isNull` and `isNotNull`. */
export type RelatedWhere<T, R, K> = Combined<
  NoOperators & {
    readonly [Name in keyof Targets<RowAt<T, K>>]?: FieldCondition<Targets<RowAt<T, K>>[Name]>
  } & {
    readonly [Name in keyof LinksAt<R, K>]?: RelationCondition<T, R, LinksAt<R, K>[Name]>
  }
>

type Selecting<T, R, K> = Filter & { readonly where?: RelatedWhere<T, R, K> }

/** An {@link OrderBy} that can also sort by the row of a `one` relation, and by the number of rows of a `many` relation. */
export type RelatedOrderBy<T, R, K> = OrderBy<FieldAt<T, K>, RowAt<T, K>> & {
  readonly [Name in keyof LinksAt<R, K>]?: LinksAt<R, K>[Name] extends ToMany
    ? { readonly _count: 'asc' | 'desc' }
    : RelatedOrderBy<T, R, TargetOf<LinksAt<R, K>[Name]>>
}

type Ordering<T, R, K> = { readonly orderBy?: RelatedOrderBy<T, R, K> }
type Attachment<T, R, L, K = TargetOf<L>> = {
  readonly fields?: readonly FieldAt<T, K>[]
  readonly with?: With<T, R, K>
} & (L extends ToMany ? Selecting<T, R, K> & Ordering<T, R, K> & { readonly limit?: number } : unknown)

/** The relations that a read attaches to each row. `_count` attaches the numbers of related rows. */
export type With<T, R, K> = {
  readonly [Name in keyof LinksAt<R, K>]?: boolean | Attachment<T, R, LinksAt<R, K>[Name]>
} & {
  readonly _count?: {
    readonly [Name in keyof LinksAt<R, K> as LinksAt<R, K>[Name] extends ToMany ? Name : never]?:
      | boolean
      | Selecting<T, R, TargetOf<LinksAt<R, K>[Name]>>
  }
}

type ShardKeyOf<C> = C extends TypedCollection<infer _Options, infer ShardKey> ? ShardKey : never
type KeyOf<C> = C extends { get(keys: readonly (infer Key)[]): unknown } ? Key : never
type UnlessFalse<Given, Value> = Given extends false | undefined ? undefined : Value

type Attached<T, R, L, Given, K = TargetOf<L>> = Given extends false | undefined
  ? undefined
  : RelatedRow<
        T,
        R,
        K,
        At<Option<Given, 'fields', FieldAt<T, K>[]>, number>,
        Option<Given, 'with', {}>
      > extends infer Row
    ? L extends ToMany
      ? Row[]
      : Row | null
    : never

/** A row with its key, the fields `Field` and the relations of `W`. */
type RelatedRow<T, R, K, Field, W> = Flatten<
  Pick<RowAt<T, K>, (Field | 'id' | ShardKeyOf<At<T, K>>) & keyof RowAt<T, K>> & {
    -readonly [Name in keyof W]: Name extends '_count'
      ? { -readonly [Counted in keyof W[Name]]: UnlessFalse<W[Name][Counted], number> }
      : Attached<T, R, At<LinksAt<R, K>, Name>, W[Name]>
  }
>
type Result<T, R, K, Field, W> = RelatedRow<T, R, K, NoInfer<Field>, NoInfer<W>>

type Output<T, R, K, Field, W> = ReadOptions & {
  /** The fields to return besides the key. Default: all. */
  readonly fields?: readonly Field[]
  // The compiler infers `W` from the first branch. It checks the argument against the second, and so reports misspelt names.
  readonly with?: [W] extends [never] ? W : With<T, R, K>
}
type Searching<T, R, K, Options> = Omit<Options, 'fields'> & Selecting<T, R, K>

/** The reads of a {@link RelatedTable}. Each works like that of a {@link TypedCollection}. */
export interface RelatedReads<T, R, K> extends Aggregates<RowAt<T, K>, Selecting<T, R, K>> {
  /** The rows that exist among `ids`, in the order of that list. */
  get<Field extends FieldAt<T, K> = FieldAt<T, K>, const W extends With<T, R, K> | {} = {}>(
    ids: readonly KeyOf<At<T, K>>[],
    options?: Output<T, R, K, Field, W>,
  ): Promise<Result<T, R, K, Field, W>[]>
  /** The row whose fields equal `values`, or null. */
  getBy<Field extends FieldAt<T, K> = FieldAt<T, K>, const W extends With<T, R, K> | {} = {}>(
    values: FieldValues<RowAt<T, K>>,
    options?: Output<T, R, K, Field, W>,
  ): Promise<Result<T, R, K, Field, W> | null>
  /** The row that `values` identify. Rejects with `notFound` if it does not exist. */
  getOne<Field extends FieldAt<T, K> = FieldAt<T, K>, const W extends With<T, R, K> | {} = {}>(
    values: FieldValues<RowAt<T, K>>,
    options?: Output<T, R, K, Field, W>,
  ): Promise<Result<T, R, K, Field, W>>
  /** The first matching row, or null. */
  first<Field extends FieldAt<T, K> = FieldAt<T, K>, const W extends With<T, R, K> | {} = {}>(
    options?: Selecting<T, R, K> &
      Output<T, R, K, Field, W> &
      Ordering<T, R, K> & { readonly offset?: number },
  ): Promise<Result<T, R, K, Field, W> | null>
  /** Matching rows, ordered by `orderBy` and then by key. */
  query<Field extends FieldAt<T, K> = FieldAt<T, K>, const W extends With<T, R, K> | {} = {}>(
    options: Selecting<T, R, K> &
      Output<T, R, K, Field, W> &
      Ordering<T, R, K> & { readonly limit?: number; readonly offset?: number },
  ): Promise<Result<T, R, K, Field, W>[]>
  /** One page of the matching rows. */
  page<Field extends FieldAt<T, K> = FieldAt<T, K>, const W extends With<T, R, K> | {} = {}>(
    options?: Selecting<T, R, K> &
      Output<T, R, K, Field, W> &
      Ordering<T, R, K> &
      Omit<PageOptions, 'orderBy'>,
  ): Promise<RowPage<Result<T, R, K, Field, W>>>
  /** The number of matching rows. */
  count(options?: Selecting<T, R, K> & ReadOptions): Promise<number>
  /** The nearest rows, best first. */
  search<Field extends FieldAt<T, K> = FieldAt<T, K>, const W extends With<T, R, K> | {} = {}>(
    query: SearchQuery,
    options?: Searching<T, R, K, SearchOptions> & Output<T, R, K, Field, W>,
  ): Promise<Hit<Result<T, R, K, Field, W>, At<RowAt<T, K>, 'id'>>[]>
  /** Runs several searches in one call, and resolves with the hits of each. */
  searchMany<Field extends FieldAt<T, K> = FieldAt<T, K>, const W extends With<T, R, K> | {} = {}>(
    queries: readonly SearchQuery[],
    options?: Searching<T, R, K, SearchOptions> & Output<T, R, K, Field, W>,
  ): Promise<Hit<Result<T, R, K, Field, W>, At<RowAt<T, K>, 'id'>>[][]>
  /** Runs several searches and fuses their hits into one list. */
  hybridSearch<Field extends FieldAt<T, K> = FieldAt<T, K>, const W extends With<T, R, K> | {} = {}>(
    queries: readonly SearchQuery[],
    options?: Searching<T, R, K, HybridSearchOptions> & Output<T, R, K, Field, W>,
  ): Promise<Hit<Result<T, R, K, Field, W>, At<RowAt<T, K>, 'id'>>[]>
}

type Condition<T, R, K> =
  | (Filter & { readonly filter: string; readonly where?: never })
  | (Filter & { readonly where: RelatedWhere<T, R, K> })
type ChangeOptions = WriteOptions & LimitOptions
type Changed<T, R, K, Field> = Returned<Result<T, R, K, Field, {}>[], Field>

/**
 * The writes of a {@link RelatedTable} whose conditions can test relations. Each works like that of a {@link TypedCollection}.
 * The node evaluates the condition in the same commit as the change.
 */
export interface RelatedWrites<T, R, K> {
  /** Resolves with the changed rows. */
  updateMany<Field extends FieldAt<T, K> = FieldAt<T, K>>(
    rows: Condition<T, R, K>,
    changes: ChangesOfHandle<At<T, K>>,
    options: ChangeOptions & Returning<Field>,
  ): Promise<Changed<T, R, K, Field>>
  /** Changes the rows that match a condition, and resolves with their number. */
  updateMany<Field extends FieldAt<T, K> = FieldAt<T, K>>(
    rows: Condition<T, R, K>,
    changes: ChangesOfHandle<At<T, K>>,
    options?: ChangeOptions & Partial<Returning<Field>>,
  ): Promise<number>
  /** Resolves with the deleted rows. */
  deleteMany<Field extends FieldAt<T, K> = FieldAt<T, K>>(
    rows: Condition<T, R, K>,
    options: ChangeOptions & Returning<Field>,
  ): Promise<Changed<T, R, K, Field>>
  /** Deletes the rows that match a condition, and resolves with their number. */
  deleteMany<Field extends FieldAt<T, K> = FieldAt<T, K>>(
    rows: Condition<T, R, K>,
    options?: ChangeOptions & Partial<Returning<Field>>,
  ): Promise<number | null>
}

/** A handle from `db.tables.relate()`. It has every method of the original handle. */
export type RelatedTable<T, R, K> = RelatedReads<T, R, K> &
  RelatedWrites<T, R, K> &
  Omit<At<T, K>, keyof RelatedReads<T, R, K> | keyof RelatedWrites<T, R, K>>
