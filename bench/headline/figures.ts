/** The saved headline figures, and their tables in README.md and on the performance page. */
import assert from 'node:assert/strict'
import { ratioSpread, short, table } from '../reports/markdown.ts'
import { type Loads, ratioByRound, summarize, valuesOf } from '../reports/rounds.ts'
import { BENCHMARKS, ROW_NAMES, ROWS, type Row, type RowName } from './rows.ts'

export type Origin = {
  readonly release: string
  /** Null if the run did not record it. */
  readonly commit: string | null
  readonly host: string
}

/** Each list has one value per round. */
export type Measured = Origin & {
  readonly startedAt: string
  readonly method: string
  readonly ours: readonly number[]
  /** By their titles. */
  readonly peers: Readonly<Record<string, readonly number[]>>
}

/** A row without a measurement is absent. */
export type Headline = Readonly<Partial<Record<RowName, Measured>>>

const MARKS = '¹²³⁴⁵⁶⁷⁸⁹'

/** Throws if the results lack a store of the row. */
export function pickRow(row: Row, loads: Loads): Pick<Measured, 'ours' | 'peers'> {
  const of = (store: string): number[] => {
    const values = valuesOf(loads[row.load]?.[store], row.figure ?? 'perSecond')
    assert(values.length > 0, `the results have no "${row.load}" for ${store}`)
    return values
  }
  return {
    ours: of(row.ours),
    peers: Object.fromEntries(Object.entries(row.peers).map(([title, store]) => [title, of(store)])),
  }
}

/** The rows that were measured on this commit and host. No others may stand beside its new rows. */
export function rowsFrom(headline: Headline, { commit, host }: Origin): Headline {
  return Object.fromEntries(
    Object.entries(headline).filter(([, row]) => row.commit === commit && row.host === host),
  )
}

function describeOrigin({ release, commit, host }: Origin): string {
  return `${release}${commit === null ? '' : ` (commit ${commit})`} on ${host}`
}

function ownCell({ figure }: Row, values: readonly number[]): string {
  return `${short(summarize(values).median)}${figure === undefined ? '/s' : ' ms'}`
}

/** A rate is compared within each round. The kills of a failover do not pair up, so its cell has the peers' own medians. */
function peersCell(row: Row, { ours, peers }: Measured, hasRanges: boolean): string {
  const cells = Object.entries(peers).map(([title, values]) => {
    if (row.figure !== undefined) return `${title}: ${ownCell(row, values)}`
    const ratio = ratioByRound(ours, values)
    return `${hasRanges ? ratioSpread(ratio) : `${short(ratio?.median ?? null)}×`} ${title}`
  })
  return cells.join('; ')
}

/** The README has fewer rows and omits the ranges and the rounds. */
export function renderHeadline(headline: Headline, page: 'readme' | 'reference'): string {
  const isFull = page === 'reference'
  const rows = ROW_NAMES.flatMap((name) => {
    const [row, measured]: [Row, Measured | undefined] = [ROWS[name], headline[name]]
    return measured !== undefined && (isFull || row.isInReadme) ? [{ row, measured }] : []
  })
  if (rows.length === 0) return 'No figures are saved.\n'
  const origins = [...new Set(rows.map(({ measured }) => describeOrigin(measured)))]
  const markOf = (origin: string): string =>
    origins.length === 1 ? '' : (MARKS[origins.indexOf(origin)] as string)
  const cells = rows.map(({ row, measured }) => [
    row.title,
    ownCell(row, measured.ours) + markOf(describeOrigin(measured)),
    peersCell(row, measured, isFull),
  ])
  const methods = new Set(
    rows.map(({ row, measured }) => `- ${BENCHMARKS[row.benchmark].title}: ${measured.method}.\n`),
  )
  return [
    table(['Workload', 'Holdfast', 'Compared with'], cells),
    `${isFull ? '' : 'A ratio below 1 is a loss. '}Measured with ${origins.map((origin) => markOf(origin) + origin).join('; ')}.\n`,
    ...(isFull ? [[...methods].join('')] : []),
  ].join('\n')
}
