/** The results of `npm run bench` in Markdown: every table for the terminal, and a summary for the performance page. */
import type { LoadTest } from '../../src/cli/bench/resp-requests.ts'
import type { CrossCheck } from '../keys/cross-check.ts'
import type { DiskRate } from '../probes/disk-rate.ts'
import type { RunRecord } from '../results.ts'
import { SUBJECT_NAMES, SUBJECTS, type SubjectName } from '../stores/subjects.ts'
import { DASH, short, spread, table } from './markdown.ts'
import { type Cell, type Figure, Rounds, type SavedRounds, summarize } from './rounds.ts'
import { keyTargets, targetTable } from './targets.ts'

export type KeyRun = RunRecord & {
  /** Names and versions. */
  readonly peers: readonly string[]
  readonly load: string
  readonly subjects: readonly SubjectName[]
  readonly loads: readonly { readonly test: LoadTest; readonly pipeline: number }[]
  readonly disk: readonly DiskRate[]
  /** CPU time per second without load. */
  readonly idleCpuMs: Readonly<Partial<Record<SubjectName, number>>>
  readonly crossChecks: readonly CrossCheck[]
  readonly rounds: SavedRounds
}

export function renderReport(run: KeyRun): string {
  const rounds = new Rounds(run.rounds)
  return [
    describeRun(run),
    table(
      ['store', 'durability of an acknowledged write', 'idle CPU, ms/s'],
      run.subjects.map((name) => [name, SUBJECTS[name], run.idleCpuMs[name]?.toFixed(1) ?? DASH]),
    ),
    ...run.loads.map((load) => loadTable(load, run.subjects, rounds)),
    targetTable(keyTargets([rounds]).filter(({ measured }) => measured !== null)),
    crossCheckTable(run.crossChecks, rounds),
  ]
    .filter((part) => part !== '')
    .join('\n')
}

/** SET and GET of each store, from the newest run that has the store. */
export function renderKeySummary(runs: readonly KeyRun[]): string {
  const columns = [
    ['SET/s', 'set', 1, 'requestsPerSecond'],
    ['SET/s, pipeline 16', 'set', 16, 'requestsPerSecond'],
    ['GET/s', 'get', 1, 'requestsPerSecond'],
    ['GET/s, pipeline 16', 'get', 16, 'requestsPerSecond'],
    ['SET p99, ms', 'set', 1, 'p99Ms'],
    ['SET CPU time, µs', 'set', 1, 'cpuUsPerRequest'],
    ['RSS, MiB', 'set', 16, 'residentMib'],
  ] as const
  const rows = SUBJECT_NAMES.flatMap((subject) => {
    const run = runs.findLast(({ subjects }) => subjects.includes(subject))
    if (run === undefined) return []
    const rounds = new Rounds(run.rounds)
    const cells = columns.map(([, test, pipeline, figure]) =>
      short(rounds.summary({ subject, test, pipeline }, figure)?.median ?? null),
    )
    return [[`\`${subject}\``, ...cells]]
  })
  return [table(['Store', ...columns.map(([title]) => title)], rows), ...runs.map(describeRun)].join('\n')
}

function describeRun({ peers, load, disk }: KeyRun): string {
  const syncs = summarize(disk.map(({ syncsPerSecond }) => syncsPerSecond)).median
  return `Measured with ${[...peers, load].join(', ')}, on a disk that sustained ${short(syncs)} syncs/s.\n`
}

function loadTable(
  { test, pipeline }: { readonly test: LoadTest; readonly pipeline: number },
  subjects: readonly SubjectName[],
  rounds: Rounds,
): string {
  const rows = subjects.flatMap((subject) => {
    const cell: Cell = { subject, test, pipeline }
    const show = (figure: Figure, digits: number): string => spread(rounds.summary(cell, figure), digits)
    const worstMs = rounds.worstMs(cell)
    if (worstMs === null) return []
    return [
      [
        subject,
        show('requestsPerSecond', 0),
        show('p50Ms', 2),
        show('p99Ms', 2),
        worstMs.toFixed(0),
        show('cpuUsPerRequest', 1),
        rounds.summary(cell, 'residentMib')?.median.toFixed(0) ?? DASH,
      ],
    ]
  })
  const heading = `### ${test.toUpperCase()}, pipeline ${pipeline}\n\n`
  const headings = ['store', 'requests/s', 'p50 ms', 'p99 ms', 'max ms', 'server CPU, µs/request', 'RSS, MiB']
  return rows.length === 0 ? '' : heading + table(headings, rows)
}

function crossCheckTable(checks: readonly CrossCheck[], rounds: Rounds): string {
  if (checks.length === 0) return ''
  const rows = checks.map(({ cell, client, requestsPerSecond, p50Ms, p99Ms, cpuUsPerRequest }) => {
    const own = rounds.summary(cell, 'requestsPerSecond')?.median
    return [
      cell.subject,
      `${cell.test.toUpperCase()}, pipeline ${cell.pipeline}`,
      client,
      requestsPerSecond.toFixed(0),
      own === undefined ? DASH : (requestsPerSecond / own).toFixed(2),
      p50Ms.toFixed(2),
      p99Ms.toFixed(2),
      cpuUsPerRequest.toFixed(1),
    ]
  })
  const headings = [
    'store',
    'load',
    'client',
    'requests/s',
    'ratio to main run',
    'p50 ms',
    'p99 ms',
    'server CPU, µs/request',
  ]
  return `### Cross-check with the Redis and etcd benchmark clients\n\n${table(headings, rows)}`
}
