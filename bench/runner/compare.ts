/**
 * Runs one load on several stores. The stores take turns in every round, so a change in the host's speed affects all of them, and
 * a ratio is taken within a round.
 */
import assert from 'node:assert/strict'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import { short } from '../reports/markdown.ts'
import type { Figures, StoreRounds } from '../reports/rounds.ts'
import type { Extent, Outcome } from './callers.ts'

/** One store under one load. */
export type Contender = {
  readonly name: string
  /** A library has none. */
  readonly server?: { cpuUs(): number } | undefined
  /** The processes that make the calls, if this one does not. */
  readonly clientPids?: readonly number[]
  /** Only a store with a pool of connections has this. */
  readonly resizePool?: ((size: number) => void) | undefined
  /** `figures` are those that only the workload knows. */
  run(extent: Extent): Promise<Outcome & { readonly figures?: Figures }>
}

export type Plan = {
  /** The upper bound for the size of a pool. */
  readonly callers: number
  readonly rounds: number
  readonly ms: number
  /** Waits for the background work of the calls, whose CPU time then counts too. */
  readonly settle?: (() => Promise<void>) | undefined
}

/** The longest lead-in of a round, and the longest trial of a pool size. */
const TRIAL_MS = 1_000
const POOL_SIZES = [2, 4, 8, 16, 32]
const WARM_UP_TURNS = 6

/** Runs `measure` on each store in each round. The order rotates, so that no store always goes first. */
export async function takeTurns<Store extends { readonly name: string }>(
  load: string,
  stores: readonly Store[],
  rounds: number,
  measure: (store: Store, round: number) => Promise<Figures>,
): Promise<StoreRounds> {
  const results = new Map(stores.map(({ name }) => [name, [] as Figures[]]))
  assert.equal(results.size, stores.length, 'two stores have the same name')
  for (let round = 0; round < rounds; round++) {
    const first = round % stores.length
    for (const store of [...stores.slice(first), ...stores.slice(0, first)]) {
      const figures = await measure(store, round)
      results.get(store.name)?.push(figures)
      console.error(
        `${load}, round ${round + 1} of ${rounds}: ${store.name}, ${short(figures.perSecond ?? null)}/s`,
      )
    }
  }
  return Object.fromEntries(results)
}

/** Gives each pool its fastest size, and then measures the rounds. */
export async function compare(
  load: string,
  contenders: readonly Contender[],
  plan: Plan,
): Promise<StoreRounds> {
  const trial = { ms: Math.min(TRIAL_MS, plan.ms) }
  const pools = new Map<Contender, Figures>()
  for (const contender of contenders)
    if (contender.resizePool !== undefined && plan.callers > 1)
      pools.set(contender, { poolSize: await tunePool(contender, plan.callers, trial) })
  return takeTurns(load, contenders, plan.rounds, async (contender) => {
    // V8 discards optimized code while a process waits for its turn, so an unmeasured lead-in precedes each round.
    await contender.run(trial)
    return { ...(await measure(contender, { ms: plan.ms }, plan.settle)), ...pools.get(contender) }
  })
}

/**
 * Makes `calls` unmeasured calls on each store, in several turns. V8 discards the optimized code of a process that idles for about 30 s,
 * so a store that waited for the whole warm-up of the others would be measured cold.
 */
export async function warmUp(contenders: readonly Contender[], calls: number): Promise<void> {
  console.error('warming up')
  for (let turn = 0; turn < WARM_UP_TURNS; turn++)
    for (const contender of contenders) await contender.run({ calls: calls / WARM_UP_TURNS })
}

/** CPU times are per call. */
export async function measure(
  contender: Contender,
  extent: Extent,
  settle?: Plan['settle'],
): Promise<Figures> {
  const { server, clientPids = [process.pid] } = contender
  const [serverBeforeUs, clientBeforeUs] = [server?.cpuUs() ?? 0, cpuMicroseconds(clientPids)]
  const { elapsedMs, latenciesMs, figures } = await contender.run(extent)
  await settle?.()
  const calls = latenciesMs.length
  const serverUs = ((server?.cpuUs() ?? 0) - serverBeforeUs) / calls
  const clientUs = (cpuMicroseconds(clientPids) - clientBeforeUs) / calls
  return {
    perSecond: (1_000 * calls) / elapsedMs,
    cpuUs: serverUs + clientUs,
    ...(server === undefined ? {} : { serverUs, clientUs }),
    p99Ms: Float64Array.from(latenciesMs).sort()[Math.floor(0.99 * calls)] as number,
    ...figures,
  }
}

/**
 * On few cores, a connection for each caller is often not the fastest. The sizes are tried upwards and then downwards, so that a drift
 * favours none.
 */
async function tunePool(contender: Contender, callers: number, extent: Extent): Promise<number> {
  const trials = [...POOL_SIZES.filter((size) => size < callers), callers].map((size) => ({ size, rate: 0 }))
  for (const trial of [...trials, ...trials.toReversed()]) {
    contender.resizePool?.(trial.size)
    const { elapsedMs, latenciesMs } = await contender.run(extent)
    trial.rate += (1_000 * latenciesMs.length) / elapsedMs / 2
  }
  const best = trials.reduce((left, right) => (right.rate > left.rate ? right : left))
  const rates = trials.map(({ size, rate }) => `${size}: ${Math.round(rate)}/s`)
  console.error(`${contender.name} uses a pool of ${best.size} for ${callers} callers (${rates.join(', ')})`)
  contender.resizePool?.(best.size)
  return best.size
}
