/**
 * Remembers the seed that last killed each mutant, so that the next search tries it first. Any change to the product can
 * make a seed stale, so the file is not committed, and losing it costs only time.
 */
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import type { SimulationName } from '../simulations.ts'

export type Kill = { readonly simulation: SimulationName; readonly seed: number }

const FILE = path.join(import.meta.dirname, '../../.ci/results/mutant-seeds.json')

export function readKills(): Readonly<Record<string, Kill>> {
  return existsSync(FILE) ? (JSON.parse(readFileSync(FILE, 'utf8')) as Record<string, Kill>) : {}
}

/** Synchronous, so that two jobs cannot interleave their updates. */
export function saveKill(mutant: string, kill: Kill): void {
  const staged = `${FILE}.${process.pid}`
  mkdirSync(path.dirname(FILE), { recursive: true })
  writeFileSync(staged, JSON.stringify({ ...readKills(), [mutant]: kill }))
  renameSync(staged, FILE)
}
