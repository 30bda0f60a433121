/** The options of row writes. Part of the public API: see docs/guide/transactions.md. */
import type { Increment } from './increment.ts'

export type InsertOptions = {
  /**
   * What happens to a row whose primary key or unique values are taken. `'error'` rejects the whole call with `uniqueViolation`,
   * and `'ignore'` skips the row. The default, `'replace'`, replaces the row with the same primary key, and rejects the call if
   * another row has the unique values.
   */
  readonly onConflict?: 'error' | 'ignore' | 'replace' | undefined
}

/** Makes a write resolve with its rows: whole, or the primary key and the listed fields. */
export type Returning<Name extends string = string> = { readonly returning: true | readonly Name[] }

/** The new values of an update. A numeric field also takes an `increment()`. */
export type Changes<R> =
  | Partial<R>
  | { [Name in keyof R]?: R[Name] | (NonNullable<R[Name]> extends number | bigint ? Increment : never) }
