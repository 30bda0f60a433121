/**
 * `node sim/judge-main.ts --judge raft|log|rot|scrub|moves|cluster --seeds A..B [--seconds S] [--with EXTRA]`: runs the seeds
 * of one judge until one fails or so much processor time is spent. The last line is the outcome as JSON, for sim/mutants.ts.
 */
import { parseArgs } from 'node:util'
import { numberOption } from '../tools/number-option.ts'
import { EXTRAS, JUDGE_NAMES, judge } from './judges.ts'
import { chainOf, type ErrorFacts, isUndecided } from './mutants/verdict.ts'

export type JudgeOutcome = {
  readonly seeds: number
  /** The last seed of `seeds` is the one that failed. */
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
  const name = JUDGE_NAMES.find((known) => known === values.judge)
  const range = /^(\d+)\.\.(\d+)$/.exec(values.seeds ?? '')
  const extra = EXTRAS.find((known) => known === values.with)
  if (name === undefined || range === null || extra !== values.with) {
    console.error(
      `node sim/judge-main.ts --judge ${JUDGE_NAMES.join('|')} --seeds A..B [--seconds S] [--with ${EXTRAS.join('|')}]`,
    )
    return 2
  }
  const limitMs =
    values.seconds === undefined
      ? Number.POSITIVE_INFINITY
      : numberOption('--seconds', values.seconds) * 1_000
  const judgeSeed = (seed: number): Promise<void> => judge(name, seed, extra)
  const outcome = await run(judgeSeed, Number(range[1]), Number(range[2]), limitMs)
  for (const { name: kind, message, stack } of outcome.failed?.chain ?? []) {
    console.log(stack === '' ? `${kind}: ${message}` : stack)
  }
  console.log(JSON.stringify(outcome))
  return outcome.failed === null ? 0 : 1
}

async function run(
  judgeSeed: (seed: number) => Promise<void>,
  from: number,
  to: number,
  limitMs: number,
): Promise<JudgeOutcome> {
  let seeds = 0
  const outcome = (failed: JudgeOutcome['failed']): JudgeOutcome => ({
    seeds,
    failed,
    cpuMs: cpuMs(),
  })
  for (let seed = from; seed <= to && cpuMs() < limitMs; seed++) {
    seeds += 1
    try {
      await judgeSeed(seed)
    } catch (error) {
      const chain = chainOf(error)
      if (!isUndecided(chain) || seed === to) return outcome({ seed, chain })
      console.log(`seed ${seed} is undecided, which finds no bug: on to the next`)
    }
  }
  return outcome(null)
}

/** Of this process: what a run costs, whatever else the machine does. */
function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  return Math.round((user + system) / 1_000)
}

process.exitCode = await main()
