/** The JSON files from which render.ts generates the performance page. A file has the current runs of one benchmark. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { cpus, loadavg, tmpdir, totalmem } from 'node:os'
import { join } from 'node:path'
import { HOLDFAST_VERSION } from '../src/base/version.ts'

export const RESULTS = join(import.meta.dirname, 'results')
/** The default for reduced runs, whose figures must not reach the page. */
export const SMOKE_RESULTS = join(tmpdir(), 'holdfast-smoke-results')

export type RunRecord = {
  readonly startedAt: string
  readonly environment: string
  readonly loadAverage: number
  /** What the run measured. It replaces an earlier run that measured nothing else. */
  readonly covers: readonly string[]
}

export function startRun(covers: readonly string[]): RunRecord {
  const host = `${cpus().length} × ${cpus()[0]?.model.trim()}, ${Math.round(totalmem() / 2 ** 30)} GiB`
  const isUnreleased = /^## Unreleased/m.test(
    readFileSync(join(import.meta.dirname, '../CHANGELOG.md'), 'utf8'),
  )
  return {
    startedAt: new Date().toISOString(),
    environment: `Holdfast ${HOLDFAST_VERSION}${isUnreleased ? ' with the unreleased changes' : ''}, Node.js ${process.versions.node}, ${host}`,
    loadAverage: loadavg()[0] ?? 0,
    covers,
  }
}

/** Oldest first. */
export function readRuns<Run extends RunRecord>(directory: string, name: string): readonly Run[] {
  const path = join(directory, `${name}.json`)
  return existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as Run[]) : []
}

/** Returns the path of the file. */
export function saveRun(directory: string, name: string, run: RunRecord): string {
  const kept = readRuns(directory, name).filter(
    ({ covers }) => !covers.every((one) => run.covers.includes(one)),
  )
  const rounded = (_: string, value: unknown): unknown =>
    typeof value === 'number' && !Number.isInteger(value) ? Number(value.toPrecision(4)) : value
  // Innermost objects and arrays take one line each.
  const text = JSON.stringify([...kept, run], rounded, 1).replace(/[[{][^[\]{}]*[\]}]/g, (leaf) =>
    leaf.replace(/\n */g, ' '),
  )
  const path = join(directory, `${name}.json`)
  mkdirSync(directory, { recursive: true })
  writeFileSync(path, `${text}\n`)
  return path
}
