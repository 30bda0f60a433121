/** Every page that has generated blocks, as the saved results in bench/results determine them. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { type Headline, renderHeadline } from '../headline/figures.ts'
import { BENCHMARKS, ROWS } from '../headline/rows.ts'
import { type Comparison, RESULTS, readRuns } from '../results.ts'
import { POSTGRES } from '../runner/benchmark.ts'
import { renderTenantSearches } from '../vectors/tenant-report.ts'
import { renderFigure } from './comparison.ts'
import { fillBlock } from './markdown.ts'
import type { Figure, Loads, StoreRounds } from './rounds.ts'

export const HEADLINE_FILE = join(RESULTS, 'headline.json')

export function readHeadline(): Headline {
  return JSON.parse(readFileSync(HEADLINE_FILE, 'utf8')) as Headline
}

/** The latest run that covers `handle`. */
function readComparison(name: string, handle: string): Comparison {
  const run = readRuns<Comparison>(RESULTS, name).findLast(({ covers }) => covers.includes(handle))
  if (run === undefined) throw new Error(`${RESULTS} has no run of ${handle} in ${name}.json`)
  return run
}

/** The tables of a saved comparison, followed by its method, release and host. */
function block(name: string, tables: (loads: Loads) => readonly string[], handle: string): string {
  const { loads, method, environment } = readComparison(name, handle)
  return [...tables(loads), `Medians of ${method}. Measured with ${environment}.\n`].join('\n')
}

function withoutStores(loads: Loads, ...names: string[]): Loads {
  const kept = (stores: StoreRounds): StoreRounds =>
    Object.fromEntries(Object.entries(stores).filter(([name]) => !names.includes(name)))
  return Object.fromEntries(Object.entries(loads).map(([load, stores]) => [load, kept(stores)]))
}

/** The headline has these loads for `open()`, and a figure stands only once. */
function withoutHeadlineLoads(loads: Loads): Loads {
  const inHeadline = Object.values(ROWS).filter(
    ({ benchmark }) => BENCHMARKS[benchmark].results === 'request',
  )
  return Object.fromEntries(
    Object.entries(loads).filter(([load]) => !inHeadline.some((row) => row.load === load)),
  )
}

/** A benchmark's handles may come from different runs, so each table has one kind of handle and the peers of its run. */
function tableBlocks(): Record<string, string> {
  const tables =
    (figures: readonly Figure[], handles: readonly string[], omitted: readonly string[]) => (loads: Loads) =>
      figures.map((figure, at) =>
        renderFigure(
          withoutStores(loads, ...omitted),
          figure,
          at > 0 ? [] : handles.map((handle) => [handle, POSTGRES]),
        ),
      )
  const embedded = ['open()', 'open(), no signals']
  const figures = ['perSecond', 'cpuUs'] as const
  return {
    request: block(
      'request',
      (loads) => tables(figures, embedded, ['shared', 'connect()'])(withoutHeadlineLoads(loads)),
      'open',
    ),
    'request-remote': block('request', tables(figures, ['connect()'], [...embedded, 'SQLite']), 'connect'),
    relations: block('relations', tables(figures, ['open()'], ['connect()']), 'open'),
    'relations-remote': block('relations', tables(['cpuUs'], ['connect()'], embedded), 'connect'),
  }
}

function tenantSearchBlocks(): Record<string, string> {
  const name = 'vectors-tenants-wide-50k'
  return {
    'tenants-50k': block(name, (loads) => [renderTenantSearches(loads, 'open()', 'zvec')], 'library'),
    'tenants-50k-remote': block(
      name,
      (loads) => [renderTenantSearches(loads, 'connect()', 'pgvector')],
      'connect',
    ),
  }
}

/** Procedures beside the same work as Holdfast's transactions, PostgreSQL's transactions and PL/pgSQL functions. */
function procedureBlock(page: 'readme' | 'reference'): string {
  const peers = ['transaction', POSTGRES, 'PL/pgSQL']
  const ratios = page === 'readme' ? [] : peers.map((peer) => ['procedure', peer] as const)
  return block('procedures', (loads) => [renderFigure(loads, 'perSecond', ratios)], 'procedures')
}

/** The complete text of each file, by its path in the repository. */
export function renderPages(): ReadonlyMap<string, string> {
  const headline = readHeadline()
  const blocks: Readonly<Record<string, Readonly<Record<string, string>>>> = {
    'README.md': { headline: renderHeadline(headline, 'readme'), procedures: procedureBlock('readme') },
    'docs/reference/performance.md': {
      headline: renderHeadline(headline, 'reference'),
      procedures: procedureBlock('reference'),
    },
    'bench/tables.md': tableBlocks(),
    'bench/vectors.md': tenantSearchBlocks(),
  }
  const pages = Object.entries(blocks).map(([file, texts]) => {
    const page = readFileSync(join(PROJECT_ROOT, file), 'utf8')
    return [
      file,
      Object.entries(texts).reduce((filled, [name, text]) => fillBlock(filled, name, text), page),
    ] as const
  })
  return new Map(pages)
}

export function writePages(): void {
  for (const [file, text] of renderPages()) writeFileSync(join(PROJECT_ROOT, file), text)
}
