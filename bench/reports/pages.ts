/** Every page that has generated blocks, and the plot, as the saved results in bench/results determine them. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { type Headline, renderHeadline } from '../headline/figures.ts'
import { type Comparison, RESULTS, readRuns } from '../results.ts'
import { HOLDFAST, POSTGRES } from '../runner/benchmark.ts'
import { DATA_SET_NAMES } from '../vectors/data-set.ts'
import type { VectorResults, VectorRun } from '../vectors/figures.ts'
import { renderPlot } from '../vectors/plot.ts'
import { renderConnectSearches, renderLibraries, renderServers } from '../vectors/report.ts'
import { vectorTargets } from '../vectors/targets.ts'
import { renderTenantSearches } from '../vectors/tenant-report.ts'
import { renderFigure, renderLoad } from './comparison.ts'
import {
  applicationGoals,
  connectGoals,
  geoGoals,
  keyGoals,
  queueGoals,
  requestGoals,
  typeGoals,
} from './goals.ts'
import { fillBlock } from './markdown.ts'
import type { Figure, Loads, StoreRounds } from './rounds.ts'
import { targetTable } from './targets.ts'

export const HEADLINE_FILE = join(RESULTS, 'headline.json')

export function readHeadline(): Headline {
  return JSON.parse(readFileSync(HEADLINE_FILE, 'utf8')) as Headline
}

/** The latest run that covers `handle`. A run that does not distinguish handles covers the name of its file. */
function readComparison(name: string, handle = name): Comparison {
  const run = readRuns<Comparison>(RESULTS, name).findLast(({ covers }) => covers.includes(handle))
  if (run === undefined) throw new Error(`${RESULTS} has no run of ${handle} in ${name}.json`)
  return run
}

const loadsOf = (name: string, handle?: string): Loads => readComparison(name, handle).loads

/** The tables of a saved comparison, followed by its method, release and host. */
function block(name: string, tables: (loads: Loads) => readonly string[], handle?: string): string {
  const { loads, method, environment } = readComparison(name, handle)
  return [...tables(loads), `Medians of ${method}. Measured with ${environment}.\n`].join('\n')
}

function withoutStores(loads: Loads, ...names: string[]): Loads {
  const kept = (stores: StoreRounds): StoreRounds =>
    Object.fromEntries(Object.entries(stores).filter(([name]) => !names.includes(name)))
  return Object.fromEntries(Object.entries(loads).map(([load, stores]) => [load, kept(stores)]))
}

/** A benchmark's handles may come from different runs, so each table has one kind of handle and the peers of its run. */
function handleBlocks(): Record<string, string> {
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
    request: block('request', tables(figures, embedded, ['shared', 'connect()']), 'open'),
    'request-remote': block(
      'request',
      tables(figures, ['connect()'], [...embedded, 'SQLite', 'Empty handoffs']),
      'connect',
    ),
    relations: block('relations', tables(figures, ['open()'], ['connect()']), 'open'),
    'relations-remote': block('relations', tables(['cpuUs'], ['connect()'], embedded), 'connect'),
  }
}

function tableBlocks(): Record<string, string> {
  return {
    ...handleBlocks(),
    'limited-cpu': block('limited-cpu', (loads) => {
      const [ours = '', released = ''] = Object.keys(Object.values(loads)[0] ?? {})
      return (['perSecond', 'p99Ms', 'maxMs', 'cpuUs'] as const).map((figure) =>
        renderFigure(loads, figure, figure.endsWith('Ms') ? [] : [[ours, released]]),
      )
    }),
    application: block('application', (loads) => [renderFigure(loads, 'serverUs')]),
    tenants: block('tenants', (loads) => [renderFigure(loads, 'serverUs'), renderFigure(loads, 'memoryMib')]),
  }
}

function keyBlocks(): Record<string, string> {
  const against = (...peers: string[]) => peers.map((peer) => [HOLDFAST, peer] as const)
  return {
    keys: block('keys', (loads) => [
      renderFigure(loads, 'perSecond'),
      renderLoad('SET', loads['SET'] ?? {}, null),
    ]),
    types: block('types', (loads) => [
      renderFigure(loads, 'perSecond', against('Kvrocks', 'Redis')),
      renderFigure(loads, 'serverUs'),
    ]),
    connect: block('connect', (loads) => [
      renderFigure(loads, 'perSecond', [['connect()', 'Other client']]),
      renderFigure(loads, 'clientUs'),
      renderFigure(loads, 'serverUs'),
    ]),
    geo: block('geo', (loads) => [
      renderFigure(loads, 'perSecond', against('Kvrocks')),
      renderFigure(loads, 'serverUs'),
    ]),
    queues: block('queues', ({ Jobs: jobs = {}, Backlog: backlogs = {} }) => [
      renderLoad('Queue', jobs, 'BullMQ on Redis'),
      renderLoad('Jobs in Holdfast', backlogs, null),
    ]),
  }
}

function tenantSearchBlocks(): Record<string, string> {
  const embedded = (loads: Loads): string[] => [renderTenantSearches(loads, 'open()', 'zvec')]
  return {
    'tenants-50k': block('vectors-tenants-wide-50k', embedded, 'library'),
    'tenants-50k-remote': block(
      'vectors-tenants-wide-50k',
      (loads) => [renderTenantSearches(loads, 'connect()', 'pgvector')],
      'connect',
    ),
    'tenants-500k': block('vectors-tenants-wide-500k', embedded, 'library'),
  }
}

function targetBlock(vectors: VectorResults): string {
  return targetTable([
    ...requestGoals(loadsOf('request', 'open'), loadsOf('request', 'connect')),
    ...applicationGoals(loadsOf('application'), loadsOf('tenants')),
    ...queueGoals(loadsOf('queues')),
    ...vectorTargets(vectors),
    ...keyGoals(loadsOf('keys')),
    ...typeGoals(loadsOf('types')),
    ...connectGoals(loadsOf('connect')),
    ...geoGoals(loadsOf('geo')),
  ])
}

/** The complete text of each file, by its path in the repository. */
export function renderPages(): ReadonlyMap<string, string> {
  const headline = readHeadline()
  const vectors = Object.fromEntries(
    DATA_SET_NAMES.map((name) => [name, readRuns<VectorRun>(RESULTS, `vectors-${name}`)]),
  ) as VectorResults
  const blocks: Readonly<Record<string, Readonly<Record<string, string>>>> = {
    'README.md': { headline: renderHeadline(headline, 'readme') },
    'docs/reference/performance.md': { headline: renderHeadline(headline, 'reference') },
    'bench/tables.md': tableBlocks(),
    'bench/keys.md': keyBlocks(),
    'bench/vectors.md': {
      searches: renderConnectSearches(vectors),
      servers: renderServers(vectors),
      libraries: renderLibraries(vectors),
      ...tenantSearchBlocks(),
    },
    'bench/targets.md': { targets: targetBlock(vectors) },
  }
  const pages = Object.entries(blocks).map(([file, texts]) => {
    const page = readFileSync(join(PROJECT_ROOT, file), 'utf8')
    return [
      file,
      Object.entries(texts).reduce((filled, [name, text]) => fillBlock(filled, name, text), page),
    ] as const
  })
  return new Map([...pages, ['bench/images/recall-throughput.svg', renderPlot(vectors)]])
}

export function writePages(): void {
  for (const [file, text] of renderPages()) writeFileSync(join(PROJECT_ROOT, file), text)
}
