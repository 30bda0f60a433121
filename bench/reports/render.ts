/** Generates the tables of bench/targets.md and docs/reference/performance.md, and the plot, from the saved results. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { type ApplicationRun, applicationTargets, renderApplication } from '../application/report.ts'
import { type QueueRun, queueTargets, renderQueues } from '../queues/report.ts'
import { type RequestRun, renderRequest, requestTargets } from '../request/report.ts'
import { RESULTS, type RunRecord, readRuns } from '../results.ts'
import { DATA_SET_NAMES } from '../vectors/data-set.ts'
import type { VectorResults, VectorRun } from '../vectors/figures.ts'
import { renderPlot } from '../vectors/plot.ts'
import { renderConnectSearches, renderLibraries, renderServers } from '../vectors/report.ts'
import { vectorTargets } from '../vectors/targets.ts'
import { type ConnectRun, connectTargets, renderConnect } from './connect-report.ts'
import { type GeoRun, geoTargets, renderGeo } from './geo-report.ts'
import { fillBlock } from './markdown.ts'
import { type KeyRun, renderKeySummary } from './report.ts'
import { Rounds } from './rounds.ts'
import { keyTargets, targetTable } from './targets.ts'
import { renderTypes, type TypesRun, typeTargets } from './types-report.ts'

const ROOT = join(import.meta.dirname, '../..')

const { values } = parseArgs({
  options: { results: { type: 'string', default: RESULTS }, output: { type: 'string', default: ROOT } },
})
const request = readRuns<RequestRun>(values.results, 'request')
const keys = readRuns<KeyRun>(values.results, 'keys')
const types = readRuns<TypesRun>(values.results, 'types')
const connect = readRuns<ConnectRun>(values.results, 'connect')
const application = readRuns<ApplicationRun>(values.results, 'application')
const queues = readRuns<QueueRun>(values.results, 'queues')
const geo = readRuns<GeoRun>(values.results, 'geo')
const vectors = Object.fromEntries(
  DATA_SET_NAMES.map((name) => [name, readRuns<VectorRun>(values.results, `vectors-${name}`)]),
) as VectorResults

/** Omits the build, which the page names. */
function describeHosts(runs: readonly RunRecord[]): string {
  const hosts = [...new Set(runs.map(({ environment }) => environment.replace(/^Holdfast.*?, /, '')))].join(
    '; ',
  )
  const load = Math.max(...runs.map(({ loadAverage }) => loadAverage))
  return `Measured on ${hosts}. The load average at the start of a run was at most ${load.toFixed(1)}.\n`
}

/** Function counts help to profile a change, but tell a user nothing. */
function withoutFunctionCalls(run: RequestRun): RequestRun {
  const cells = Object.entries(run.cells).map(
    ([name, { functionCalls: _, ...cell }]) => [name, cell] as const,
  )
  return { ...run, cells: Object.fromEntries(cells) }
}

function fillPage(file: string, blocks: Readonly<Record<string, string>>): void {
  let page = readFileSync(join(ROOT, file), 'utf8')
  for (const [name, text] of Object.entries(blocks)) page = fillBlock(page, name, text)
  write(file, page)
}

function write(file: string, text: string): void {
  const path = join(values.output, file)
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, text)
}

const runs = [
  ...request,
  ...keys,
  ...types,
  ...connect,
  ...application,
  ...queues,
  ...geo,
  ...Object.values(vectors).flat(),
]
if (runs.length === 0) throw new Error(`${values.results} has no results; run a benchmark first`)
const targets = targetTable([
  ...request.flatMap(requestTargets),
  ...application.flatMap(applicationTargets),
  ...queues.flatMap(queueTargets),
  ...vectorTargets(vectors),
  ...keyTargets(keys.map(({ rounds }) => new Rounds(rounds))),
  ...types.flatMap(typeTargets),
  ...connect.flatMap(connectTargets),
  ...geo.flatMap(geoTargets),
])
fillPage('bench/targets.md', { targets })
fillPage('docs/reference/performance.md', {
  request: request.map((run) => renderRequest(withoutFunctionCalls(run))).join(''),
  application: application.map(renderApplication).join(''),
  queues: queues.map(renderQueues).join(''),
  searches: renderConnectSearches(vectors),
  servers: renderServers(vectors),
  libraries: renderLibraries(vectors),
  keys: renderKeySummary(keys),
  types: types.map(renderTypes).join(''),
  connect: connect.map(renderConnect).join(''),
  geo: geo.map(renderGeo).join(''),
  host: describeHosts(runs),
})
write('docs/images/recall-throughput.svg', renderPlot(vectors))
console.log(targets)
