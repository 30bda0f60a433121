/**
 * Tries one mutant: runs the attempts in order until a checker or an assertion fails, then repeats that
 * run without the mutant, where it must pass.
 *
 * A run that fails to load, crashes or times out proves nothing: the mutant counts as alive.
 */

import { V8_FLAGS } from '../seeds/v8-flags.ts'
import type { SimulationOutcome } from '../simulation-main.ts'
import type { SimulationName } from '../simulations.ts'
import type { DirectedTest } from './mutant.ts'
import { EditMismatchError, type Mutant } from './mutant.ts'
import { verdictOf } from './verdict.ts'
import { runNode, withMutant } from './workspace.ts'

/** A simulation is considered hung when its wall-clock time exceeds its CPU time budget by this factor. */
const HANG_FACTOR = 10
const HANG_MS_MIN = 900_000

/** The limits of a simulation's search. It uses seeds that were not examined when the mutant was written. */
export type Budget = { readonly seedsMax: number; readonly cpuSeconds: number }
export const FIRST_SEED = 10_001

export type Search = { readonly simulation: SimulationName; readonly from: number; readonly budget: Budget }
export type Attempt = Search | ({ readonly simulation: 'directed' } & DirectedTest)

/** A cache of control runs (runs without a mutant), by command line. Many mutants share the same control run. */
export type Controls = Map<string, Trial>

export type Trial = {
  readonly mutant: Mutant
  readonly status: 'killed' | 'survived' | 'broken' | 'edit does not apply'
  readonly simulation: Attempt['simulation'] | null
  /** The killing seed; 0 for a directed test. */
  readonly seed: number
  readonly reason: string
  readonly cpuMs: number
}

/** The simulations for a mutant: those of the affected component, then whole clusters. */
export function simulationsOf(mutant: Mutant): readonly SimulationName[] {
  if (mutant.needsCluster) return ['cluster']
  const files = mutant.edits.map(({ file }) => file)
  const simulations: SimulationName[] = []
  if (files.some((file) => file.startsWith('src/raft/'))) simulations.push('raft')
  if (files.some((file) => file.startsWith('src/storage/'))) simulations.push('log', 'rot', 'scrub')
  if (files.some((file) => /^src\/(state\/keys\/slots|server\/placement\/moves)\//.test(file)))
    simulations.push('moves')
  if (mutant.name.startsWith('collection-snapshot-')) simulations.push('snapshots')
  if (mutant.name.startsWith('replacement-')) simulations.push('replacements')
  if (mutant.name.startsWith('cuts-')) simulations.push('cuts')
  if (mutant.name.startsWith('atomic-')) simulations.push('commits')
  if (mutant.name.startsWith('library-queue-')) simulations.push('ingestion')
  for (const name of [
    'interference',
    'rows',
    'fields',
    'upserts',
    'integrity',
    'migrations',
    'buckets',
    'transactions',
  ] as const)
    if (mutant.name.startsWith(`${name}-`)) simulations.push(name)
  if (mutant.extra === 'library') simulations.push('library')
  return [...simulations, 'cluster']
}

/** `folder` is a workspace that no other trial is using. */
export async function tryMutant(
  folder: string,
  mutant: Mutant,
  attempts: readonly Attempt[],
  controls: Controls = new Map(),
): Promise<Trial> {
  let trial: Trial = { mutant, status: 'survived', simulation: null, seed: 0, reason: '', cpuMs: 0 }
  if (attempts.length === 0) return { ...trial, reason: 'the options select no test or simulation for it' }
  try {
    for (const attempt of attempts) {
      const next = await withMutant(folder, mutant, () => runAttempt(folder, mutant, attempt))
      trial = { ...next, cpuMs: trial.cpuMs + next.cpuMs }
      if (trial.status === 'killed') return await confirmKill(folder, trial, attempt, controls)
    }
    return trial
  } catch (error) {
    if (error instanceof EditMismatchError)
      return { ...trial, status: 'edit does not apply', reason: error.message }
    throw error
  }
}

async function confirmKill(
  folder: string,
  trial: Trial,
  attempt: Attempt,
  controls: Controls,
): Promise<Trial> {
  const replay =
    attempt.simulation === 'directed'
      ? attempt
      : { ...attempt, from: trial.seed, budget: { ...attempt.budget, seedsMax: 1 } }
  const command = argumentsOf(trial.mutant, replay).join(' ')
  const control = controls.get(command) ?? (await runAttempt(folder, trial.mutant, replay))
  controls.set(command, control)
  if (control.status === 'survived') return trial
  return { ...trial, status: 'broken', reason: `fails without the mutant: ${command}: ${control.reason}` }
}

function argumentsOf({ extra }: Mutant, attempt: Attempt): readonly string[] {
  if (attempt.simulation === 'directed') {
    const pattern = attempt.title.replace(/[^\w ]/g, '\\$&')
    return [
      `--test-reporter=${import.meta.resolve('./directed-reporter.ts')}`,
      `--test-name-pattern=${pattern}`,
      attempt.file,
    ]
  }
  const { simulation, from, budget } = attempt
  return [
    ...V8_FLAGS,
    'sim/simulation-main.ts',
    `--judge=${simulation}`,
    `--seeds=${from}..${from + budget.seedsMax - 1}`,
    ...(budget.seedsMax === 1 ? [] : [`--seconds=${budget.cpuSeconds}`]),
    ...(extra === undefined ? [] : [`--with=${extra}`]),
  ]
}

async function runAttempt(folder: string, mutant: Mutant, attempt: Attempt): Promise<Trial> {
  const trial = { mutant, simulation: attempt.simulation, seed: 0, cpuMs: 0 }
  const budgetMs = attempt.simulation === 'directed' ? 0 : attempt.budget.cpuSeconds * 1_000
  const output = await runNode(
    folder,
    argumentsOf(mutant, attempt),
    Math.max(HANG_MS_MIN, budgetMs * HANG_FACTOR),
  )
  if (output === null) return { ...trial, status: 'broken', reason: 'the run timed out' }
  const last = output.trim().split('\n').at(-1) ?? ''
  if (!last.startsWith('{'))
    return { ...trial, status: 'broken', reason: `the run reported no outcome: ${last}` }
  const { failed, cpuMs } = JSON.parse(last) as SimulationOutcome
  if (failed === null) return { ...trial, status: 'survived', reason: '', cpuMs }
  const { kind, reason } = verdictOf(failed.chain)
  return { ...trial, status: kind, seed: failed.seed, reason, cpuMs }
}
