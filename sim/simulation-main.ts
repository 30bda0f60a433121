/**
 * `node sim/simulation-main.ts --judge NAME --seeds A..B|random [--seconds S] [--with EXTRA]` runs the seeds of the named
 * simulation until one fails or the CPU time limit is reached. The last line is the outcome as JSON, for sim/mutants.ts.
 */
import { parseArgs } from 'node:util'
import { numberOption } from '../tools/number-option.ts'
import { chainOf, type ErrorFacts, isUndecided } from './mutants/verdict.ts'
import { parseSeedRange } from './seeds/seed-range.ts'
import { EXTRAS, runSimulation, SIMULATION_NAMES } from './simulations.ts'

export type SimulationOutcome = {
  readonly seeds: number
  /** The seed that failed, which is the last one run, and its chain of errors. Null if none failed. */
  readonly failed: { readonly seed: number; readonly chain: readonly ErrorFacts[] } | null
  readonly cpuMs: number
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      judge: { type: 'string' },
      seeds: { type: 'string' },
      seconds: { type: 'string' },
      with: { type: 'string' },
    },
  })
  const name = SIMULATION_NAMES.find((known) => known === values.judge)
  const range = parseSeedRange(values.seeds)
  const extra = EXTRAS.find((known) => known === values.with)
  if (name === undefined || range === null || extra !== values.with) {
    console.error(
      `node sim/simulation-main.ts --judge ${SIMULATION_NAMES.join('|')} --seeds A..B|random [--seconds S] [--with ${EXTRAS.join('|')}]`,
    )
    return 2
  }
  const limitMs =
    values.seconds === undefined
      ? Number.POSITIVE_INFINITY
      : numberOption('--seconds', values.seconds) * 1_000
  const runOne = (seed: number): Promise<void> => runSimulation(name, seed, extra)
  const outcome = await run(runOne, range.from, range.to, limitMs)
  for (const { name: kind, message, stack } of outcome.failed?.chain ?? []) {
    console.log(stack === '' ? `${kind}: ${message}` : stack)
  }
  console.log(JSON.stringify(outcome))
  return outcome.failed === null ? 0 : 1
}

async function run(
  runOne: (seed: number) => Promise<void>,
  from: number,
  to: number,
  limitMs: number,
): Promise<SimulationOutcome> {
  let seeds = 0
  const outcome = (failed: SimulationOutcome['failed']): SimulationOutcome => ({
    seeds,
    failed,
    cpuMs: cpuMs(),
  })
  for (let seed = from; seed <= to && cpuMs() < limitMs; seed++) {
    seeds += 1
    try {
      await runOne(seed)
    } catch (error) {
      const chain = chainOf(error)
      if (!isUndecided(chain) || seed === to) return outcome({ seed, chain })
      console.log(`seed ${seed} is undecided, which shows no bug; trying the next`)
    }
  }
  return outcome(null)
}

/** The CPU time of this process, which does not depend on the load of the host. */
function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  return Math.round((user + system) / 1_000)
}

process.exitCode = await main()
