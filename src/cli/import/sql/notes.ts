/** The differences between a SQL database and its copy, and the closing summary of those that change an application's results. */
import { showText } from '../../../base/display/show-bytes.ts'

/** In the order of the summary. */
const EFFECTS = {
  rows: 'Rows are missing, or are in other tables',
  zone: 'Timestamps without a zone are read as UTC, so local times are hours off unless you pass --time-zone',
  rounded: '--type rounded values',
  id: 'IDs differ from the primary key of the source',
  decimal: 'Decimals became floating-point numbers, so sums can round',
  text: 'Values became text, so they sort and compare as text',
  encoded: 'Dates, booleans or JSON seem to be stored as numbers or text',
  padding: 'Strings keep their padding, so a lookup without it finds nothing',
  unique: 'Unique indexes accept duplicates that the source refused',
  default: 'Writes must supply values that the source computed',
  collation: 'Strings sort and compare by their bytes instead of their collation',
  order: 'Enums sort by their text instead of their position',
  rule: 'Foreign keys, checks, triggers and row security are not enforced',
} as const
const SUBJECTS_SHOWN_MAX = 4

export type Effect = keyof typeof EFFECTS
export type Note = {
  readonly text: string
  /** Absent or null if the difference changes no result. */
  readonly effect?: Effect | null | undefined
  /** The name or option that the summary lists. Default: the table's name. */
  readonly subject?: string | undefined
}

/** The option as a POSIX shell accepts it. */
export function typeOption(path: string, type: string): string {
  const pair = `${path}=${type}`
  return `--type ${/^[\w.=:]+$/.test(pair) ? pair : `'${pair.replaceAll("'", "'\\''")}'`}`
}

/** One entry for each effect, however large the schema. Null if no note has an effect. */
export function summarize(notes: readonly Note[]): string | null {
  const entries = Object.entries(EFFECTS).flatMap(([effect, title]) => {
    const subjects = [...new Set(notes.filter((note) => note.effect === effect).map((note) => note.subject))]
    if (subjects.length === 0) return []
    const more = subjects.splice(SUBJECTS_SHOWN_MAX).length
    return showText(`${title}: ${subjects.join(', ')}${more > 0 ? ` and ${more} more` : ''}`)
  })
  if (entries.length === 0) return null
  return ['These differences change results; the notes above have the details:', ...entries].join('\n  ')
}
