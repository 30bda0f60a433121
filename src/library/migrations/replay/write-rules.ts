/**
 * Decides whether a repeated step may make an unnamed write again, after its earlier run went on to drop, rename or convert
 * something. The write is repeated, unless its source is gone, its target was converted, or it would apply twice.
 */
import type { Row } from '../../../api/api.ts'
import type { RowChange } from '../../../api/operations/write-operations.ts'
import { hasGeneratedIds } from '../../tables/row-changes.ts'
import {
  type CallSummary,
  DESTRUCTIVE,
  DISPLACING,
  type Entry,
  type RowCalls,
  type StepRecord,
} from '../step-record.ts'

type Write = Required<Pick<CallSummary, 'fields' | 'isRepeatable'>> & {
  readonly table: string
  /** A fill is an update that selects the rows in which its field is null, so it never changes a row twice. */
  readonly isFill: boolean
}

/** Matches the keys of `RowCalls` that belong to writes. */
export const WRITE: RegExp = /^(Insert|Upsert|Update|Delete)/

export function summariesOf(calls: RowCalls, table: string, kind: 'reads' | 'writes'): CallSummary[] {
  return Object.entries(calls).flatMap(([key, one]) =>
    key.endsWith(` ${table}`) && WRITE.test(key) === (kind === 'writes') ? one : [],
  )
}

/** Classifies a write. `made` has the calls that this run has made before it, and `used` the table's fields that it has used. */
export function describeWrite(
  [method, table, rows, , options = {}]: RowChange,
  made: RowCalls,
  used: ReadonlySet<string>,
): Write {
  const { changes = {}, increments = [], onConflict, limit, update = [] } = options
  const { where, filter } = (Array.isArray(rows) ? {} : (rows ?? {})) as { where?: Row; filter?: string }
  const [assigned, filtered] = [Object.keys(changes), Object.keys(where ?? {})]
  const isFill = increments.length === 0 && assigned.some((field) => where?.[field] === null)
  const isSimple = method === 'Update' && !filter && !filtered.some((one) => /^(and|or|not)$/.test(one))
  // A write that replaces values which the step has read, or selects by, converts them in place: `price * 100`.
  const converts =
    assigned.some((field) => filtered.includes(field)) ||
    summariesOf(made, table, 'reads').some(({ values }) =>
      method === 'Upsert' ? values : assigned.some((field) => values?.[field] && used.has(field)),
    )
  const addsRows =
    method === 'Insert' &&
    (onConflict !== 'ignore' || hasGeneratedIds(rows) || rows.some(({ id }) => id === undefined))
  // A second run of such an upsert would update the rows that the first has inserted.
  const updatesRows = update.some((one) => one.increments.length + Object.keys(one.changes).length > 0)
  const isRepeatable =
    isFill || !(converts || addsRows || updatesRows || increments.length > 0 || limit !== undefined)
  return { table, isFill, isRepeatable, fields: isSimple ? [...assigned, ...filtered] : ['*'] }
}

/** Whether the entry's call has removed or converted data that the step had used. An entry of release 0.8 shows only the tables. */
export function removesSource({ call, name, lostSources, supersedes }: Entry): boolean {
  if (supersedes === undefined || call === 'renameField') return false
  return (lostSources ?? summariesOf(supersedes, name, 'reads')).length > 0
}

/**
 * Whether a write must be skipped because the earlier run made it, and then made the call of `entry`. Writes can depend on each
 * other, as in "delete all, then copy", so they are judged together; only a fill is judged alone. `ahead` has all entries that
 * followed the write, and `made` the calls of this run.
 */
export function isSuperseded(write: Write, entry: Entry, ahead: readonly Entry[], made: RowCalls): boolean {
  const { call, name, to, sample, supersedes: calls = {} } = entry
  const isDestructive = DESTRUCTIVE.includes(call)
  if (
    removesSource(entry) &&
    (!write.isFill || (isDestructive && summariesOf(made, name, 'reads').length > 0))
  )
    return true
  if (!isDestructive && name !== write.table) return false
  const appliesTwice = Object.entries(calls).some(
    ([key, one]) =>
      WRITE.test(key) &&
      (isDestructive || key.endsWith(` ${name}`)) &&
      !(one.isRepeatable ?? write.isRepeatable),
  )
  if (appliesTwice && !write.isFill) return true
  if (name !== write.table || call === 'renameField') return false
  if (call !== 'backfill' && call !== 'dropField') return true
  // These two convert only some fields of the target. After a rename, they may know the write's field by another name.
  const renamed = ahead.flatMap((one) => (one.call === 'renameField' && one.name === name ? one.to : []))
  const converted = ['*', to, ...(sample?.fields ?? []), ...renamed]
  return (write.isFill ? [write] : summariesOf(calls, name, 'writes')).some(({ fields = write.fields }) =>
    fields.some((field) => converted.includes(field)),
  )
}

/**
 * Whether a repeated step could fill the entry's table again from scratch. It cannot if it has since renamed that table,
 * destroyed other data that it had used, or finished a `once` block, which will not run again.
 */
export function isRedoable(record: StepRecord, entry: Entry): boolean {
  return !record
    .after(entry)
    .some(({ call, name, supersedes }) =>
      name === entry.name
        ? call === 'rename'
        : call === 'once' || (DESTRUCTIVE.includes(call) && supersedes !== undefined),
    )
}

/** Whether the entry is the drop of "drop, create, fill". The step repeats the writes, so it must repeat the drop too. */
export function isReset(record: StepRecord, entry: Entry): boolean {
  const later = record.after(entry)
  const isPublished = later.some(({ call, to }) => to === entry.name && DISPLACING.includes(call))
  return (
    entry.call === 'drop' &&
    !isPublished &&
    isRedoable(record, entry) &&
    later.some((one) => creates(one, entry.name))
  )
}

/** Whether the entry's call brought the table `name` into existence. */
export function creates(entry: Entry, name: string): boolean {
  return (
    ['create', 'snapshots.startRestore'].includes(entry.call) && entry.name === name && entry.target === null
  )
}
