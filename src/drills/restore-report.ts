/** The result of `holdfast drill restore`, which `--json` prints as it is, and its text form. */
import { renderColumns } from '../cli-support/columns.ts'
import { counted, showUptime } from '../cli-support/show-values.ts'

/** A table that failed has only `problem` of the optional members. */
export type TableResult = {
  readonly database: string
  readonly name: string
  readonly shards: number
  readonly rows?: number
  readonly loadMs?: number
  /** One search for each vector or full-text field in which some row has a value. */
  readonly searches?: readonly { readonly field: string; readonly hits: number }[]
  readonly problem?: string
}

export type RestoreDrillReport = {
  readonly passed: boolean
  readonly location: string
  readonly clusterId: string
  readonly backup: string
  /** The number of archive objects that were replayed on the backup. */
  readonly archiveObjects: number
  /** The restored data has every write that was acknowledged before this time. */
  readonly reached: string
  /** From `reached` to the start of the drill. */
  readonly ageMs: number
  /** This and `firstReadMs` count from the start of the drill. */
  readonly restoreMs: number
  readonly firstReadMs: number
  /** The groups of the backup, whose restored records match these counts and hashes. */
  readonly groups: readonly { readonly group: number; readonly records: number; readonly hash: string }[]
  readonly keys: number
  readonly tables: readonly TableResult[]
  /** The damage that did not stop the restore. */
  readonly problems: readonly string[]
}

export function renderRestoreReport(report: RestoreDrillReport): string {
  const { backup, clusterId, archiveObjects, groups, tables, problems } = report
  const replayed = archiveObjects === 0 ? '' : ` and ${counted(archiveObjects, 'archive object')}`
  const records = groups.reduce((sum, group) => sum + group.records, 0)
  const lines = [
    `restored    ${backup}${replayed} of cluster ${clusterId}`,
    `data        as of ${report.reached}, ${showUptime(report.ageMs)} old; ${counted(report.keys, 'key')}, ${counted(tables.length, 'table')}`,
    `hashes      ${counted(groups.length, 'group')} with ${counted(records, 'record')} match the backup`,
    `first read  after ${showSeconds(report.firstReadMs)}, of which the restore took ${showSeconds(report.restoreMs)}`,
  ]
  const rows = tables.map(({ database, name, shards, rows: count, loadMs, searches = [] }) => [
    `${database}.${name}`,
    shards,
    count ?? 'FAILED',
    loadMs === undefined ? '-' : showSeconds(loadMs),
    searches.map(({ field, hits }) => `${field} (${counted(hits, 'hit')})`).join(', ') || '-',
  ])
  return [
    `${lines.join('\n')}\n`,
    ...(rows.length === 0 ? [] : [renderColumns(['TABLE', 'SHARDS', 'ROWS', 'LOAD TIME', 'SEARCHED'], rows)]),
    report.passed ? 'PASSED\n' : problems.map((problem) => `FAILED: ${problem}\n`).join(''),
  ].join('\n')
}

function showSeconds(durationMs: number): string {
  return `${(durationMs / 1_000).toFixed(1)} s`
}
