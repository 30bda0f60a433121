/**
 * `npm run sim:mutants -- [--quick | --slow | --directed] [--only NAME,…] [--shard K/N] [--jobs N] [--effort F] [--judges NAME,…]`
 * applies each mutant to a copy of the sources and runs the random simulations against it. The exit code is 1 if a
 * mutant survives, a simulation crashes without detecting it, an edit no longer applies, or no mutant is selected.
 *
 *   --quick     the gate of a release: each mutant's directed test, or else its component simulations from a fixed seed
 *   --slow      only the mutants that --quick omits, because nothing cheaper than whole clusters kills them
 *   --directed  only the directed tests (sim/mutants/directed-tests.ts)
 *   --shard     only every Nth of the selected mutants, starting with the Kth
 *   --effort    multiplies each simulation's budget, after which a mutant counts as a survivor
 *   --judges    runs only these simulations (sim/simulations.ts)
 */
import { parseArgs } from 'node:util'
import { numberOption } from '../tools/number-option.ts'
import { shardOf } from '../tools/shard-option.ts'
import { DIRECTED_TESTS } from './mutants/directed-tests.ts'
import type { Mutant } from './mutants/mutant.ts'
import { MUTANTS } from './mutants/mutant-table.ts'
import { readKills, saveKill } from './mutants/seed-cache.ts'
import {
  type Attempt,
  type Budget,
  type Controls,
  FIRST_SEED,
  type Search,
  simulationsOf,
  type Trial,
  tryMutant,
} from './mutants/trial.ts'
import { withWorkspace } from './mutants/workspace.ts'
import { SIMULATION_NAMES, type SimulationName } from './simulations.ts'

/**
 * The search budget of each simulation. Killing a mutant has taken up to 1,251 seeds of `raft` and 347 of `cluster`; the
 * budgets allow for that on a slow host.
 */
const BUDGETS: Readonly<Record<SimulationName, Budget>> = {
  raft: { seedsMax: 3_000, cpuSeconds: 180 },
  log: { seedsMax: 1_000, cpuSeconds: 30 },
  rot: { seedsMax: 1_000, cpuSeconds: 30 },
  scrub: { seedsMax: 400, cpuSeconds: 20 },
  moves: { seedsMax: 500, cpuSeconds: 60 },
  snapshots: { seedsMax: 200, cpuSeconds: 90 },
  commits: { seedsMax: 100, cpuSeconds: 90 },
  replacements: { seedsMax: 30, cpuSeconds: 200 },
  cuts: { seedsMax: 60, cpuSeconds: 200 },
  interference: { seedsMax: 200, cpuSeconds: 90 },
  availability: { seedsMax: 90, cpuSeconds: 300 },
  rows: { seedsMax: 200, cpuSeconds: 200 },
  fields: { seedsMax: 200, cpuSeconds: 200 },
  migrations: { seedsMax: 60, cpuSeconds: 200 },
  buckets: { seedsMax: 60, cpuSeconds: 200 },
  upserts: { seedsMax: 30, cpuSeconds: 60 },
  integrity: { seedsMax: 30, cpuSeconds: 60 },
  ingestion: { seedsMax: 30, cpuSeconds: 60 },
  transactions: { seedsMax: 200, cpuSeconds: 400 },
  library: { seedsMax: 200, cpuSeconds: 400 },
  recovery: { seedsMax: 40, cpuSeconds: 300 },
  'quorum-loss': { seedsMax: 40, cpuSeconds: 200 },
  cluster: { seedsMax: 600, cpuSeconds: 1_200 },
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      only: { type: 'string' },
      shard: { type: 'string', default: '1/1' },
      jobs: { type: 'string', default: '2' },
      effort: { type: 'string', default: '1' },
      judges: { type: 'string', default: SIMULATION_NAMES.join(',') },
      quick: { type: 'boolean', default: false },
      slow: { type: 'boolean', default: false },
      directed: { type: 'boolean', default: false },
    },
  })
  const names = values.only?.split(',') ?? null
  const unknown = names?.filter((name) => !MUTANTS.some((mutant) => mutant.name === name)) ?? []
  if (unknown.length > 0) throw new Error(`unknown mutant: ${unknown.join(', ')}`)
  const effort = numberOption('--effort', values.effort)
  const simulations = values.judges.split(',')
  const allAttempts = (mutant: Mutant): readonly Attempt[] => {
    if (values.slow && quickAttempts(mutant, effort).length > 0) return []
    if (values.directed || mutant.isDirectedOnly) return directedAttempts(mutant)
    if (values.quick) return quickAttempts(mutant, effort)
    return [...cachedAttempts(mutant), ...searchesOf(mutant, effort)]
  }
  const attempts = (mutant: Mutant): readonly Attempt[] =>
    allAttempts(mutant).filter(
      ({ simulation }) => simulations.length === SIMULATION_NAMES.length || simulations.includes(simulation),
    )
  const selected = MUTANTS.filter((mutant) => names?.includes(mutant.name) ?? attempts(mutant).length > 0)
  const chosen = shardOf(selected, values.shard)
  const startMs = performance.now()
  const trials = await tryAll(chosen, numberOption('--jobs', values.jobs), attempts, (trial) => {
    console.log(describe(trial))
    const { mutant, status, simulation, seed } = trial
    if (status === 'killed' && simulation !== null && simulation !== 'directed')
      saveKill(mutant.name, { simulation, seed })
  })
  printSummary(trials, performance.now() - startMs)
  return trials.length > 0 && trials.every(({ status }) => status === 'killed') ? 0 : 1
}

function printSummary(trials: readonly Trial[], elapsedMs: number): void {
  for (const { mutant, status, reason } of trials)
    if (status !== 'killed') console.log(`ALIVE ${mutant.name} (${status}) ${reason}`)
  const killed = trials.filter(({ status }) => status === 'killed')
  const directed = killed.filter(({ simulation }) => simulation === 'directed').length
  const cpuMs = trials.reduce((sum, trial) => sum + trial.cpuMs, 0)
  console.log(
    `${killed.length} of ${trials.length} mutants killed`,
    `(${killed.length - directed} by random simulation, ${directed} by directed tests)`,
    `in ${(elapsedMs / 1_000).toFixed(0)} s, ${(cpuMs / 1_000).toFixed(0)} s of CPU time`,
  )
}

async function tryAll(
  mutants: readonly Mutant[],
  jobs: number,
  attempts: (mutant: Mutant) => readonly Attempt[],
  onTrial: (trial: Trial) => void,
): Promise<readonly Trial[]> {
  const trials: Trial[] = []
  const controls: Controls = new Map()
  const left = [...mutants]
  const work = async (folder: string): Promise<void> => {
    for (let mutant = left.shift(); mutant !== undefined; mutant = left.shift()) {
      const trial = await tryMutant(folder, mutant, attempts(mutant), controls)
      trials.push(trial)
      onTrial(trial)
    }
  }
  await Promise.all(
    Array.from({ length: Math.min(mutants.length, Math.max(1, jobs)) }, () => withWorkspace(work)),
  )
  console.log(`${controls.size} killing seeds and tests were also run without a mutant`)
  return trials
}

function directedAttempts(mutant: Mutant): readonly Attempt[] {
  const test = DIRECTED_TESTS[mutant.name]
  return test === undefined ? [] : [{ simulation: 'directed', ...test }]
}

function searchesOf(mutant: Mutant, effort: number): readonly Search[] {
  return simulationsOf(mutant).map((simulation) => {
    const { seedsMax, cpuSeconds } = BUDGETS[simulation]
    const budget = { seedsMax: Math.ceil(seedsMax * effort), cpuSeconds: cpuSeconds * effort }
    return { simulation, from: FIRST_SEED, budget }
  })
}

/** Ignores the cache, so that the result depends only on the sources. */
function quickAttempts(mutant: Mutant, effort: number): readonly Attempt[] {
  const directed = directedAttempts(mutant)
  if (directed.length > 0) return directed
  return searchesOf(mutant, effort).filter(({ simulation }) => simulation !== 'cluster')
}

function cachedAttempts({ name }: Mutant): readonly Search[] {
  const kill = readKills()[name]
  if (kill === undefined) return []
  const { simulation, seed } = kill
  return [{ simulation, from: seed, budget: { ...BUDGETS[simulation], seedsMax: 1 } }]
}

/**
 * Formats one result line. The number after the simulation's name is how many seeds the search needed, even if this run
 * replayed only the killing seed.
 */
function describe({ mutant, status, simulation, seed, reason, cpuMs }: Trial): string {
  const killer = simulation === 'directed' ? simulation : `${simulation} ${seed - FIRST_SEED + 1}`
  const what = status === 'killed' ? killer : status.toUpperCase()
  const seconds = `${(cpuMs / 1_000).toFixed(0)} s`
  return `${mutant.name.padEnd(46)} ${what.padEnd(12)} ${seconds.padStart(6)}  ${reason.slice(0, 150)}`
}

process.exitCode = await main()
