/** The figures of one round of requests, and their ratios between stores that alternate within a run. */
import { ratioSpread, short, table } from './markdown.ts'
import { summarize } from './rounds.ts'

export type Figures = Record<string, number>

export const RATE = 'Per second'
const CPU_TIME = 'Total CPU time (ms)'
const P99 = 'p99 (ms)'

/** CPU times are per request. */
export function roundFigures(
  latenciesMs: readonly number[],
  { elapsedMs, serverUs, clientUs }: Readonly<Record<'elapsedMs' | 'serverUs' | 'clientUs', number>>,
): Figures {
  const { length } = latenciesMs
  return {
    [RATE]: (1_000 * length) / elapsedMs,
    [CPU_TIME]: (serverUs + clientUs) / length / 1_000,
    'Server CPU time (ms)': serverUs / length / 1_000,
    'Client CPU time (ms)': clientUs / length / 1_000,
    [P99]: latenciesMs.toSorted((left, right) => left - right)[Math.floor(0.99 * length)] as number,
  }
}

/** The median and the range of the ratios within each round. */
export function ratioByRound(ours: readonly number[], theirs: readonly number[]): string {
  return ratioSpread(summarize(ours.map((value, round) => value / Number(theirs[round]))))
}

/** The medians of each store, and its ratios to each later store. */
export function renderRounds(
  heading: string,
  stores: readonly { readonly name: string; readonly rounds: readonly Figures[] }[],
): string {
  const column = (rounds: readonly Figures[], figure: string): number[] =>
    rounds.map((one) => Number(one[figure]))
  const figures = Object.keys(stores[0]?.rounds[0] ?? {})
  const medians = table(
    [heading, ...figures],
    stores.map(({ name, rounds }) => [
      name,
      ...figures.map((figure) => short(summarize(column(rounds, figure)).median)),
    ]),
  )
  const rows = stores.flatMap((ours, at) =>
    stores
      .slice(at + 1)
      .map((theirs) => [
        `${ours.name} ÷ ${theirs.name}`,
        ...[CPU_TIME, RATE, P99].map((figure) =>
          ratioByRound(column(ours.rounds, figure), column(theirs.rounds, figure)),
        ),
      ]),
  )
  return rows.length === 0
    ? medians
    : `${medians}\n${table(['Ratio (range)', 'Total CPU time', 'Rate', 'p99'], rows)}`
}

const WARM_UP_TURNS = 6

/**
 * Warms the stores up in turns. V8 discards the optimized code of a process that idles for about 30 s, so a store that waited for
 * the whole warm-up of the others would be measured cold.
 */
export async function warmUpInTurns<Store>(
  stores: readonly Store[],
  total: number,
  run: (store: Store, count: number, turn: number) => Promise<unknown>,
): Promise<void> {
  console.error('warming up')
  for (let turn = 0; turn < WARM_UP_TURNS; turn++)
    for (const store of stores) await run(store, total / WARM_UP_TURNS, turn)
}
