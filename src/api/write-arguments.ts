/** Names for the arguments of writes, which the wire format identifies by position. */

/** The positions of a `RowChange`. */
type Positions = readonly [string, string, unknown, unknown?, object?, object?]

type PartsOf<Change> = Change extends Positions
  ? {
      readonly method: Change[0]
      readonly table: string
      /** The rows of an insert or upsert, or the IDs or filter of an update or delete. */
      readonly rows: Change[2]
      readonly required: Change[3]
      readonly options: NonNullable<Change[4]>
    }
  : never

export function partsOf<Change extends Positions>(change: Change): PartsOf<Change> {
  // Destructuring an array allocates an iterator, and each statement passes here several times.
  const { 0: method, 1: table, 2: rows, 3: required, 4: options = {} } = change
  return { method, table, rows, required, options } as PartsOf<Change>
}

/** Whether a commit returns a result for the change: the keys of an insert, or the count of an update. */
export function hasCommitResult({ 0: method }: Positions): boolean {
  return method === 'Insert' || method === 'Update'
}

/** The methods whose privileges a statement can need. */
export const STATEMENT_METHODS: readonly string[] = ['Query', 'Insert', 'Upsert', 'UpdateRows', 'Delete']

export function methodOf(kind: string): string {
  return kind === 'Update' ? 'UpdateRows' : kind
}

/** Whether the result of a write reveals stored rows, so that it also needs the privilege of `Query`. */
export function revealsRows(
  kind: string,
  { returning, by, strictFields }: { readonly [Name in 'returning' | 'by' | 'strictFields']?: unknown },
  isInTransaction: boolean,
): boolean {
  return kind === 'Delete'
    ? returning !== undefined || isInTransaction
    : by !== undefined || (strictFields !== undefined && isInTransaction)
}

/** The privileges of a statement as one number, for the header of its member. */
export function accessOf(method: string, reveals = false): number {
  return 2 * STATEMENT_METHODS.indexOf(method) + Number(reveals)
}

export const FRAME_MEMBERS_MAX = 128

/** Whether the call is a frame of atomic commits, which takes its place among the handle's key calls. */
export function isOrderedFrame(operation: string, [members]: readonly unknown[]): boolean {
  return (
    operation === 'rowCommits' &&
    (members as readonly (readonly unknown[])[] | undefined)?.[0]?.[0] === 'commit'
  )
}
