/** The JSON files from which render.ts generates the tables of the pages. A file has the current runs of one benchmark. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { cpus, loadavg, totalmem } from 'node:os'
import { join } from 'node:path'
import { HOLDFAST_VERSION } from '../src/base/version.ts'
import type { Loads } from './reports/rounds.ts'

export const RESULTS = join(import.meta.dirname, 'results')

export type RunRecord = {
  readonly startedAt: string
  readonly environment: string
  readonly loadAverage: number
  /** What the run measured. It replaces an earlier run that measured nothing else. */
  readonly covers: readonly string[]
}

/** `method` names the rounds and whatever else the flags or the host decide. */
export type Comparison = RunRecord & { readonly method: string; readonly loads: Loads }

export function describeHost(): string {
  return `Node.js ${process.versions.node}, ${cpus().length} × ${cpus()[0]?.model.trim()}, ${Math.round(totalmem() / 2 ** 30)} GiB`
}

export function startRun(covers: readonly string[]): RunRecord {
  const isUnreleased = /^## Unreleased/m.test(
    readFileSync(join(import.meta.dirname, '../CHANGELOG.md'), 'utf8'),
  )
  return {
    startedAt: new Date().toISOString(),
    environment: `Holdfast ${HOLDFAST_VERSION}${isUnreleased ? ' with the unreleased changes' : ''}, ${describeHost()}`,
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
  const path = join(directory, `${name}.json`)
  mkdirSync(directory, { recursive: true })
  writeResults(path, [...kept, run])
  return path
}

/** Numbers keep four digits, and innermost objects and arrays take one line each. */
export function writeResults(path: string, results: object): void {
  const rounded = (_: string, value: unknown): unknown =>
    typeof value === 'number' && !Number.isInteger(value) ? Number(value.toPrecision(4)) : value
  const text = JSON.stringify(results, rounded, 1).replace(/[[{][^[\]{}]*[\]}]/g, (leaf) =>
    leaf.replace(/\n */g, ' '),
  )
  writeFileSync(path, `${text}\n`)
}
