/** Chooses the type of each column from its values, and suggests a `--type` where another would serve the application better. */
import { type Note, typeOption } from './notes.ts'
import {
  type Mapped,
  type Mapping,
  quoteName,
  type SqlColumn,
  type SqlDatabase,
  type SqlTable,
  type Suggestion,
} from './sql-database.ts'

const SAMPLE_ROWS = 1_000

/** Gives each column its first mapping that fits every row. One scan tests the next mapping of all undecided columns. */
export async function chooseMappings(
  database: SqlDatabase,
  table: SqlTable,
  columns: readonly SqlColumn[],
  notes: Note[],
): Promise<{ mapped: Mapped[]; rowCount: number }> {
  const { from, indexes, primaryKey } = table
  const count = (conditions: readonly string[]): Promise<number[]> =>
    database.aggregate(
      `SELECT ${conditions.map((one, at) => `count(*) FILTER (WHERE ${one}) AS c${at}`).join()} FROM ${from}`,
    )
  const candidates = columns.map((column) => {
    const isIndexed = indexes.some((index) => index.columns.includes(column.name))
    return {
      column,
      left: column.mappings.filter(
        (one, at, { length }) => one.type !== 'bytes' || !isIndexed || at === length - 1,
      ),
    }
  })
  const needsTest = ({ left }: (typeof candidates)[number]): boolean => left[0]?.fits !== undefined
  for (
    let undecided = candidates.filter(needsTest);
    undecided.length > 0;
    undecided = undecided.filter(needsTest)
  ) {
    const misfits = await count(
      undecided.map(({ column, left }) => `${quoteName(column.name)} IS NOT NULL AND NOT (${left[0]?.fits})`),
    )
    undecided = undecided.filter((_, at) => misfits[at] !== 0)
    for (const { left } of undecided) left.shift()
  }
  // SQLite allows nulls in a primary key.
  const [rowCount = 0, ...nulls] = await count([
    '1 = 1',
    ...primaryKey.map((name) => `${quoteName(name)} IS NULL`),
  ])
  const mapped = candidates.map(({ column, left: [mapping] }) => ({
    ...column,
    ...(mapping as Mapping),
    isNullable:
      column.isNullable || mapping?.isOptional === true || Boolean(nulls[primaryKey.indexOf(column.name)]),
  }))
  for (const column of mapped)
    notes.push(...noteOn(table, column, await findSuggestion(database, table, column)))
  return { mapped, rowCount }
}

/** Tests only the first rows, because the import checks every value once the user chooses the type. */
async function findSuggestion(
  database: SqlDatabase,
  { from }: SqlTable,
  { name, suggestions = [] }: Mapped,
): Promise<Suggestion | undefined> {
  const column = quoteName(name)
  for (const suggestion of suggestions) {
    if (suggestion.fits === undefined) return suggestion
    const [values, fitting] = await database.aggregate(
      `SELECT count(${column}), count(${column}) FILTER (WHERE ${suggestion.fits}) FROM (SELECT ${column} FROM ${from} LIMIT ${SAMPLE_ROWS}) AS sample`,
    )
    if (values === fitting && (values !== 0 || suggestion.needsValues !== true)) return suggestion
  }
  return undefined
}

function noteOn(table: SqlTable, { name, note, effect }: Mapped, suggestion: Suggestion | undefined): Note[] {
  const path = `${table.name}.${name}`
  const option = suggestion && typeOption(path, suggestion.type)
  const remarks = [note, option && `consider ${option}`].filter(Boolean)
  if (remarks.length === 0) return []
  return [
    {
      text: `column ${name}: ${remarks.join('; ')}`,
      effect: suggestion?.effect ?? effect,
      subject: option ?? path,
      remedy: option,
      ...(option === undefined && note !== undefined && { shared: { column: name, remark: note } }),
    },
  ]
}
