/** Chooses the IDs of a table's rows. Wherever the source has distinct integer IDs, they stay the IDs. */

import { AUTO_ID_MIN_LIMIT } from '../../../state/tables/catalog/key-floor.ts'
import type { Note } from './notes.ts'
import { type Mapped, quoteName, type SqlDatabase, type SqlTable } from './sql-database.ts'

export type KeyPlan = {
  /** The column that becomes the field `id`. */
  readonly column?: Mapped
  /** Without such a column, the SQL expression for the IDs of the existing rows. Without either, the rows are numbered from 1. */
  readonly select?: string
  /** Generated IDs start above it. Null if the application supplies the IDs. */
  readonly keyMax: number | null
}

const KEY_TYPES = ['integer', 'bigint', 'string']

export async function planKey(
  database: SqlDatabase,
  table: SqlTable,
  { mapped, rowCount }: { readonly mapped: readonly Mapped[]; readonly rowCount: number },
  renamed: (column: Mapped) => string | undefined,
  notes: Note[],
): Promise<KeyPlan> {
  const { primaryKey, from, rowId } = table
  const usable = mapped.filter(({ type }) => KEY_TYPES.includes(type))
  const primary = usable.find(
    ({ name, isNullable }) => primaryKey.length === 1 && name === primaryKey[0] && !isNullable,
  )
  if (primary !== undefined) return keyOn(database, table, primary, notes)
  const named = usable.find((column) => (renamed(column) ?? column.name).toLowerCase() === 'id')
  const generated = usable.filter(isSerial)
  const column = named ?? (generated.length === 1 ? generated[0] : undefined)
  const isDistinct =
    column !== undefined &&
    column.convert === undefined &&
    (await database.aggregate(`SELECT count(DISTINCT ${column.select}) FROM ${from}`))[0] === rowCount
  // Values that the application supplies may repeat in later rows, as in the key (id, version), so their column remains a field.
  const isKey = isDistinct && isSerial(column) && (column === named || primaryKey.includes(column.name))
  if (isKey && (renamed(column) ?? 'id') === 'id') {
    notes.push({
      text: `column ${column.name}: becomes the primary key, because its generated values are distinct`,
      effect: 'id',
    })
    return keyOn(database, table, column, notes)
  }
  const keepsIds = isDistinct && column.type !== 'string'
  const [select, origin] = keepsIds ? [column.select, `column ${column.name}`] : [rowId, 'rowid']
  notes.push({
    text: `${select === undefined ? 'the rows' : `the rows have the IDs of their ${origin}, and new rows`} get generated IDs, because the table has no primary key of one integer or string`,
    effect: named === undefined ? null : 'id',
  })
  if (select === undefined) return { keyMax: rowCount }
  const [keyMax = 0] = await database.aggregate(
    `SELECT max(${select}) FROM ${from} WHERE ${select} BETWEEN 0 AND ${AUTO_ID_MIN_LIMIT - 1}`,
  )
  return { select, keyMax }
}

/** A UUID default does not count: a table with string IDs accepts a later version of a row, which would replace the earlier one. */
function isSerial({ lastGenerated, isReference }: Mapped): boolean {
  return lastGenerated !== undefined && !isReference
}

async function keyOn(
  database: SqlDatabase,
  { from }: SqlTable,
  column: Mapped,
  notes: Note[],
): Promise<KeyPlan> {
  const { name, type, lastGenerated, isReference } = column
  if (type === 'bigint')
    notes.push({ text: 'IDs beyond 2^53 are read as bigints, although their TypeScript type is number' })
  // A row whose key refers to another table takes the ID of its parent.
  if (lastGenerated === undefined || isReference) return { column, keyMax: null }
  if (type === 'integer') {
    const [highest = 0] = await database.aggregate(`SELECT max(${quoteName(name)}) FROM ${from}`)
    const keyMax = Math.max(0, lastGenerated, highest)
    if (keyMax < AUTO_ID_MIN_LIMIT) return { column, keyMax }
  }
  notes.push({
    text: 'new rows need an explicit ID, because only an integer sequence below 2^48 is continued',
    effect: 'default',
  })
  return { column, keyMax: null }
}
