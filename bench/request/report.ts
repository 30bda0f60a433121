/** The results of the request benchmark as tables and as targets. */
import { DASH, ratioSpread, short, table } from '../reports/markdown.ts'
import { ratioByRound } from '../reports/round-ratios.ts'
import { type Summary, summarize } from '../reports/rounds.ts'
import type { Target } from '../reports/targets.ts'
import type { RunRecord } from '../results.ts'
import { CALLERS, LOADS, type LoadName } from './workload.ts'

export const SUBJECTS = {
  open: '`open()`',
  shared: '`shared`',
  connect: '`connect()`',
  postgres: 'PostgreSQL',
  sqlite: 'SQLite',
  handoffs: 'Empty handoffs',
}
export type SubjectName = keyof typeof SUBJECTS
export const HANDLES: readonly SubjectName[] = ['open', 'shared', 'connect']

/** The duration of a round of every load but the concurrent turns, and of the warm-up before each round. */
export const SHORT_MS = 1_000

/** One value per round. */
export type Cell = {
  readonly perSecond: number[]
  readonly cpuUs: number[]
  functionCalls?: number
  poolSize?: number | undefined
}
export type Cells = Partial<Record<`${SubjectName}/${LoadName}`, Cell>>
export type RequestRun = RunRecord & {
  readonly rounds: number
  readonly measureMs: number
  readonly cells: Cells
}

const median = (values: readonly number[]): number => summarize(values).median

function rateRatio(cells: Cells, load: LoadName, name: SubjectName, against: SubjectName): Summary | null {
  const [ours, theirs] = [cells[`${name}/${load}`], cells[`${against}/${load}`]]
  if (ours === undefined || theirs === undefined) return null
  return summarize(ours.perSecond.map((rate, round) => rate / (theirs.perSecond[round] as number)))
}

/** With the cells of another build, a figure reads "before → after". */
export function renderRequest({ cells, rounds, measureMs }: RequestRun, before: Cells = {}): string {
  type Show = (cell: Cell, load: LoadName, name: SubjectName) => string
  const render = (heading: string, loads: readonly LoadName[], show: Show): string => {
    const text = (name: SubjectName, load: LoadName): string =>
      [before, cells]
        .flatMap((build) => build[`${name}/${load}`] ?? [])
        .map((cell) => show(cell, load, name))
        .filter((shown) => shown !== DASH)
        .join(' → ')
    const names = (Object.keys(SUBJECTS) as SubjectName[]).filter((name) =>
      loads.some((load) => text(name, load) !== ''),
    )
    const rows = loads
      .filter((load) => names.some((name) => text(name, load) !== ''))
      .map((load) => [LOADS[load].title, ...names.map((name) => text(name, load) || DASH)])
    return rows.length === 0 ? '' : `${table([heading, ...names.map((name) => SUBJECTS[name])], rows)}\n`
  }
  const rate: Show = (cell, load, name) => {
    const ratio = rateRatio({ ...cells, [`${name}/${load}`]: cell }, load, name, 'postgres')
    return (
      short(median(cell.perSecond)) + (ratio === null || name === 'postgres' ? '' : `; ${ratioSpread(ratio)}`)
    )
  }
  const ratioOf =
    (figure: 'perSecond' | 'cpuUs'): Show =>
    (cell, load, name) => {
      const earlier = before[`${name}/${load}`]
      return earlier === undefined || earlier === cell ? DASH : ratioByRound(cell[figure], earlier[figure])
    }
  const poolSize = cells['postgres/turns']?.poolSize
  const all = Object.keys(LOADS) as LoadName[]
  return [
    render('Turns/s; ÷ PostgreSQL (range)', all.slice(0, 2), rate),
    render('Mean latency, µs', all.slice(2), (cell) => short(1e6 / median(cell.perSecond))),
    render('CPU time of client and server, µs', all, (cell) => short(median(cell.cpuUs))),
    render('Rate, after ÷ before (range)', all, ratioOf('perSecond')),
    render('CPU time, after ÷ before (range)', all, ratioOf('cpuUs')),
    render('JavaScript function calls', all, (cell) => short(cell.functionCalls ?? null)),
    `Medians of ${rounds} rounds, of ${measureMs / 1_000} s with ${CALLERS} callers and ${SHORT_MS / 1_000} s with one.`,
    poolSize === undefined ? '\n' : ` PostgreSQL was fastest with a pool of ${poolSize}.\n`,
  ].join('')
}

export function requestTargets({ cells }: RequestRun): readonly Target[] {
  return [
    ...HANDLES.map(
      (name): Target => ({
        what: `Chat turns/s with 32 callers, ${SUBJECTS[name]} ÷ PostgreSQL`,
        bound: ['≥', name === 'connect' ? 1 : 1.5],
        measured: rateRatio(cells, 'turns', name, 'postgres')?.median ?? null,
      }),
    ),
    ...(['get', 'commit'] as const).map(
      (load): Target => ({
        what: `${LOADS[load].title}: latency of \`open()\` ÷ empty handoffs`,
        bound: ['≤', 2],
        measured: rateRatio(cells, load, 'handoffs', 'open')?.median ?? null,
      }),
    ),
  ]
}
