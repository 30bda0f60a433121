/** What the comparisons share on the command line: their flags, and the output of their results. */
import { numberOption } from '../../tools/number-option.ts'
import { renderLoads } from '../reports/comparison.ts'
import type { Loads } from '../reports/rounds.ts'
import { type Comparison, saveRun, startRun } from '../results.ts'

export const HOLDFAST = 'Holdfast'
export const POSTGRES = 'PostgreSQL'

/** A flag with a default, for `parseArgs`. */
export function flag(fallback: string): { readonly type: 'string'; readonly default: string } {
  return { type: 'string', default: fallback }
}

/** The flags of every comparison, for `parseArgs`. */
export function commonFlags(rounds: number, seconds: number) {
  return {
    rounds: flag(String(rounds)),
    seconds: flag(String(seconds)),
    results: { type: 'string' },
  } as const
}

export function numberList(name: string, list: string): number[] {
  return list.split(',').map((text) => numberOption(name, text))
}

export type Benchmark = {
  readonly rounds: number
  readonly ms: number
  /**
   * Prints the results, and with `--results` saves them as `NAME.json` in that directory. If the run names the handles that it `covers`,
   * the file keeps the earlier runs of other handles.
   */
  readonly report: (name: string, loads: Loads, method?: string, covers?: readonly string[]) => void
}

export function startBenchmark(values: {
  readonly rounds: string
  readonly seconds: string
  readonly results?: string | undefined
}): Benchmark {
  const rounds = numberOption('--rounds', values.rounds)
  const seconds = numberOption('--seconds', values.seconds)
  if (!Number.isInteger(rounds) || rounds === 0 || seconds === 0)
    throw new Error('--rounds must be a positive integer, and --seconds a positive number')
  const record = startRun([])
  return {
    rounds,
    ms: 1_000 * seconds,
    report(name, loads, method = `${rounds} rounds of ${seconds} s`, covers = [name]) {
      console.log(renderLoads(loads))
      const run: Comparison = { ...record, covers, method, loads }
      if (values.results !== undefined) console.error(`saved in ${saveRun(values.results, name, run)}`)
    },
  }
}
