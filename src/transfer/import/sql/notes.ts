/** The differences between a SQL database and its copy, and the closing summary of those that change an application's results. */
import { showText } from '../../../base/display/show-bytes.ts'

/** In the order of the summary. */
const EFFECTS = {
  rows: 'Rows are missing, or are in other tables',
  zone: 'Timestamps without a zone are read as UTC, but the server is in another zone',
  rounded: '--type rounded values',
  id: 'IDs differ from the primary key of the source',
  decimal: 'Decimals became floating-point numbers, so sums can round',
  float: 'Decimals are floating-point numbers, as in SQLite, so sums can round',
  text: 'Values became text, so they sort and compare as text',
  encoded: 'Dates, booleans or JSON seem to be stored as numbers or text',
  padding: 'Strings keep their padding, so a lookup without it finds nothing',
  unique: 'Unique indexes accept duplicates that the source refused',
  default: 'Writes must supply values that the source computed',
  collation: 'Strings sort and compare by their bytes instead of their collation',
  order: 'Enums sort by their text instead of their position',
  rule: 'Foreign keys, checks, triggers and row security are not enforced',
  ttl: 'Rows expire later, because their TTL restarts',
} as const
/** The effects that change a value or lose a rule. Each fails the import, unless `--allow-loss` names it. */
export const LOSSES = ['rows', 'zone', 'rounded', 'decimal', 'unique', 'default', 'rule', 'ttl'] as const
const SUBJECTS_SHOWN_MAX = 4
/** A remark about more columns is printed once, with a list of them. */
const REPEATS_MAX = 4

export type Effect = keyof typeof EFFECTS
export type Loss = (typeof LOSSES)[number]
export type Note = {
  readonly text: string
  /** Absent or null if the difference changes no result. */
  readonly effect?: Effect | null | undefined
  /** The name or option that the summary lists. Default: the table's name. */
  readonly subject?: string | undefined
  /** The option that avoids the difference, as a POSIX shell accepts it. */
  readonly remedy?: string | undefined
  /** Set if the note is about one column, and other columns may have the same remark. */
  readonly shared?: { readonly column: string; readonly remark: string }
}

export function isLoss(name: unknown): name is Loss {
  return LOSSES.includes(name as Loss)
}

/** The option as a POSIX shell accepts it. */
export function typeOption(path: string, type: string): string {
  const pair = `${path}=${type}`
  return `--type ${/^[\w.=:]+$/.test(pair) ? pair : `'${pair.replaceAll("'", "'\\''")}'`}`
}

/** Returns one paragraph for each table that has notes of its own, and then one for each remark that many columns share. */
export function showNotes(tables: ReadonlyMap<string, readonly Note[]>): string[] {
  const uses = [...tables].flatMap(([table, notes]) =>
    notes.flatMap(({ shared }) => (shared ? { table, ...shared } : [])),
  )
  const common = new Map(
    [...Map.groupBy(uses, ({ remark }) => remark)].filter(([, same]) => same.length > REPEATS_MAX),
  )
  const paragraphs = [...tables].map(([table, notes]) => [
    `${table}:`,
    ...notes
      .filter(({ shared }) => shared === undefined || !common.has(shared.remark))
      .map(({ text }) => text),
  ])
  for (const [remark, same] of common) {
    const names = Array.from(
      Map.groupBy(same, ({ column }) => column),
      ([column, own]) =>
        own.length > REPEATS_MAX
          ? `${column} in ${own.length} tables`
          : own.map(({ table }) => `${table}.${column}`),
    )
    paragraphs.push([`${same.length} columns (${names.flat().join(', ')}):`, remark])
  }
  return paragraphs.filter((lines) => lines.length > 1).map((lines) => lines.map(showText).join('\n  '))
}

/** One entry for each effect, however large the schema. Null if no note has an effect. */
export function summarize(notes: readonly Note[]): string | null {
  const entries = (Object.keys(EFFECTS) as Effect[]).flatMap((effect) => {
    const ofKind = notes.filter((note) => note.effect === effect)
    return ofKind.length === 0 ? [] : summaryLine(effect, ofKind)
  })
  if (entries.length === 0) return null
  return ['These differences change results; the notes above have the details:', ...entries].join('\n  ')
}

/** Describes an effect, and lists the first subjects of its notes. */
export function summaryLine(effect: Effect, notes: readonly Note[]): string {
  const subjects = [...new Set(notes.map((note) => note.subject))]
  const more = subjects.splice(SUBJECTS_SHOWN_MAX).length
  return showText(`${EFFECTS[effect]}: ${subjects.join(', ')}${more > 0 ? ` and ${more} more` : ''}`)
}
